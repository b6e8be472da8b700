internal import NIOCore

/// The named limits of the transport. They bound the cost of a peer that is slow, dead or malicious.
package enum PeerLimits {
    /// Messages that wait for a stream whose socket is full; more are dropped and the peer reported unreachable.
    package static let queuedStreamMessages = 4096
    /// Messages that wait to be posted one by one.
    package static let queuedPosts = 64
    /// Bytes that a socket may hold back before a stream counts as full.
    package static let streamBufferBytes = 4 << 20
    /// The largest frame that is read from a stream, and the largest body of a posted message.
    package static let messageBytes = 512 << 20
    /// Bytes of posted messages and of snapshots' envelopes that are held while they are received, over all
    /// connections.
    package static let incomingBytes = messageBytes
    /// Messages that one read hands to the member; more are handed over in several batches.
    package static let messagesPerBatch = 4096
    /// An iteration of the event loop with at most so many messages counts as idle: the loop may write the log itself.
    static let idleBatch = 2
    /// The largest envelope of a snapshot: message and membership, without the database.
    package static let snapshotEnvelopeBytes = 64 << 20
    /// Bytes of a database read ahead of the socket, or taken from it ahead of the disk.
    package static let snapshotBufferBytes = 4 << 20
    /// Bytes of a database read or written in one go.
    package static let snapshotChunkBytes = 1 << 20
    /// Bytes of a database per read from a socket, and reads per iteration of the event loop. The same number of
    /// buffers is kept and reused when they have been written: twice what may wait for the disk, as most are not full.
    static let databaseReadBytes = 128 << 10
    static let databaseReadsPerIteration = UInt(2 * snapshotBufferBytes / databaseReadBytes)
    /// Bytes of a database that are written before a sync of them begins, while more are received.
    package static let snapshotSyncBytes = 16 << 20
    /// Snapshots that are sent to peers at the same time.
    package static let snapshotsUnderWay = 16
    /// The largest response of a peer to a single request, such as the list of members.
    package static let responseBytes = 4 << 20
    /// The largest body of a peer's request, except for raft's messages and snapshots.
    package static let requestBytes = 64 << 10
    /// Single lease requests under way to a leader, from which on each client has one at a time. Those of all followers
    /// must leave room among the leader's ``connections``.
    package static let leaseRequests: Int = connections / 8
    /// Batches of renewals under way to a leader. Each takes a connection, for as long as the leader hangs.
    static let renewalBatches: Int = connections / 16
    /// Connections for forwarded calls that are being opened to one peer at the same time.
    static let forwardingDials: Int = 64
    /// The longest answer to a forwarded call that travels among raft's messages; a longer one is fetched over HTTP.
    package static let callAnswerBytes: Int = 1 << 10
    /// Bytes of forwarded calls and answers at which a message is sent, and the next one begins.
    static let callMessageBytes: Int = 16 << 10
    /// Renewals that a follower forwards in one request.
    static let renewalsPerRequest: Int = 512
    /// Databases that are sent at the same time to members that request them; each keeps pages of the file in use.
    static let databases = 2
    /// Members that may wait at the same time for this one to compare its data with theirs.
    package static let divergenceReports = 16
    /// Senders that get responses although they are not members yet.
    package static let remotes = 64
    /// Connections from peers; a member needs two streams, a pipeline, two standby connections, one for forwarded
    /// calls and a snapshot from each.
    package static let connections = 1024
    /// Batches of the member's work that may wait for the event loop.
    static let queuedWork = 65_536

    /// A stream that receives nothing for so long is closed; the other side sends a heartbeat every third of this time.
    static let streamSilence = TimeAmount.seconds(5)
    static let linkHeartbeatInterval = TimeAmount.nanoseconds(5_000_000_000 / 3)
    /// Timeout without data while a database is fetched from another member.
    static let databaseSilence = TimeAmount.seconds(30)
    /// Delay between a failed dial or a lost stream and the next dial.
    static let redialInterval = TimeAmount.milliseconds(100)
    /// Timeout for the response to a post.
    static let postTimeout = TimeAmount.seconds(5)
    /// Interval between two probes over the same standby connection; etcd closes connections that are silent for 5 s.
    static let probingInterval = TimeAmount.seconds(4)
    /// The shortest time between two probes that the same peer requests.
    static let requestedProbeInterval = Duration.seconds(1)
    /// Shorter than the interval between two probes over the same connection.
    static let probeTimeout = TimeAmount.milliseconds(3900)
    /// A clock difference above this causes a warning.
    static let clockDifference = Duration.seconds(1)
    /// A connection is closed when no request has followed its last response for so long, as in etcd.
    static let idleTimeout: TimeAmount = .seconds(5)
    /// Timeout for receiving a complete request.
    static let requestTimeout = TimeAmount.minutes(5)
}
