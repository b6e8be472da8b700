public import Base

/// Traffic of a member's transport since its start, for `/metrics`.
public struct NetworkStatistics: Sendable {
    /// The current peers, ordered by ID.
    public var peers: [Peer] = []
    /// The statistics of snapshots from senders that are not peers or did not identify themselves.
    public var unknownSenders = Peer(.none)
    /// The durations of syncing the databases that other members have sent, in seconds.
    public var databaseSyncs = Histogram(from: 0.001, doubling: 14)

    public init() {}

    /// Traffic to and from one peer.
    public struct Peer: Sendable {
        public var id: MemberID
        /// Whether the peer is reachable, or nil before the first successful contact.
        public var isActive: Bool?
        /// How often the peer became unreachable.
        public var disconnections: UInt64 = 0
        /// The bytes sent to the peer in streams, POST requests and database snapshots.
        public var sentBytes: UInt64 = 0
        public var receivedBytes: UInt64 = 0
        /// The number of messages to the peer that were dropped or refused.
        public var sendFailures: UInt64 = 0
        /// The number of messages and snapshots from the peer that could not be decoded, or that this member refused.
        public var receiveFailures: UInt64 = 0
        /// The round-trip times of probes to the peer, in seconds.
        public var roundTrips = Histogram(from: 0.0001, doubling: 16)
        /// By how many seconds this member's clock is ahead of the peer's, according to the last successful probe.
        public var clockDifference: Double?
        public var snapshotsSent = Snapshots()
        public var snapshotsReceived = Snapshots()

        public init(_ id: MemberID) { self.id = id }
    }

    /// The statistics of the database snapshots that were sent to one peer, or received from it.
    public struct Snapshots: Sendable {
        public var inFlight = 0
        public var succeeded: UInt64 = 0
        public var failed: UInt64 = 0
        /// The durations of the snapshot transfers that succeeded, in seconds.
        public var durations = Histogram(from: 0.1, doubling: 10)

        public init() {}

        public var hasBegun: Bool { inFlight > 0 || succeeded > 0 || failed > 0 }

        public mutating func begin() { inFlight += 1 }

        /// Records the end of a snapshot transfer.
        /// - Parameter seconds: The transfer's duration, or nil if it failed.
        public mutating func end(after seconds: Double?) {
            assert(inFlight > 0, "a snapshot has ended that had not begun, or twice")
            inFlight -= 1
            guard let seconds else {
                failed += 1
                return
            }
            assert(seconds >= 0, "a snapshot has ended before it began")
            succeeded += 1
            durations.observe(seconds)
        }
    }
}
