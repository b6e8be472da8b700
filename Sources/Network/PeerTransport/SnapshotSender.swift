internal import Base
internal import Logging
internal import MartletBackend
internal import MartletConnections
internal import MartletMemberCore
internal import MartletRaftProto
internal import NIOCore
internal import NIOHTTP1
internal import NIOPosix
internal import RaftCore

/// Sends one snapshot to a peer: first the `MsgSnap`, then the database as it is read from the file. Used on its event
/// loop only.
final class SnapshotSender: ResponseReceiver, DatabaseWriter {
    private let snapshot: OutgoingSnapshot
    private weak var peer: Peer?
    private let record: PeerMetrics
    private let core: TransportCore
    private var finish: ((SnapshotSender, (any Error)?) -> Void)?
    private var channel: (any Channel)?
    private var database: DatabaseReadAhead?
    private let size: Int64
    private var status: Int?
    private var responseBody: [UInt8] = []
    private var hasWrittenAll: Bool = false
    private var deadline: Scheduled<Void>?
    private var progress: SnapshotProgress

    /// The number of bytes to keep of the peer's response body.
    private static let responseBytes = 512

    /// - Parameter finish: called once, on the event loop, with the error if the snapshot did not arrive.
    init(
        _ snapshot: OutgoingSnapshot, to peer: Peer, core: TransportCore,
        finish: @escaping (SnapshotSender, (any Error)?) -> Void
    ) {
        self.snapshot = snapshot
        self.peer = peer
        record = peer.record
        self.core = core
        self.finish = finish
        size = snapshot.database.size
        progress = SnapshotProgress(size: size, at: core.now())
    }

    func start() {
        let url = peer?.urls.current ?? ""
        guard let address = PeerAddress(url: url) else { return end(PeerFailure.noAddress(url)) }
        core.logger.info("sending database snapshot", metadata: fields)
        core.connector.connect(to: address, receiver: self) { result in
            switch result {
            case .failure(let error): self.end(error)
            case .success(let channel):
                self.channel = channel
                if self.finish == nil { return channel.close(promise: nil) }
                self.begin(channel, host: address.host)
            }
        }
    }

    func cancel() { end(PeerFailure.closed) }

    private var fields: Logger.Metadata {
        [
            "snapshot-index": "\(snapshot.message.snapshot?.metadata.index ?? .zero)",
            "remote-peer-id": "\(record.value.id)",
            "bytes": "\(size)",
        ]
    }

    private func begin(_ channel: any Channel, host: String) {
        var headers = core.identity.headers(host: host)
        headers.add(name: "Content-Type", value: "application/octet-stream")
        headers.add(name: "Transfer-Encoding", value: "chunked")
        let head = HTTPRequestHead(version: .http1_1, method: .POST, uri: "/raft/snapshot", headers: headers)
        channel.write(HTTPClientRequestPart.head(head), promise: nil)
        var envelope: [UInt8] = []
        snapshot.message.encode(to: &envelope)
        var body = channel.allocator.buffer(capacity: envelope.count + 8)
        body.writeInteger(UInt64(envelope.count))
        body.writeBytes(envelope)
        channel.writeAndFlush(HTTPClientRequestPart.body(.byteBuffer(body)), promise: nil)
        let database = core.readAhead(of: snapshot.database, into: self)
        self.database = database
        database.resume()
        expire(in: core.snapshotIdleTimeout)
    }

    /// Restarts the timeout of the snapshot transfer. Without a timeout, a receiver that hangs would pin the raft log
    /// and the backend's pages forever.
    private func expire(in timeout: TimeAmount) {
        guard finish != nil else { return }
        deadline?.cancel()
        let bound = NIOLoopBound(self, eventLoop: core.eventLoop)
        deadline = core.eventLoop.scheduleTask(in: timeout) { bound.value.end(PeerFailure.timeout) }
    }

    /// Restarts the transfer's timeout, because the socket has accepted another piece of the database.
    private func progressed() {
        guard status == nil else { return }
        // After the last byte, extend the timeout for each GiB of the database, because the receiver syncs and checks
        // all of it before it responds.
        expire(in: core.snapshotIdleTimeout * (hasWrittenAll ? 1 + size >> 30 : 1))
    }

    // MARK: The database

    var isWritable: Bool { channel?.isWritable ?? false }

    func writable() { database?.resume() }

    func write(_ piece: ByteBuffer, done: EventLoopPromise<Void>) {
        guard let channel, let database else { return done.fail(PeerFailure.closed) }
        record.value.sentBytes += UInt64(piece.readableBytes)
        done.futureResult.assumeIsolated().whenSuccess { self.progressed() }
        channel.writeAndFlush(HTTPClientRequestPart.body(.byteBuffer(piece)), promise: done)
        if let line = progress.line(sent: database.offset, at: core.now()) {
            var fields = fields
            for (name, value) in line { fields[name] = .string(value) }
            core.logger.info("sending database snapshot", metadata: fields)
        }
    }

    func wroteAll() {
        hasWrittenAll = true
        progressed()
        channel?.writeAndFlush(HTTPClientRequestPart.end(nil), promise: nil)
    }

    func readingFailed(_ error: any Error) { end(error) }

    // MARK: The response

    func received(_ head: HTTPResponseHead) {
        status = Int(head.status.code)
        // The peer has begun to respond, so allow only a short time for the rest of the response.
        expire(in: PeerLimits.postTimeout)
    }

    func received(_ body: inout ByteBuffer) {
        if responseBody.count < Self.responseBytes { responseBody.append(contentsOf: body.readableBytesView) }
    }

    func completed() {
        guard let status, finish != nil else { return }
        switch status {
        case 200...299:
            core.logger.info("sent database snapshot", metadata: fields)
            end(nil)
        default:
            if status == 403 { core.removed(reportedBy: record.value.id) }
            end(PeerFailure.status(status, String(decoding: responseBody, as: UTF8.self)))
        }
    }

    func closed(_ error: (any Error)?) { end(error ?? PeerFailure.closed) }

    private func end(_ error: (any Error)?) {
        guard let finish = finish.take() else { return }
        database?.stop()
        deadline?.cancel()
        channel?.close(promise: nil)
        if let error {
            core.logger.warning(
                "failed to send database snapshot",
                metadata: fields.merging(["error": "\(NetworkErrorText.text(error))"]) { $1 })
            peer?.urls.advance()
        }
        finish(self, error)
    }
}
