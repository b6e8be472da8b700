internal import Base
internal import MartletBackend
internal import MartletMemberCore
internal import NIOCore
internal import NIOHTTP1
internal import Platform

/// Sends the database to another member that has requested it. Used on its event loop only.
final class DatabaseResponse: DatabaseWriter {
    private let copy: BackendSnapshot
    private let core: TransportCore
    private let record: PeerMetrics
    private let channel: any Channel
    private var database: DatabaseReadAhead?
    /// The number of bytes that had been sent at the last call of ``hasProgressed()``.
    private var seenOffset: Int64 = -1
    private var isOver = false

    init(_ copy: BackendSnapshot, to member: MemberID, over channel: any Channel, core: TransportCore) {
        self.copy = copy
        self.channel = channel
        self.core = core
        record = core.record(of: member)
        core.databaseResponses += 1
    }

    func start() {
        let headers = HTTPHeaders([
            ("Content-Type", "application/octet-stream"), ("Content-Length", String(copy.copy.size)),
            (PeerHeader.clusterID, core.identity.clusterID.description),
        ])
        let head = HTTPResponseHead(version: .http1_1, status: .ok, headers: headers)
        channel.writeAndFlush(HTTPServerResponsePart.head(head), promise: nil)
        let database = core.readAhead(of: copy.copy, into: self)
        self.database = database
        database.resume()
    }

    var isWritable: Bool { channel.isWritable }

    func writable() { database?.resume() }

    func write(_ piece: ByteBuffer, done: EventLoopPromise<Void>) {
        record.value.sentBytes += UInt64(piece.readableBytes)
        channel.writeAndFlush(HTTPServerResponsePart.body(.byteBuffer(piece)), promise: done)
    }

    func wroteAll() {
        close()
        channel.writeAndFlush(HTTPServerResponsePart.end(nil), promise: nil)
    }

    func readingFailed(_ error: any Error) {
        // Just close the connection: the receiver sees from `Content-Length` that bytes are missing.
        close()
        channel.close(promise: nil)
    }

    /// Returns whether any bytes were sent since the last call. If not, the caller disconnects the peer, because the
    /// transfer keeps a copy of the database open.
    func hasProgressed() -> Bool {
        guard let offset = database?.offset else { return true }
        defer { seenOffset = offset }
        return offset > seenOffset
    }

    /// Stops sending, and releases the copy of the database.
    func close() {
        guard !isOver else { return }
        isOver = true
        database?.stop()
        core.databaseResponses -= 1
        copy.copy.close()
    }
}
