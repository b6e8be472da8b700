public import NIOCore
public import NIOHTTP1

/// A call whose client may send any number of messages. The service gets it as soon as its headers are complete, and
/// responds with ``ServerConnection/send(_:message:)``, followed by ``ServerConnection/end(_:)`` or an error.
///
/// A plain HTTP request is delivered as such a call too, if the service has ``GRPCService/takesHTTP``. Its messages are
/// the pieces of its body, and its response begins with ``ServerConnection/begin(_:status:headers:)``.
public struct StreamingCall: Sendable {
    /// The HTTP/2 stream that carries the call.
    public let stream: StreamID
    /// The method number that ``GRPCService/resolve(_:)`` returned for the call's path.
    public let method: Int
    /// The client's deadline, from `grpc-timeout`. When it passes, the server fails the call with DEADLINE_EXCEEDED.
    public let deadline: NIODeadline?
    /// The headers that a service may read, or nil if the client sent none of them.
    public let metadata: CallMetadata?
    /// The head of a request that is not gRPC; the other properties except `stream` have no meaning then.
    public let request: HTTPRequestHead?

    public init(
        stream: StreamID, method: Int, deadline: NIODeadline?, metadata: CallMetadata?, request: HTTPRequestHead? = nil
    ) {
        self.request = request
        self.stream = stream
        self.method = method
        self.deadline = deadline
        self.metadata = metadata
    }
}

/// An event of a client's streaming calls.
public enum StreamEvent: Sendable {
    case opened(StreamingCall)
    /// A message without gRPC's 5-byte prefix, decompressed; or a piece of a body that is not gRPC's.
    case message(StreamID, [UInt8])
    /// The client sends no more messages; it still reads responses.
    case halfClosed(StreamID)

    /// The HTTP/2 stream that the event belongs to.
    public var stream: StreamID {
        switch self {
        case .opened(let call): call.stream
        case .message(let stream, _), .halfClosed(let stream): stream
        }
    }
}

/// The state of both directions of a streaming call: the request messages that are arriving or held back, and the
/// queued response.
///
/// This is a class because a struct would double the size of `ServerStream.State`, which is copied for each frame even
/// of a unary call.
///
/// Invariant: `waiting` holds events only while reading is paused.
final class Exchange {
    var response: OutgoingMessages
    private(set) var isPaused = false
    /// The bytes received while reading was paused. They have not been returned to the stream's flow-control window
    /// yet.
    private(set) var unconsumed = 0
    private var reader = MessageReader()
    private var waiting: [StreamEvent] = []
    private var waitingBytes = 0
    /// The bytes of memory that a queued `StreamEvent` takes besides its message. They are counted because a client can
    /// queue an empty message with only five bytes on the wire.
    private static let eventBytes = 96

    /// The bytes held for the client: its incomplete message, and the messages that wait while reading is paused.
    var heldBytes: Int { reader.heldBytes + waitingBytes }
    /// Whether the service has not yet ended the call.
    var isOpen: Bool { response.status == nil }

    /// - Parameter isGRPC: false for a request whose body is passed on unchanged.
    init(isGRPC: Bool) { response = OutgoingMessages(isGRPC: isGRPC) }

    /// Processes the next bytes of the request.
    /// - Parameter events: complete messages are appended, unless reading is paused.
    /// - Throws: the status with which the call is to be refused.
    func receive<Chunk: RandomAccessCollection<UInt8>>(
        _ chunk: Chunk, on stream: StreamID, encoding: MessageEncoding, limit: Int, into events: inout [StreamEvent]
    ) throws(GRPCStatus) where Chunk.Index == Int {
        if isPaused { unconsumed += chunk.count }
        guard response.isGRPC else { return emit(.message(stream, Array(chunk)), bytes: chunk.count, into: &events) }
        var index = chunk.startIndex
        while index < chunk.endIndex {
            reader.allowance = 0
            if let tooLarge = reader.append(chunk, from: &index, limit: limit) {
                throw .messageTooLarge(tooLarge, limit: limit)
            }
            guard reader.isComplete else { return }
            var complete = MessageReader()
            swap(&complete, &reader)
            let message = try complete.message(encoding: encoding, limit: limit)
            emit(.message(stream, message), bytes: message.count, into: &events)
        }
    }

    /// Handles the client's END_STREAM. Throws if it arrives in the middle of a message.
    func endRequest(_ stream: StreamID, into events: inout [StreamEvent]) throws(GRPCStatus) {
        guard reader.isEmpty else { throw GRPCStatus(code: GRPCStatus.unknown, message: "unexpected EOF") }
        emit(.halfClosed(stream), bytes: 0, into: &events)
    }

    private func emit(_ event: StreamEvent, bytes: Int, into events: inout [StreamEvent]) {
        guard isPaused else { return events.append(event) }
        waiting.append(event)
        waitingBytes += bytes + Self.eventBytes
    }

    func pause() { isPaused = true }

    /// Resumes reading, and appends the held-back events to `events`.
    /// - Returns: the number of bytes by which to reopen the client's window.
    func resume(into events: inout [StreamEvent]) -> Int {
        isPaused = false
        events.append(contentsOf: waiting)
        waiting = []
        waitingBytes = 0
        defer { unconsumed = 0 }
        return unconsumed
    }
}
