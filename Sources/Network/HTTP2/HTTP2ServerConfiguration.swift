internal import MartletAdmission
public import MartletConnections
public import NIOCore

/// Limits and times of the server side. The defaults are etcd's where etcd has one.
public struct HTTP2ServerConfiguration: Sendable {
    /// The largest request message, decompressed. etcd: `--max-request-bytes` + 512 KiB.
    public var maxMessageBytes = 1_572_864 + 524_288
    /// Announced to clients as SETTINGS_MAX_CONCURRENT_STREAMS. etcd: `--max-concurrent-streams`.
    public var maxConcurrentStreams = UInt32.max

    /// The streams that the connections of an event loop may actually have open, whatever is announced. A single one
    /// may have as many as remain for the others. More are refused (REFUSED_STREAM, which clients may retry).
    public var maxOpenStreamsPerLoop = ClientLimits.streamsPerLoop
    /// The budget for unfinished requests and unread responses, for all clients of the process; may be shared with
    /// other servers.
    public var memory = MemoryBudget(limit: ClientLimits.defaultBudget) {
        didSet {
            streamWindow = Int32(memory.parts.streamWindow)
            connectionWindow = Int32(memory.parts.connectionWindow)
        }
    }
    /// Bytes of one request's headers, counted as RFC 9113 section 10.5.1 does: name, value and 32 for each.
    public var maxHeaderListBytes = 64 << 10

    /// The flow-control windows of a new stream and of the connection, in bytes. They follow `memory`.
    public var streamWindow: Int32 = Int32(ClientLimits.Budget(bytes: ClientLimits.defaultBudget).streamWindow)
    public var connectionWindow: Int32 = Int32(ClientLimits.Budget(bytes: ClientLimits.defaultBudget).connectionWindow)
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
