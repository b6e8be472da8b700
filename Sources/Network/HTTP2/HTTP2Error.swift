/// Why an HTTP/2 connection has failed.
public enum HTTP2Error: Error, Equatable, Sendable, CustomStringConvertible {
    /// nghttp2 rejected a function call or the received data. The values are its error code and description.
    case nghttp2(code: Int32, reason: String)
    /// The connection was closed by either side.
    case connectionClosed

    public var description: String {
        switch self {
        case .nghttp2(let code, let reason): "nghttp2: \(reason) (\(code))"
        case .connectionClosed: "http2: the connection is closed"
        }
    }
}
