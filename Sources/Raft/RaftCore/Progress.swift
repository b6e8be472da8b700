public import Base

/// How a leader replicates its log to one peer.
public enum ProgressState: UInt8, Sendable, Hashable {
    /// The match index is not known: the leader sends one append at a time to find it.
    case probe
    /// Appends are pipelined: they do not wait for earlier acknowledgements.
    case replicate
    /// A snapshot is being sent. No appends are sent meanwhile.
    case snapshot
}

/// A leader's view of one peer's log.
///
/// Invariants:
/// 1. `match < next`.
/// 2. Messages are in flight only in `replicate`; a pending snapshot exists only in `snapshot`.
public struct Progress: Sendable {
    /// The last entry known to be durable on the peer.
    public internal(set) var match: LogIndex
    /// The next entry to send.
    public internal(set) var next: LogIndex
    /// How the leader replicates to the peer.
    public internal(set) var state: ProgressState = .probe
    /// The index of the snapshot being sent; zero if none.
    public internal(set) var pendingSnapshot: LogIndex = .zero
    /// Whether the peer has responded since the last quorum check; with `Config.checksQuorumEachTick`, within the last
    /// election timeout.
    public internal(set) var recentActive: Bool
    /// Ticks since the peer's last response or the leader's election. Counted only with `Config.checksQuorumEachTick`.
    public internal(set) var silentTicks = 0
    /// Whether the leader holds back further appends until the peer answers an append or a heartbeat.
    public internal(set) var flowPaused = false
    /// Whether the peer is a learner.
    public internal(set) var isLearner: Bool
    /// The index of the last entry that the peer reports to have in memory, or zero if it reports none. Unlike `match`,
    /// the entry may not be durable, so a crash of the peer can lose it.
    var received: LogIndex = .zero
    /// The highest commit index sent to the peer.
    var sentCommit: LogIndex = .zero
    var inflights: Inflights

    init(match: LogIndex, next: LogIndex, recentActive: Bool, isLearner: Bool, inflights: Inflights) {
        precondition(match < next, "match \(match) is not below next \(next)")
        self.match = match
        self.next = next
        self.recentActive = recentActive
        self.isLearner = isLearner
        self.inflights = inflights
    }

    /// The number of append messages in flight.
    public var inflightCount: Int { inflights.count }
    /// Whether the limit on append messages in flight is reached.
    public var inflightsFull: Bool { inflights.isFull }

    /// Whether no append may be sent to the peer now.
    public var isPaused: Bool {
        switch state {
        case .probe, .replicate: flowPaused
        case .snapshot: true
        }
    }

    /// Notes that the peer has responded.
    mutating func noteResponse() {
        recentActive = true
        silentTicks = 0
    }

    private mutating func enter(_ newState: ProgressState) {
        flowPaused = false
        pendingSnapshot = .zero
        state = newState
        inflights.removeAll()
    }

    mutating func becomeProbe() {
        if state == .snapshot {
            // The peer may have restored the snapshot sent to it without acknowledging it yet, so probe after that
            // snapshot's index.
            let pending = pendingSnapshot
            enter(.probe)
            next = max(match.next(), pending.next())
        } else {
            enter(.probe)
            next = max(match, received).next()
        }
        sentCommit = min(sentCommit, next.previous())
    }

    mutating func becomeReplicate() {
        enter(.replicate)
        next = max(match, received).next()
    }

    /// Records the peer's report that it has the entries up to `index` in memory, and resumes sending after them.
    /// - Parameter hasGap: whether appends after `index` were lost, and must be sent again.
    mutating func noteReceived(_ index: LogIndex, hasGap: Bool) {
        received = index
        if state == .probe || hasGap {
            becomeReplicate()
            sentCommit = min(sentCommit, index)
        } else {
            inflights.free(through: index)
            next = max(next, index.next())
            flowPaused = false
        }
    }

    mutating func becomeSnapshot(_ index: LogIndex) {
        assert(index > match, "the peer already has the entries of the snapshot at \(index)")
        enter(.snapshot)
        received = .zero
        pendingSnapshot = index
        next = index.next()
        sentCommit = index
    }

    /// Notes that an append with `count` entries of `bytes` payload was sent.
    mutating func sentEntries(_ count: Int, bytes: UInt64) {
        switch state {
        case .replicate:
            if count > 0 {
                next = next + count
                inflights.add(next.previous(), bytes: bytes)
            }
            flowPaused = inflights.isFull
        case .probe:
            if count > 0 { flowPaused = true }
        case .snapshot:
            preconditionFailure("an append was sent to a peer that waits for a snapshot")
        }
    }

    /// Whether it is useful to send the commit index `committed` to the peer. The index must be higher than the last
    /// one sent, and the peer must have been sent entries that it could then commit.
    func canBumpCommit(_ committed: LogIndex) -> Bool {
        committed > sentCommit && sentCommit < next.previous()
    }

    /// Handles an acknowledgement up to `index`.
    /// - Returns: false if the acknowledgement is stale.
    mutating func acknowledge(_ index: LogIndex) -> Bool {
        if index <= match { return false }
        match = index
        next = max(next, index.next())
        flowPaused = false
        return true
    }

    /// Handles the rejection of an append whose previous entry is `rejected`. `hint` is where the logs may match.
    /// - Returns: false if the rejection is stale.
    mutating func reject(_ rejected: LogIndex, hint: LogIndex) -> Bool {
        if state == .replicate {
            if rejected <= match { return false }
            received = .zero
            next = match.next()
            sentCommit = min(sentCommit, next.previous())
            return true
        }
        // The response to a probe names exactly the probed index.
        if next.previous() != rejected { return false }
        received = .zero
        next = max(min(rejected, hint.next()), match.next())
        sentCommit = min(sentCommit, next.previous())
        flowPaused = false
        return true
    }

    /// Whether this progress is valid for a leader whose log ends at `last`: `match < next <= last + 1`.
    func isConsistent(within last: LogIndex) -> Bool {
        assert(state == .replicate || inflights.count == 0, "appends are in flight in \(state.name)")
        assert(state == .snapshot || pendingSnapshot == .zero, "a snapshot is pending in \(state.name)")
        return match < next && next <= last.next()
    }
}

/// The progress of all members, ascending by ID.
public struct ProgressMap: Sendable {
    /// The IDs of all members, in ascending order.
    public private(set) var ids: [MemberID] = []
    private var values: [Progress] = []

    /// Creates an empty map.
    public init() {}

    /// The number of members.
    public var count: Int { ids.count }
    /// Whether there are no members. `Status.progress` is empty except on a leader.
    public var isEmpty: Bool { ids.isEmpty }

    /// The position of a member, for `subscript(at:)`. O(n); a cluster has a handful of members.
    func position(_ id: MemberID) -> Int? { ids.firstIndex(of: id) }

    /// The progress of a member. O(n); a cluster has a handful of members.
    public subscript(id: MemberID) -> Progress? {
        guard let p = position(id) else { return nil }
        return values[p]
    }

    /// Whether a node is a member. O(n).
    public func contains(_ id: MemberID) -> Bool { position(id) != nil }

    subscript(at position: Int) -> Progress {
        _read { yield values[position] }
        _modify { yield &values[position] }
    }

    mutating func insert(_ id: MemberID, _ progress: Progress) {
        if let p = position(id) {
            values[p] = progress
        } else {
            let p = ids.firstIndex { $0 > id } ?? ids.count
            ids.insert(id, at: p)
            values.insert(progress, at: p)
            assert(zip(ids, ids.dropFirst()).allSatisfy(<), "the members are not ascending")
        }
    }

    mutating func remove(_ id: MemberID) {
        guard let p = position(id) else { return }
        ids.remove(at: p)
        values.remove(at: p)
    }
}
