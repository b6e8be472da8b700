public import MartletBackend
public import MartletEtcdProto

/// Why the store did not execute a request.
public enum StoreError: Error, Equatable, Sendable, CustomStringConvertible {
    /// The error for the client; the store is unchanged.
    case rejected(EtcdError)
    /// The request is not a valid message.
    case malformed(WireError)
    case backend(BackendError)

    public var description: String {
        switch self {
        case .rejected(let error): error.description
        case .malformed(let error): "malformed request: \(error)"
        case .backend(let error): error.description
        }
    }
}
