internal import Base
internal import Logging
internal import MartletMemberCore
internal import MartletRaftProto
internal import NIOCore
internal import NIOPosix
internal import Platform
internal import RaftCore

/// Receives the body of a snapshot POST: first the `MsgSnap` into memory, then the database onto the disk. Used on its
/// event loop only.
final class SnapshotReceiver {
    private enum Stage {
        case envelope
        case database(Message)
        case failed(PeerRefusal)
    }

    private let core: TransportCore
    private var stage = Stage.envelope
    private var buffer = ByteBuffer()
    /// Bytes of the database received so far.
    private var bytes = 0
    private var writer: DatabaseWriteBehind?
    private let pause: (Bool) -> Void
    private let start: Instant
    /// The sender's metrics, which count this snapshot as in progress. It is nil until the `MsgSnap` has been read, and
    /// again after the transfer has ended.
    private var record: PeerMetrics?

    /// - Parameter pause: called with true when the sender should pause, and with false when it should go on.
    init(_ core: TransportCore, pause: @escaping (Bool) -> Void) {
        self.core = core
        self.pause = pause
        start = core.now()
    }

    private func countBegin(from sender: MemberID?) {
        record = core.record(of: sender)
        record?.value.snapshotsReceived.begin()
    }

    private func countEnd(succeeded: Bool) {
        let seconds = succeeded ? (core.now() - start).inSeconds : nil
        if record == nil, !succeeded { countBegin(from: nil) }
        guard let record = record.take() else { return }
        record.value.snapshotsReceived.end(after: seconds)
        if !succeeded { record.value.receiveFailures += 1 }
    }

    func received(_ body: inout ByteBuffer) {
        switch stage {
        case .failed: break
        case .database: append(body)
        case .envelope:
            guard core.incoming.reserve(body.readableBytes) else {
                return fail(Self.notDecoded("too many incoming messages at the same time"))
            }
            buffer.writeBuffer(&body)
            readEnvelope()
        }
    }

    private func readEnvelope() {
        guard let count = buffer.getInteger(at: buffer.readerIndex, as: UInt64.self) else { return }
        guard count <= UInt64(PeerLimits.snapshotEnvelopeBytes) else {
            return fail(Self.notDecoded("rafthttp: error limit exceeded"))
        }
        guard buffer.readableBytes >= 8 + Int(count) else { return }
        core.incoming.release(buffer.readableBytes)
        var envelope = ByteBuffer()
        swap(&envelope, &buffer)
        envelope.moveReaderIndex(forwardBy: 8)
        let message: Message
        do throws(StreamError) { message = try Message(reading: Int(count), from: &envelope) } catch {
            return fail(Self.notDecoded("\(error)"))
        }
        guard message.type == .snapshot else { return fail(.badRequest("wrong raft message type")) }
        guard let metadata = message.snapshot?.metadata, metadata.index > .zero else {
            return fail(Self.notDecoded("no snapshot"))
        }
        // Check the sender and the receiver now, so that the database of a refused snapshot is not stored.
        if let refusal = core.refusal(of: message) { return fail(refusal) }
        core.logger.info(
            "receiving database snapshot",
            metadata: [
                "local-member-id": "\(core.identity.localID)", "remote-snapshot-sender-id": "\(message.from)",
                "incoming-snapshot-index": "\(metadata.index)",
            ])
        stage = .database(message)
        countBegin(from: message.from)
        writer = core.writeBehind(pause: pause) { [weak self] in self?.fail(Self.notSaved($0)) }
        append(envelope)
    }

    private func append(_ body: ByteBuffer) {
        bytes += body.readableBytes
        record?.value.receivedBytes += UInt64(body.readableBytes)
        writer?.append(body)
    }

    private static func notDecoded(_ why: String) -> PeerRefusal {
        .badRequest("failed to decode raft message (\(why))")
    }

    private static func notSaved(_ error: any Error) -> PeerRefusal {
        .failed("failed to save KV snapshot (\(error))")
    }

    private func fail(_ refusal: PeerRefusal) {
        switch stage {
        case .failed: return
        case .envelope: break
        case .database(let message):
            core.logger.warning(
                "failed to save incoming database snapshot",
                metadata: [
                    "local-member-id": "\(core.identity.localID)", "remote-snapshot-sender-id": "\(message.from)",
                    "incoming-snapshot-index": "\(message.snapshot?.metadata.index ?? .zero)", "bytes": "\(bytes)",
                    "error": "\(refusal.text)",
                ])
        }
        stage = .failed(refusal)
        countEnd(succeeded: false)
        core.incoming.release(buffer.readableBytes)
        buffer = ByteBuffer()
        writer?.discard()
    }

    /// Fails the transfer because the connection broke before the end of the body.
    func abort() { fail(.failed("failed to save KV snapshot (unexpected EOF)")) }

    /// Finishes the snapshot transfer, once the whole request has arrived. `body` gets the `MsgSnap` when the database
    /// is durable, or else the reason why the snapshot is refused.
    func end(_ body: @escaping (Result<Message, PeerRefusal>) -> Void) {
        if case .envelope = stage { fail(Self.notDecoded(buffer.readableBytes == 0 ? "EOF" : "unexpected EOF")) }
        switch stage {
        case .envelope: preconditionFailure("a body that ends in its envelope has failed")
        case .failed(let refusal): body(.failure(refusal))
        case .database(let message):
            guard let index = message.snapshot?.metadata.index.rawValue, let writer else {
                preconditionFailure("the envelope has been read")
            }
            writer.finish({ storage, file in try storage.finish(file, index: index) }) { result in
                self.ended(message, index, result, body)
            }
        }
    }

    private func ended(
        _ message: Message, _ index: UInt64, _ result: Result<DatabaseWriteBehind.Database, any Error>,
        _ body: (Result<Message, PeerRefusal>) -> Void
    ) {
        switch result {
        case .success(let database):
            countEnd(succeeded: true)
            core.count(database)
            core.logger.info(
                "received and saved database snapshot",
                metadata: [
                    "remote-snapshot-sender-id": "\(message.from)", "incoming-snapshot-index": "\(index)",
                    "bytes": "\(database.bytes)",
                ])
            body(.success(message))
        case .failure(let error):
            let refusal = Self.notSaved(error)
            fail(refusal)
            body(.failure(refusal))
        }
    }
}
