public import NIOCore

/// The limits and timeouts of a ``GRPCClientConnection``.
public struct ClientConfiguration: Sendable {
    /// The maximum size of a response message after decompression. etcd's client accepts 2 GiB − 1.
    public var maxMessageBytes = Int(Int32.max)
    /// The limit on the total bytes of partly received responses on a connection. A call fails if it receives data
    /// while the other calls alone exceed this limit.
    package var maxIncompleteBytes: Int = .max
    /// The maximum number of open calls on one connection. Further calls fail at once.
    public var maxOpenCalls = 100_000
    /// The maximum bytes of request messages that may wait to be sent. A call that exceeds it fails at once.
    public var maxQueuedRequestBytes = 256 << 20
    /// The maximum size of one response's headers or trailers, counted as in RFC 9113 section 10.5.1.
    public var maxHeaderListBytes = 64 << 10

    /// The flow-control windows of each stream and of the whole connection, in bytes.
    public var streamWindow: Int32 = 1 << 20
    public var connectionWindow: Int32 = 16 << 20
    /// The number of bytes that are collected for one write to the socket.
    public var maxWriteBytes = 256 << 10

    public var connectTimeout = TimeAmount.seconds(5)
    /// Whether the connection goes through the proxy that `HTTPS_PROXY` names, if any.
    package var usesProxy: Bool = true
    /// The time without received data after which the client pings, or nil for no pings. etcd's servers allow one ping
    /// in 5 s, and only while a call is open, so this client pings only while a call is open.
    public var keepaliveInterval: TimeAmount?
    /// Timeout for the response to a ping.
    public var keepaliveTimeout = TimeAmount.seconds(20)
    public var userAgent = "grpc-martlet"
    /// Adds the TLS handlers at the front of a channel that is about to connect. They must offer `h2` by ALPN. Leave
    /// this nil for HTTP/2 without TLS.
    public var secure: (@Sendable (any Channel) throws -> Void)?

    public init() {}
}
