// swift-crypto's types are `Sendable` only from version 4 on.
@preconcurrency internal import Crypto
package import Logging
internal import MartletAdmission
internal import MartletBackend
package import MartletEtcdProto
package import MartletHTTP2
package import MartletMemberCore
package import NIOCore
internal import NIOPosix

/// Sends a copy of the backend as the response to `Maintenance.Snapshot`: first its bytes, then their SHA-256. A thread
/// pool reads and hashes the next block while one is being sent, so at most two blocks are in memory. Each block is
/// half as large as `partSize` allows. Used on its event loop only.
package final class SnapshotStream<Connection: CallConnection> {
    private let connection: Connection
    private let stream: StreamID
    private let source: SnapshotSource
    private let eventLoop: any EventLoop
    private let start: NIODeadline
    private let logger: Logger
    private let partSize: () -> Int
    /// The callback that receives the size of each message sent, and finally the outcome of the call.
    private let report: (Event) -> Void

    private var position = SnapshotSource.Position()
    /// The next block of the database snapshot, if it has been read from disk but not yet queued on the connection.
    private var ready: SnapshotSource.Block?
    private var isReading = false
    /// Whether the connection has sent everything and is waiting for the next block.
    private var awaitsData = true
    private var hasEnded = false
    private let stallTimeout: TimeAmount
    /// When the transfer last made progress: a block was queued on the connection, or the client read some of one.
    private var lastSent: NIODeadline
    private var stallTimer: Scheduled<Void>?

    package enum Event {
        case sent(bytes: Int)
        case ended(GRPCCode)
    }

    /// - Parameter stallTimeout: how long the client may read nothing before the call fails. The timeout is needed
    ///   because the backend cannot reuse freed pages while `snapshot` is open, so its file grows.
    package init(
        _ snapshot: BackendSnapshot, to stream: StreamID, on connection: Connection, eventLoop: any EventLoop,
        stallTimeout: TimeAmount, logger: Logger, partSize: @escaping () -> Int, report: @escaping (Event) -> Void
    ) {
        source = SnapshotSource(snapshot)
        self.connection = connection
        self.stream = stream
        self.eventLoop = eventLoop
        self.logger = logger
        self.partSize = partSize
        self.report = report
        self.stallTimeout = stallTimeout
        start = .now()
        lastSent = start
        logger.info(
            "sending database snapshot to client", metadata: ["total-bytes": .stringConvertible(snapshot.copy.size)])
        readAhead()
        awaitProgress()
    }

    private func awaitProgress() {
        stallTimer = eventLoop.assumeIsolated().scheduleTask(deadline: lastSent + stallTimeout) { self.checkProgress() }
    }

    private func checkProgress() {
        // Time spent waiting for the disk does not count against the client.
        lastSent = awaitsData ? .now() : max(lastSent, connection.lastProgress(of: stream) ?? lastSent)
        guard lastSent + stallTimeout <= .now() else { return awaitProgress() }
        let seconds = stallTimeout.nanoseconds / 1_000_000_000
        let reason = "martlet: the client has read nothing of the snapshot for \(seconds) s"
        logger.warning("failed to send database snapshot", metadata: ["error": "\(reason)"])
        connection.fail(stream, code: GRPCCode.resourceExhausted.rawValue, message: reason)
        connection.flush()
        finish(.resourceExhausted)
    }

    /// Sends the next block, if it is ready. Called when the connection has sent everything that was queued.
    package func drained() {
        guard !hasEnded else { return }
        guard let block = ready.take() else {
            awaitsData = true
            return
        }
        send(block)
    }

    /// Stops the transfer because the client has cancelled the call.
    package func cancel() { finish(nil) }

    private func readAhead() {
        guard !isReading, ready == nil, !position.isAtEnd else { return }
        isReading = true
        let messages: Int = max(1, partSize() / 2 / SnapshotSource.messageBytes)
        let block = NIOThreadPool.singleton.runIfActive(eventLoop: eventLoop) { [source, position] in
            try source.read(at: position, messages: messages)
        }
        block.assumeIsolated().whenComplete { [self] result in
            isReading = false
            guard !hasEnded else { return }
            switch result {
            case .success(let block):
                position = block.next
                if awaitsData { send(block) } else { ready = block }
            case .failure(let error):
                logger.warning("failed to send database snapshot", metadata: ["error": "\(error)"])
                connection.fail(stream, code: GRPCCode.internal.rawValue, message: "\(error)")
                connection.flush()
                finish(.internal)
            }
        }
    }

    private func send(_ block: SnapshotSource.Block) {
        awaitsData = false
        lastSent = .now()
        let bytes: Int = block.messages.reduce(0) { $0 + $1.count + ClientLimits.narrowWindow }
        // Reserve the block's memory without checking the limits. The memory budget allowed for it when the block's
        // size was chosen.
        connection.hold(bytes, for: stream)
        for message in block.messages {
            connection.send(stream, message: message[...])
            report(.sent(bytes: message.count))
        }
        if block.next.isAtEnd {
            connection.end(stream)
            let time = NIODeadline.now() - start
            logger.info(
                "successfully sent database snapshot to client",
                metadata: [
                    "total-bytes": .stringConvertible(source.size), "took": "\(Double(time.nanoseconds) / 1e9)s",
                ])
            finish(.ok)
        } else {
            connection.hold(bytes, for: stream)
            readAhead()
        }
        connection.flush()
    }

    private func finish(_ code: GRPCCode?) {
        guard !hasEnded else { return }
        hasEnded = true
        ready = nil
        stallTimer?.cancel()
        source.close()
        if let code { report(.ended(code)) }
    }
}

/// Reads a copy of the backend block by block, and encodes it as `SnapshotResponse` messages. It can be used on any
/// thread.
struct SnapshotSource: Sendable {
    /// The number of database bytes in one `SnapshotResponse`, which is the same as in etcd.
    static let messageBytes = 32 << 10

    private let snapshot: BackendSnapshot

    struct Position: Sendable {
        var offset: Int64 = 0
        var digest = SHA256()
        /// Whether all messages have been produced, including the final one with the digest.
        var isAtEnd = false
    }

    struct Block: Sendable {
        /// The encoded `SnapshotResponse` messages of this block.
        var messages: [[UInt8]]
        var next: Position
    }

    init(_ snapshot: BackendSnapshot) { self.snapshot = snapshot }

    var size: Int64 { snapshot.copy.size }

    func close() { snapshot.copy.close() }

    /// Reads the next block of the database snapshot, and encodes it as up to `messages` messages. At the end of the
    /// snapshot, one more message is added, with the SHA-256.
    func read(at position: Position, messages: Int) throws -> Block {
        var block = Block(messages: [], next: position)
        let bytes = try snapshot.copy.read(at: position.offset, count: Self.messageBytes * messages)
        block.next.digest.update(data: bytes)
        var rest = bytes[...]
        while !rest.isEmpty {
            let piece = rest.prefix(Self.messageBytes)
            rest = rest.dropFirst(piece.count)
            block.next.offset += Int64(piece.count)
            block.messages.append(message(piece, remaining: UInt64(size - block.next.offset)))
        }
        if block.next.offset == size {
            block.messages.append(message(Array(block.next.digest.finalize())[...], remaining: 0))
            block.next.isAtEnd = true
        }
        return block
    }

    private func message(_ blob: ArraySlice<UInt8>, remaining: UInt64) -> [UInt8] {
        var out: [UInt8] = []
        out.reserveCapacity(blob.count + 32)
        if remaining > 0 { Wire.appendVarintField(2, remaining, to: &out) }
        Wire.appendBytesField(3, blob, to: &out)
        if !snapshot.storageVersion.isEmpty { Wire.appendBytesField(4, snapshot.storageVersion.utf8, to: &out) }
        return out
    }
}
