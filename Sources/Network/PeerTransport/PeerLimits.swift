internal import NIOCore

/// The size, count and time limits of the peer transport. They bound the cost of a peer that is slow, dead or
/// malicious.
package enum PeerLimits {
    /// The maximum number of messages queued for a stream whose socket is full. Further messages are dropped, and the
    /// peer is reported as unreachable.
    package static let queuedStreamMessages = 4096
    /// The maximum number of raft messages queued for a peer that has no open stream, and so gets each message as a
    /// POST.
    package static let queuedPosts = 64
    /// The bytes that may wait in the write buffer of a raft stream before further messages are queued instead.
    package static let streamBufferBytes = 4 << 20
    /// The largest frame that is read from a stream, and the largest body of a posted message.
    package static let messageBytes = 512 << 20
    /// The maximum bytes, over all connections, of raft messages that are still arriving in POST requests. A `MsgSnap`
    /// counts without its database.
    package static let incomingBytes = messageBytes
    /// The maximum number of received messages that are passed to the member in one batch.
    package static let messagesPerBatch = 4096
    /// If one iteration of the event loop receives at most this many raft messages, the loop counts as idle. It may
    /// then do the member's WAL write on its own thread.
    static let idleBatch = 2
    /// The maximum size of the `MsgSnap`, including the membership, that precedes the database in a snapshot transfer.
    package static let snapshotEnvelopeBytes = 64 << 20
    /// The maximum bytes of a database transfer that are buffered between the socket and the disk.
    package static let snapshotBufferBytes = 4 << 20
    /// The size of the pieces in which a database is read for sending.
    package static let snapshotChunkBytes = 1 << 20
    /// The size of each read from a socket that receives a database.
    static let databaseReadBytes = 128 << 10
    /// The number of socket reads per iteration of the event loop while a database is received. Each read has its own
    /// buffer, which is reused once it is on disk. Most buffers are not full, so together they are twice
    /// `snapshotBufferBytes`.
    static let databaseReadsPerIteration = UInt(2 * snapshotBufferBytes / databaseReadBytes)
    /// While a database is received, a sync starts each time this many more bytes have been written.
    package static let snapshotSyncBytes = 16 << 20
    /// The maximum number of snapshots that are sent to peers at the same time.
    package static let snapshotsInFlight = 16
    /// The largest response of a peer to a single request, such as the list of members.
    package static let responseBytes = 4 << 20
    /// The largest body of a peer's request, except for raft's messages and snapshots.
    package static let requestBytes = 64 << 10
    /// Once this many lease requests are in flight to a leader over HTTP, each client is limited to one at a time. Each
    /// request takes a connection, and all followers together must stay well below the leader's limit of
    /// ``connections``.
    package static let leaseRequests: Int = connections / 8
    /// The maximum number of connections that are dialled to one peer at a time, for forwarding client calls to it.
    static let forwardingDials: Int = 64
    /// The maximum size of the leader's answer to a forwarded client call on a raft stream. A longer answer is fetched
    /// over HTTP.
    package static let callAnswerBytes: Int = 1 << 10
    /// Forwarded client calls and their answers are batched into raft messages. A batch is sent at once when it reaches
    /// this many bytes.
    static let callMessageBytes: Int = 16 << 10
    /// The maximum number of databases that are sent at the same time to members that request them. Each transfer pins
    /// pages of the backend file.
    static let databases = 2
    /// The maximum number of peers that may wait for this member to check its data, after they have reported that it
    /// differs from theirs.
    package static let divergenceReports = 16
    /// The maximum number of nodes outside the known membership whose URLs are remembered, so that their raft messages
    /// can be answered.
    package static let remotes = 64
    /// The default limit on connections from peers. Each peer needs two raft streams, two spare connections for urgent
    /// messages, and one connection each for posted messages, forwarded calls and a snapshot.
    package static let connections = 1024
    /// The maximum number of batches of outgoing messages and requests that may wait for the transport's event loop.
    static let queuedWork = 65_536

    /// The read timeout of a raft stream. The writing side sends three heartbeats within this time.
    static let streamSilence = TimeAmount.seconds(5)
    static let linkHeartbeatInterval = TimeAmount.nanoseconds(5_000_000_000 / 3)
    /// The read timeout while a database is fetched from another member.
    static let databaseSilence = TimeAmount.seconds(30)
    /// Delay between a failed dial or a lost stream and the next dial.
    static let redialInterval = TimeAmount.milliseconds(100)
    /// The timeout for the response to a raft message that is sent as a POST.
    static let postTimeout = TimeAmount.seconds(5)
    /// The interval between two health probes on the same spare connection to a peer. etcd closes connections that are
    /// silent for 5 s.
    static let probingInterval = TimeAmount.seconds(4)
    /// A peer can ask this member to probe it at once. This is the shortest time between two such probes of one peer.
    static let requestedProbeInterval = Duration.seconds(1)
    /// The timeout of a health probe to a peer. It is shorter than the interval between two probes over the same
    /// connection.
    static let probeTimeout = TimeAmount.milliseconds(3900)
    /// A warning is logged when a peer's clock differs from this member's by more than this.
    static let clockDifference = Duration.seconds(1)
    /// How long a connection from a peer may be idle after its last response before it is closed, as in etcd.
    static let idleTimeout: TimeAmount = .seconds(5)
    /// Timeout for receiving a complete request.
    static let requestTimeout = TimeAmount.minutes(5)
}
