internal import NIOCore

/// The send queue of one call: the messages that have not been sent, and the final status once it is known. A client
/// ends its queue with ``GRPCStatus/success``, which is not sent.
struct OutgoingMessages {
    /// Whether the queue holds gRPC messages. Otherwise it holds the pieces of a plain HTTP body, which get no length
    /// prefixes and no trailers.
    let isGRPC: Bool
    /// The largest capacity that an empty queue keeps. It is small because there may be many idle streams.
    private static let keptCapacity = 16
    /// The size in bytes of the largest message that is copied when it has to wait in the queue. A message is a slice
    /// of an array with responses to other clients, and the copy lets that array be freed. Larger messages are not
    /// copied, because they may be events that several watchers share.
    private static let largestCopied = 256

    /// Queued messages, oldest first; the ones before `next` have been sent.
    private var writers: [MessageWriter] = []
    private var next = 0
    /// The number of unsent bytes, including gRPC's message prefixes.
    private(set) var queued = 0
    /// The bytes that the queued messages take in memory. A partly sent message counts in full.
    private(set) var held = 0
    /// For a message that is queued piece by piece, the number of bytes that have not been queued yet.
    private(set) var missing = 0
    /// True once the response has begun: a message has been queued or, for plain HTTP, the headers have.
    private(set) var hasBegun = false
    /// The final status, which is set when no more messages follow.
    private(set) var status: GRPCStatus?
    /// True if nghttp2 asked for data while the queue was empty. It must then be told when there is more to send.
    var isDeferred = false

    init(isGRPC: Bool = true) { self.isGRPC = isGRPC }

    mutating func begin() { hasBegun = true }

    /// Queues a message, or a piece of a message of which `left` bytes follow.
    mutating func append(_ piece: ArraySlice<UInt8>, left: Int = 0, isCompressed: Bool = false) {
        precondition(status == nil, "a message after the end")
        precondition(missing == 0 || missing == piece.count + left, "a piece of another message")
        let waits = queued > 0 && piece.count <= Self.largestCopied
        let writer = MessageWriter(
            piece: waits ? Array(piece)[...] : piece, ofMessage: isGRPC && missing == 0 ? piece.count + left : nil,
            isCompressed: isCompressed)
        hasBegun = true
        missing = left
        queued += writer.remaining
        held += writer.bytes
        writers.append(writer)
    }

    /// The payload of a DATA frame.
    enum Frame {
        /// The frame carries this many bytes, and more frames follow.
        case bytes(Int)
        /// The frame carries this many bytes and is the last. A server's trailers follow if there is a status.
        case last(Int, GRPCStatus?)
        /// There is nothing to send yet.
        case wait
    }

    /// True if all queued messages have been sent and the call has not ended.
    var awaitsMore: Bool { queued == 0 && status == nil }

    /// The payload of the next DATA frame, which takes at most `limit` bytes.
    mutating func nextFrame(limit: Int) -> Frame {
        if let status, queued <= limit { return .last(queued, isGRPC ? status : nil) }
        if queued > 0 { return .bytes(min(limit, queued)) }
        isDeferred = true
        return .wait
    }

    mutating func end(_ status: GRPCStatus) {
        precondition(missing == 0 || status.code != GRPCStatus.ok, "the end of a message is missing")
        self.status = status
    }

    /// Drops the queued messages because the response is cut short. A partly sent message is kept, so that it can be
    /// completed.
    mutating func dropQueued() {
        writers = Array(writers[next...].prefix { $0.hasBegun })
        next = 0
        queued = writers.reduce(0) { $0 + $1.remaining }
        held = writers.reduce(0) { $0 + $1.bytes }
    }

    /// Moves the next `count` bytes to `output`.
    /// - Returns: the bytes of memory freed, which are those of the completed messages.
    @discardableResult
    mutating func write(_ count: Int, to output: inout ByteBuffer) -> Int {
        precondition(count <= queued)
        let before = held
        queued -= count
        var left = count
        while left > 0 {
            let piece = min(left, writers[next].remaining)
            writers[next].write(piece, to: &output)
            left -= piece
            if writers[next].remaining == 0 {
                held -= writers[next].bytes
                next += 1
            }
        }
        if next == writers.count {
            writers.removeAll(keepingCapacity: writers.capacity <= Self.keptCapacity)
            next = 0
        }
        return before - held
    }
}
