internal import NIOCore

/// The named limits of the transport. They bound the cost of a peer that is slow, dead or malicious.
package enum PeerLimits {
    /// The maximum number of messages queued for a stream whose socket is full. Further messages are dropped, and the
    /// peer is reported as unreachable.
    package static let queuedStreamMessages = 4096
    /// The maximum number of messages queued for a peer to which each has to be sent as a POST.
    package static let queuedPosts = 64
    /// The bytes that a channel may buffer before its stream counts as full.
    package static let streamBufferBytes = 4 << 20
    /// The largest frame that is read from a stream, and the largest body of a posted message.
    package static let messageBytes = 512 << 20
    /// The maximum bytes, over all connections, of posted messages and snapshot envelopes that are buffered while they
    /// arrive.
    package static let incomingBytes = messageBytes
    /// The maximum number of received messages that are passed to the member in one batch.
    package static let messagesPerBatch = 4096
    /// An iteration of the event loop that receives at most this many messages counts as idle, so the loop may write
    /// the WAL itself.
    static let idleBatch = 2
    /// The largest envelope of a snapshot: message and membership, without the database.
    package static let snapshotEnvelopeBytes = 64 << 20
    /// The maximum bytes of a database transfer that are buffered between the socket and the disk.
    package static let snapshotBufferBytes = 4 << 20
    /// The size of the pieces in which a database is read for sending.
    package static let snapshotChunkBytes = 1 << 20
    /// The size of each read from a socket that receives a database.
    static let databaseReadBytes = 128 << 10
    /// The number of such socket reads per iteration of the event loop. As many buffers are kept, and reused once they
    /// have been written to disk. They hold twice what may wait for the disk, because most are not full.
    static let databaseReadsPerIteration = UInt(2 * snapshotBufferBytes / databaseReadBytes)
    /// While a database is received, a sync starts each time this many more bytes have been written.
    package static let snapshotSyncBytes = 16 << 20
    /// The maximum number of snapshots that are sent to peers at the same time.
    package static let snapshotsInFlight = 16
    /// The largest response of a peer to a single request, such as the list of members.
    package static let responseBytes = 4 << 20
    /// The largest body of a peer's request, except for raft's messages and snapshots.
    package static let requestBytes = 64 << 10
    /// Once this many single lease requests are in flight to a leader, each client is limited to one at a time. The
    /// requests of all followers together must leave headroom in the leader's ``connections``.
    package static let leaseRequests: Int = connections / 8
    /// The maximum number of concurrent dials to one peer for forwarded calls.
    static let forwardingDials: Int = 64
    /// The longest answer to a forwarded call that travels among raft's messages; a longer one is fetched over HTTP.
    package static let callAnswerBytes: Int = 1 << 10
    /// Forwarded calls and answers are sent at once when this many bytes of them are queued.
    static let callMessageBytes: Int = 16 << 10
    /// The maximum number of databases that are sent at the same time to members that request them. Each transfer pins
    /// pages of the backend file.
    static let databases = 2
    /// The maximum number of divergence reports from other members that may wait for this member to compare its data.
    package static let divergenceReports = 16
    /// The maximum number of senders that are not members yet but get responses.
    package static let remotes = 64
    /// The default limit on connections from peers. Each peer needs two streams, a pipeline, two standby connections, a
    /// connection for forwarded calls and one for a snapshot.
    package static let connections = 1024
    /// The maximum number of batches of the member's work that may wait for the event loop.
    static let queuedWork = 65_536

    /// The read timeout of a stream. The writing side sends a link heartbeat three times within it.
    static let streamSilence = TimeAmount.seconds(5)
    static let linkHeartbeatInterval = TimeAmount.nanoseconds(5_000_000_000 / 3)
    /// The read timeout while a database is fetched from another member.
    static let databaseSilence = TimeAmount.seconds(30)
    /// Delay between a failed dial or a lost stream and the next dial.
    static let redialInterval = TimeAmount.milliseconds(100)
    /// Timeout for the response to a post.
    static let postTimeout = TimeAmount.seconds(5)
    /// Interval between two probes over the same standby connection; etcd closes connections that are silent for 5 s.
    static let probingInterval = TimeAmount.seconds(4)
    /// The shortest time between two probes that the same peer requests.
    static let requestedProbeInterval = Duration.seconds(1)
    /// The timeout of a probe. It is shorter than the interval between two probes over the same connection.
    static let probeTimeout = TimeAmount.milliseconds(3900)
    /// A warning is logged when a peer's clock differs from this member's by more than this.
    static let clockDifference = Duration.seconds(1)
    /// The time after its last response at which an idle connection is closed, as in etcd.
    static let idleTimeout: TimeAmount = .seconds(5)
    /// Timeout for receiving a complete request.
    static let requestTimeout = TimeAmount.minutes(5)
}
