public import MartletBackend
public import MartletEtcdProto

/// Why the store did not execute a request.
public enum StoreError: Error, Equatable, Sendable, CustomStringConvertible {
    /// The request failed with this error for the client. The store is unchanged, unless the error is `damagedPage`.
    case rejected(EtcdError)
    /// The request is not a valid message.
    case malformed(WireError)
    case backend(BackendError)

    /// Whether a damaged page is the cause.
    package var isDamage: Bool { if case .backend(.damaged) = self { true } else { false } }

    /// The error to report if this one occurred while reading the results of a request. The request's changes have
    /// already been made by then, so a damaged page becomes an error for the client alone.
    var inResponse: StoreError { isDamage ? .rejected(.damagedPage) : self }

    public var description: String {
        switch self {
        case .rejected(let error): error.description
        case .malformed(let error): "malformed request: \(error)"
        case .backend(let error): error.description
        }
    }
}
