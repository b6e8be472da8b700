internal import Base
internal import MartletEtcdProto
internal import MartletHTTP2
internal import NIOHTTP1

// This extension converts a failed call's gRPC status into the HTTP status and JSON that the gateway's clients get.
extension GRPCStatus {
    init(_ code: GRPCCode, _ message: String) { self.init(code: code.rawValue, message: message) }

    /// The HTTP status for this gRPC code, as defined in
    /// <https://github.com/googleapis/googleapis/blob/master/google/rpc/code.proto>.
    var httpStatus: HTTPResponseStatus {
        switch GRPCCode(rawValue: code) {
        case .ok: .ok
        case .cancelled: .custom(code: 499, reasonPhrase: "Client Closed Request")
        case .invalidArgument, .failedPrecondition, .outOfRange: .badRequest
        case .deadlineExceeded: .gatewayTimeout
        case .notFound: .notFound
        case .alreadyExists, .aborted: .conflict
        case .permissionDenied: .forbidden
        case .resourceExhausted: .tooManyRequests
        case .unimplemented: .notImplemented
        case .unavailable: .serviceUnavailable
        case .unauthenticated: .unauthorized
        case .unknown, .internal, .dataLoss, nil: .internalServerError
        }
    }

    /// The JSON body for a failed unary call. The text is in two fields: clients written for etcd up to 3.5 read
    /// `error`, and newer clients read `message`.
    var jsonBody: String {
        let text = quotedMessage
        return #"{"error":\#(text),"code":\#(code),"message":\#(text)}"#
    }

    /// The JSON message that ends a failed streamed response. Like `jsonBody`, it has the fields for both old and new
    /// clients.
    var jsonResult: String {
        let status = httpStatus
        return #"{"error":{"code":\#(code),"message":\#(quotedMessage),"grpc_code":\#(code),"#
            + #""http_code":\#(status.code),"http_status":"\#(status.reasonPhrase)"}}"#
    }

    private var quotedMessage: String {
        var text = ""
        JSON.quote(message, to: &text)
        return text
    }
}
