internal import Base
internal import MartletEtcdProto
internal import MartletHTTP2
internal import NIOHTTP1

// The failure of a call, as clients of the gateway get it.
extension GRPCStatus {
    init(_ code: GRPCCode, _ message: String) { self.init(code: code.rawValue, message: message) }

    /// The mapping of google.rpc.Code: <https://github.com/googleapis/googleapis/blob/master/google/rpc/code.proto>.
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

    /// The body of a response that is one message. Clients made for etcd up to 3.5 read `error`, others `message`.
    var jsonBody: String {
        let text = quotedMessage
        return #"{"error":\#(text),"code":\#(code),"message":\#(text)}"#
    }

    /// The last message of a streamed response, or its only one; likewise.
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
