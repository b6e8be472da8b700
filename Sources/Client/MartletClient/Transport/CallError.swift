internal import MartletEtcdProto
internal import MartletGRPC

/// The failure of one call on one connection. `AttemptFailure` derives the caller's error and the retry from it.
struct CallError: Error, Equatable, CustomStringConvertible {
    enum Origin {
        /// The status is from the response's trailers.
        case server
        /// The client has made up the status, so its text must not be taken for a server's error.
        case client
        /// HTTP/2 guarantees that the server has not begun the call (RFC 9113 section 8.7).
        case untaken
    }

    static let timedOut: CallError = CallError(
        GRPCStatus(code: GRPCStatus.deadlineExceeded, message: "no response in time"), from: .client)
    static let closed: CallError = .unavailable("the connection is closed")
    /// The error of an attempt that the client has ended in order to retry the call at a healthier member.
    static let overtaken: CallError = .unavailable("no response, while another member answers")

    let status: GRPCStatus
    let origin: Origin

    init(_ status: GRPCStatus, from origin: Origin) {
        self.status = status
        self.origin = origin
    }

    /// Converts the error of an attempt. Returns nil unless the error comes from the transport or from `Monitor`.
    init?(ofCall error: any Error) {
        switch error {
        case let error as CallError: self = error
        case is Monitor<Endpoint>.Move: self = .overtaken
        default: return nil
        }
    }

    /// Returns a failure of the transport, after which another member or connection may serve the call.
    static func unavailable(_ message: String, from origin: Origin = .client) -> CallError {
        CallError(GRPCStatus(code: GRPCStatus.unavailable, message: message), from: origin)
    }

    var description: String { status.message }

    /// The error of etcd that the server has sent, if `EtcdError` recognizes it.
    var answer: EtcdError? {
        guard origin == .server, let code = GRPCCode(rawValue: status.code) else { return nil }
        return EtcdError.recognized(code: code, message: status.message)
    }

    /// Returns this error, reworded if it says "message too large" about a message other than the request. etcd's proxy
    /// uses the same text for an oversized response that a server uses for an oversized request, which is a refusal.
    func disambiguated(requestBytes: Int) -> CallError {
        guard answer == .anyRequestTooLarge, !status.message.split(separator: " ").contains("(\(requestBytes)") else {
            return self
        }
        let message: String = "the response may be too large for a proxy: \(status.message)"
        return CallError(GRPCStatus(code: status.code, message: message), from: .client)
    }
}
