internal import NIOCore

/// The state of one call on the client's side of a connection: its unsent request, and what has arrived of its
/// response.
struct ClientCall {
    /// The receiver of the server's response.
    enum Caller {
        /// A unary caller gets one message, or an error.
        case unary(EventLoopPromise<[UInt8]>)
        /// A streaming caller gets every message as it arrives, and then the status.
        case streaming(@Sendable (GRPCClientStream.Event) -> Void)
    }

    let caller: Caller
    var stream: StreamID = 0
    var request = OutgoingMessages()
    var response = MessageReader()
    /// True once the call has ended for its caller, although the stream is still being closed.
    var isFinished = false
    /// While the call is paused, the received bytes that have not been returned to the stream's flow-control window. It
    /// is nil while the call is not paused.
    var withheldBytes: Int?
    var deadline: Scheduled<Void>?
    /// The size of the response's headers so far, counted as in RFC 9113 section 10.5.1. The count restarts for the
    /// trailers.
    var headerListBytes = 0

    private var headers = ResponseHeaders()
    private var encoding = MessageEncoding.identity
    private var unknownEncoding: String?

    /// - Parameter message: the only message of a unary call, or nil for a streaming call, which sends its messages
    ///   later.
    init(_ caller: Caller, message: [UInt8]?) {
        self.caller = caller
        guard let message else { return }
        request.append(message[...])
        request.end(.success)
    }

    mutating func receiveHeader(name: some RandomAccessCollection<UInt8>, value: some RandomAccessCollection<UInt8>) {
        guard name.count == 13, name.elementsEqual("grpc-encoding".utf8) else {
            return headers.receive(name: name, value: value)
        }
        if value.elementsEqual("gzip".utf8) {
            encoding = .gzip
        } else if !value.elementsEqual("identity".utf8) {
            unknownEncoding = String(decoding: value, as: UTF8.self)
        }
    }

    /// Returns the server's status, or, if it sent none, a status derived from how the stream was closed.
    /// - Parameter error: the HTTP/2 error code with which the stream was reset, or 0 if it ended normally.
    func status(error: UInt32) -> GRPCStatus { headers.status ?? headers.httpFailure ?? .reset(error) }

    /// Processes bytes of a streamed response.
    /// - Returns: the messages that are complete.
    mutating func receive<Chunk: RandomAccessCollection<UInt8>>(
        _ chunk: Chunk, limit: Int
    ) throws(GRPCStatus) -> [[UInt8]] where Chunk.Index == Int {
        var messages: [[UInt8]] = []
        var index = chunk.startIndex
        while index < chunk.endIndex {
            if let tooLarge = response.append(chunk, from: &index, limit: limit) {
                throw .messageTooLarge(tooLarge, limit: limit)
            }
            guard response.isComplete else { break }
            var complete = MessageReader()
            swap(&complete, &response)
            messages.append(try complete.message(encoding: encoding, limit: limit))
        }
        return messages
    }

    /// The result of a unary call once the stream is closed.
    /// - Parameter error: the HTTP/2 error code with which the stream was reset, or 0 if it ended normally.
    consuming func outcome(error: UInt32, limit: Int) -> Result<[UInt8], GRPCStatus> {
        let status = status(error: error)
        guard status.code == GRPCStatus.ok else { return .failure(status) }
        guard response.isComplete, !response.hasSurplus else {
            let text = "the server ended the call without exactly one message"
            return .failure(GRPCStatus(code: GRPCStatus.internal, message: text))
        }
        if let unknownEncoding, response.format != 0 {
            let text = "grpc: Decompressor is not installed for grpc-encoding \"\(unknownEncoding)\""
            return .failure(GRPCStatus(code: GRPCStatus.internal, message: text))
        }
        let encoding = encoding
        do throws(GRPCStatus) {
            return .success(try response.message(encoding: encoding, limit: limit))
        } catch {
            return .failure(error)
        }
    }
}
