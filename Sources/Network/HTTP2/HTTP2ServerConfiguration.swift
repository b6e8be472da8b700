public import MartletConnections
public import NIOCore

/// Limits and times of the server side. The defaults are etcd's where etcd has one.
public struct HTTP2ServerConfiguration: Sendable {
    /// The largest request message, decompressed. etcd: `--max-request-bytes` + 512 KiB.
    public var maxMessageBytes = 1_572_864 + 524_288
    /// Announced to clients as SETTINGS_MAX_CONCURRENT_STREAMS. etcd: `--max-concurrent-streams`.
    public var maxConcurrentStreams = UInt32.max
    /// Connections on each event loop; further ones are closed at once.
    public var maxConnectionsPerLoop = 100_000

    /// The most streams that one connection may actually have open, whatever is announced; more are refused
    /// (REFUSED_STREAM, which clients may retry).
    public var maxOpenStreams = 100_000
    /// The same for all connections of an event loop; a single one may have at most as many as remain for the others.
    public var maxOpenStreamsPerLoop = 400_000
    /// Bytes of unfinished requests, their metadata included, that one connection may hold; a call that exceeds it is
    /// refused.
    public var maxHeldRequestBytes = 256 << 20
    /// Bytes of responses that one connection may hold while its client does not read; further responses are replaced
    /// by an error.
    public var maxQueuedResponseBytes = 256 << 20
    /// The budget for both, for all clients of the process; may be shared with other servers.
    public var memory = MemoryBudget(limit: 512 << 20)
    /// Bytes of one request's headers, counted as RFC 9113 section 10.5.1 does: name, value and 32 for each.
    public var maxHeaderListBytes = 64 << 10

    /// Flow-control window of each stream and of the whole connection, in bytes.
    public var streamWindow: Int32 = 1 << 20
    public var connectionWindow: Int32 = 16 << 20
    /// Bytes put into one write to the socket.
    public var maxWriteBytes = 256 << 10

    /// Streams that a client may reset before their response, or make the server reset, at once and then per second;
    /// above that the server closes the connection (ENHANCE_YOUR_CALM).
    public var resetBurst = 10_000
    public var resetsPerSecond = 1_000
    /// The same limit for frames that serve no call (SETTINGS, PRIORITY, empty DATA, invalid ones, and a PING that
    /// answers no data).
    public var idleFrameBurst = 1_000
    public var idleFramesPerSecond = 100

    /// Client pings: at most one in this time, and none without an open call unless permitted. The third violation ends
    /// the connection. etcd: `--grpc-keepalive-min-time`.
    public var keepaliveMinTime = TimeAmount.seconds(5)
    public var keepalivePermitWithoutStream = false
    /// The server pings after this time without received data. etcd: `--grpc-keepalive-interval`.
    public var keepaliveInterval = TimeAmount.hours(2)
    /// Timeout for the response to a ping. etcd: `--grpc-keepalive-timeout`.
    public var keepaliveTimeout = TimeAmount.seconds(20)
    /// Whether other processes may listen on the same port (SO_REUSEPORT). etcd: `--socket-reuse-port`.
    public var reusesPort = false
    /// Whether ``CallMetadata/traceParent`` is set.
    public var tracesCalls = false
    /// How long a new connection may take to show which protocol it speaks.
    public var detectionTimeout = TimeAmount.seconds(120)

    public init() {}
}
