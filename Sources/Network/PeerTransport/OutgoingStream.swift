internal import Base
internal import NIOCore
internal import RaftCore

/// Writes raft messages to a stream that a peer has dialled. Used on its event loop only.
///
/// While the socket is full, messages are queued up to a limit. They are lost if the stream closes. Invariant: the
/// queue is empty unless the socket is full.
final class OutgoingStream {
    private static let chunkBytes: Int = 256 << 10

    let kind: StreamKind
    /// Whether the peer accepts forwarded client calls and their answers (``CallFrame``s) on this stream.
    let takesCalls: Bool
    private let channel: any Channel
    private let bodyEncoder: ChunkedBodyEncoder
    private var encoder: Encoder
    private var waiting: [Message] = []
    private var heartbeat: Scheduled<Void>?
    private var fullSince: NIODeadline?
    private(set) var isOpen = true
    /// The bytes of encoded messages that were written to the socket. HTTP's chunk framing is not counted, just as on
    /// the receiving side.
    private(set) var sentBytes: UInt64 = 0

    private enum Encoder {
        case append(AppendFrameEncoder)
        case message(MessageFrameEncoder)
    }

    /// - Parameters:
    ///   - channel: the peer's connection, to which the response's head has already been written.
    ///   - bodyEncoder: the encoder in that channel's pipeline.
    init(_ kind: StreamKind, takesCalls: Bool, channel: any Channel, bodyEncoder: ChunkedBodyEncoder) {
        self.kind = kind
        self.takesCalls = takesCalls
        self.channel = channel
        self.bodyEncoder = bodyEncoder
        encoder =
            switch kind {
            case .append: .append(AppendFrameEncoder())
            case .message: .message(MessageFrameEncoder())
            }
        scheduleBeat()
    }

    /// Schedules the next heartbeat that keeps the stream alive. All streams send their heartbeats at the same
    /// instants, so that the event loop wakes only once for them.
    private func scheduleBeat() {
        let interval: UInt64 = UInt64(PeerLimits.linkHeartbeatInterval.nanoseconds)
        let due: NIODeadline = .uptimeNanoseconds((channel.eventLoop.now.uptimeNanoseconds / interval + 1) * interval)
        heartbeat = channel.eventLoop.assumeIsolated().scheduleTask(deadline: due) { [self] in
            beat()
            if isOpen { scheduleBeat() }
        }
    }

    /// Sends all messages, or queues them while the socket is full.
    /// - Returns: false when some had to be dropped.
    func send(_ messages: [Message]) -> Bool {
        guard isOpen else { return false }
        if waiting.isEmpty && channel.isWritable {
            write(messages)
            return true
        }
        let headroom = PeerLimits.queuedStreamMessages - waiting.count
        waiting.append(contentsOf: messages.prefix(headroom))
        return messages.count <= headroom
    }

    /// Writes the messages in chunks of limited size. A socket with free buffer space accepts each chunk before the
    /// next is built, so that a burst reuses the same memory.
    private func write(_ messages: [Message]) {
        var first = 0
        var bytes = 0
        for index in messages.indices where index > 0 {
            bytes += messages[index - 1].sizeEstimate
            guard bytes + messages[index].sizeEstimate > Self.chunkBytes else { continue }
            write(chunk: messages[first..<index])
            first = index
            bytes = 0
        }
        write(chunk: messages[first...])
    }

    private func write(chunk messages: ArraySlice<Message>) {
        var buffer = channel.allocator.buffer(capacity: messages.reduce(256) { $0 + $1.sizeEstimate })
        let chunk = ChunkWriter(to: &buffer)
        switch encoder {
        case .append(var append):
            for message in messages { append.append(message, to: &buffer) }
            encoder = .append(append)
        case .message(var message):
            for each in messages { message.append(each, to: &buffer) }
            encoder = .message(message)
        }
        sentBytes += UInt64(chunk.finish(&buffer))
        bodyEncoder.write(buffer)
    }

    /// Writes the queued messages. Call this when the socket has become writable again.
    func writable() {
        fullSince = nil
        guard isOpen, !waiting.isEmpty else { return }
        var messages: [Message] = []
        swap(&messages, &waiting)
        write(messages)
    }

    /// Sends a heartbeat, or closes the stream when the socket has been full for too long.
    private func beat() {
        guard isOpen else { return }
        if channel.isWritable { return write([.linkHeartbeat]) }
        let now = NIODeadline.now()
        let since = fullSince ?? now
        fullSince = since
        if now - since >= PeerLimits.streamSilence { close() }
    }

    /// Closes the connection; queued messages are lost.
    /// - Returns: whether any messages were queued.
    @discardableResult
    func close() -> Bool {
        guard isOpen else { return false }
        isOpen = false
        heartbeat.take()?.cancel()
        channel.close(promise: nil)
        defer { waiting.removeAll() }
        return !waiting.isEmpty
    }
}

extension Message {
    /// The approximate size in bytes of the encoded message.
    fileprivate var sizeEstimate: Int { entries.reduce(64 + context.count) { $0 + 40 + $1.data.count } }
}
