internal import MartletAdmission
public import MartletConnections
public import NIOCore

/// The limits and timeouts of a ``GRPCServer``. The defaults are etcd's where etcd has one.
public struct HTTP2ServerConfiguration: Sendable {
    /// The maximum size of a request message after decompression. In etcd it is `--max-request-bytes` + 512 KiB.
    public var maxMessageBytes = 1_572_864 + 524_288
    /// The limit that is announced to clients as SETTINGS_MAX_CONCURRENT_STREAMS (etcd's `--max-concurrent-streams`).
    public var maxConcurrentStreams = UInt32.max

    /// The maximum number of open streams over all connections of an event loop, regardless of `maxConcurrentStreams`.
    /// A connection may have only as many streams open as remain free for other connections. Further streams are
    /// refused with REFUSED_STREAM, which clients may retry.
    public var maxOpenStreamsPerLoop = ClientLimits.streamsPerLoop
    /// The memory budget for the unfinished requests and unread responses of all clients. Several servers may share one
    /// budget.
    public var memory = MemoryBudget(limit: ClientLimits.defaultBudget) {
        didSet {
            streamWindow = Int32(memory.parts.streamWindow)
            connectionWindow = Int32(memory.parts.connectionWindow)
        }
    }
    /// The maximum size of one request's headers, counted as in RFC 9113 section 10.5.1: name, value and 32 bytes for
    /// each field.
    public var maxHeaderListBytes = 64 << 10

    /// The flow-control windows of a new stream and of the connection, in bytes. Setting `memory` recomputes both.
    public var streamWindow: Int32 = Int32(ClientLimits.Budget(bytes: ClientLimits.defaultBudget).streamWindow)
    public var connectionWindow: Int32 = Int32(ClientLimits.Budget(bytes: ClientLimits.defaultBudget).connectionWindow)
    /// The number of bytes that are collected for one write to the socket.
    public var maxWriteBytes = 256 << 10

    /// The rate limit on stream resets, as a burst and a rate per second. A reset counts if a client sends or provokes
    /// it before the response. Above the limit, the server closes the connection with ENHANCE_YOUR_CALM.
    public var resetBurst = 10_000
    public var resetsPerSecond = 1_000
    /// The rate limit, as a burst and a rate per second, for frames that serve no call. These are SETTINGS, PRIORITY,
    /// empty DATA, invalid frames, and a PING if the server has sent no data since the previous one. Above the limit,
    /// the server closes the connection.
    public var idleFrameBurst = 1_000
    public var idleFramesPerSecond = 100

    /// The minimum time between two pings of a client (etcd's `--grpc-keepalive-min-time`). A ping that comes sooner is
    /// a violation. So is a ping within two hours of the last while no call is open, unless
    /// `keepalivePermitWithoutStream` is set. The third violation ends the connection.
    public var keepaliveMinTime = TimeAmount.seconds(5)
    public var keepalivePermitWithoutStream = false
    /// The server pings after this time without received data. etcd: `--grpc-keepalive-interval`.
    public var keepaliveInterval = TimeAmount.hours(2)
    /// Timeout for the response to a ping. etcd: `--grpc-keepalive-timeout`.
    public var keepaliveTimeout = TimeAmount.seconds(20)
    /// Whether other processes may listen on the same port (SO_REUSEPORT). etcd: `--socket-reuse-port`.
    public var reusesPort = false
    /// Whether the `traceparent` header of each call is passed on in ``CallMetadata/traceParent``.
    public var tracesCalls = false
    /// How long a new connection may take to show which protocol it speaks.
    public var detectionTimeout = TimeAmount.seconds(120)

    public init() {}
}
