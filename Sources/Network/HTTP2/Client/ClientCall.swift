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

    private var httpStatus: UInt16?
    private var isGRPC = false
    private var encoding = MessageEncoding.identity
    private var unknownEncoding: String?
    private var statusCode: UInt8?
    private var statusMessage: [UInt8] = []

    /// - Parameter message: the only message of a unary call, or nil for a streaming call, which sends its messages
    ///   later.
    init(_ caller: Caller, message: [UInt8]?) {
        self.caller = caller
        guard let message else { return }
        request.append(message[...])
        request.end(.success)
    }

    mutating func receiveHeader(name: some RandomAccessCollection<UInt8>, value: some RandomAccessCollection<UInt8>) {
        switch name.count {
        case 7 where name.elementsEqual(":status".utf8):
            httpStatus = UInt16(String(decoding: value, as: UTF8.self))
        case 12 where name.elementsEqual("content-type".utf8):
            isGRPC = value.starts(with: "application/grpc".utf8)
        case 11 where name.elementsEqual("grpc-status".utf8):
            // An invalid code counts as "unknown", as in grpc-go.
            statusCode = UInt8(String(decoding: value, as: UTF8.self)) ?? GRPCStatus.unknown
        case 12 where name.elementsEqual("grpc-message".utf8):
            statusMessage = Array(value)
        case 13 where name.elementsEqual("grpc-encoding".utf8):
            if value.elementsEqual("gzip".utf8) {
                encoding = .gzip
            } else if !value.elementsEqual("identity".utf8) {
                unknownEncoding = String(decoding: value, as: UTF8.self)
            }
        default:
            break
        }
    }

    /// Returns the server's status, or, if it sent none, a status derived from how the stream was closed.
    /// - Parameter error: the HTTP/2 error code with which the stream was reset, or 0 if it ended normally.
    func status(error: UInt32) -> GRPCStatus {
        guard let code = statusCode else { return statusOfFailedTransport(error) }
        if code == GRPCStatus.ok { return .success }
        return GRPCStatus(code: code, message: PercentEncoding.decode(statusMessage))
    }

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

    /// Derives a gRPC status from the HTTP status or the reset code. The mappings are those of
    /// <https://github.com/grpc/grpc/blob/master/doc/http-grpc-status-mapping.md> and of gRPC's description of HTTP/2.
    private func statusOfFailedTransport(_ error: UInt32) -> GRPCStatus {
        if let httpStatus, httpStatus != 200 || !isGRPC {
            let code =
                switch httpStatus {
                case 400: GRPCStatus.internal
                case 401: GRPCStatus.unauthenticated
                case 403: UInt8(7)
                case 404: GRPCStatus.unimplemented
                case 429, 502, 503, 504: GRPCStatus.unavailable
                default: GRPCStatus.unknown
                }
            return GRPCStatus(code: code, message: "unexpected HTTP status code received from server: \(httpStatus)")
        }
        let code =
            switch error {
            case ErrorCode.refusedStream: GRPCStatus.unavailable
            case ErrorCode.cancel: GRPCStatus.cancelled
            case ErrorCode.enhanceYourCalm: GRPCStatus.resourceExhausted
            default: GRPCStatus.internal
            }
        return GRPCStatus(code: code, message: "stream terminated by RST_STREAM with error code: \(error)")
    }
}
