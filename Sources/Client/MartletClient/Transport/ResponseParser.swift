internal import MartletGRPC
internal import NIOCore
internal import NIOHPACK

/// Turns the HEADERS and DATA frames of one stream into messages and an outcome, as
/// <https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md> describes. A method that throws has ended the call.
struct ResponseParser {
    private var headers: ResponseHeaders = ResponseHeaders()
    private var reader: MessageReader = MessageReader()
    private var hasHead: Bool = false

    /// Whether a message has arrived only in part.
    var isInsideMessage: Bool { !reader.isEmpty }

    /// Takes headers or trailers. If the frame ends the stream and nothing is thrown, the call has succeeded.
    mutating func receive(_ fields: HPACKHeaders, endsStream: Bool) throws(CallError) {
        guard hasHead || fields.contains(where: { $0.name == ":status" }) else { throw Self.missingHTTPStatus }
        for (name, value, _) in fields { headers.receive(name: name.utf8, value: value.utf8) }
        if headers.isInterim, !endsStream {
            headers = ResponseHeaders()
            return
        }
        hasHead = true
        let httpFailure: GRPCStatus? = headers.httpFailure
        // The body of an error page is of no use, so the call ends with its headers.
        guard endsStream || httpFailure != nil else { return }
        // A status counts only in the frame that ends the call.
        guard let status = headers.status, fields.contains(where: { $0.name == "grpc-status" }) else {
            throw httpFailure.map { CallError($0, from: .client) } ?? Self.missingStatus
        }
        guard status.code == GRPCStatus.ok else { throw CallError(status, from: .server) }
        guard reader.isEmpty else { throw .unavailable("the stream has ended in the middle of a message") }
    }

    /// Takes the payload of a DATA frame, and passes each message that it completes to `deliver`.
    mutating func receive(
        _ bytes: ByteBufferView, endsStream: Bool, limit: Int, deliver: ([UInt8]) throws(CallError) -> Void
    ) throws(CallError) {
        var index: Int = bytes.startIndex
        while index < bytes.endIndex {
            if let size = reader.append(bytes, from: &index, limit: limit) {
                throw CallError(.messageTooLarge(size, limit: limit), from: .client)
            }
            guard reader.isComplete else { break }
            // The client offers no compression, so a server must not use any.
            guard reader.format == 0 else { throw CallError(.unexpectedFormat(reader.format), from: .client) }
            let message: [UInt8] = reader.bytes
            reader = MessageReader()
            try deliver(message)
        }
        if endsStream { throw Self.missingStatus }
    }

    private static let missingStatus: CallError = .unavailable("the stream has ended without a status")
    private static let missingHTTPStatus: CallError = CallError(
        GRPCStatus(code: GRPCStatus.internal, message: "the response has no HTTP status"), from: .client)
}
