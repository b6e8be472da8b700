public import Base

/// The outcome of a vote so far.
public enum VoteResult: Sendable, Hashable {
    /// More votes are needed to decide.
    case pending
    /// A quorum can no longer be reached.
    case lost
    /// A quorum has granted its vote.
    case won
}

/// A set of voters that decides by majority. An empty set agrees to everything: it is the outgoing half of a
/// configuration that is not joint.
public struct MajorityConfig: Sendable, Hashable {
    /// The voters' IDs, in ascending order and without duplicates.
    public private(set) var ids: [MemberID]

    /// Creates a set of the given voters.
    public init(_ ids: some Sequence<MemberID> = []) {
        self.ids = []
        for id in ids { insert(id) }
    }

    /// Whether there are no voters, so that the set agrees to everything.
    public var isEmpty: Bool { ids.isEmpty }
    /// The number of voters.
    public var count: Int { ids.count }
    /// Whether a node is a voter. O(n).
    @inlinable public func contains(_ id: MemberID) -> Bool { ids.contains(id) }

    mutating func insert(_ id: MemberID) {
        let position = ids.firstIndex { $0 >= id } ?? ids.count
        if position < ids.count && ids[position] == id { return }
        ids.insert(id, at: position)
        // A duplicate would count twice towards a quorum.
        assert(zip(ids, ids.dropFirst()).allSatisfy(<), "the voters are not ascending")
    }

    mutating func remove(_ id: MemberID) { ids.removeAll { $0 == id } }

    /// Returns the highest index that a majority of the voters has acknowledged, or `LogIndex.max` for an empty set.
    ///
    /// The cost is O(n²), and nothing is allocated for up to seven voters.
    /// - Parameter acknowledged: the index that a voter has acknowledged; nil counts as zero.
    public func committedIndex(_ acknowledged: (MemberID) -> LogIndex?) -> LogIndex {
        let index = quorumIndex(acknowledged)
        assert(isEmpty || 2 * ids.count { (acknowledged($0) ?? .zero) >= index } > ids.count, "\(index) has no quorum")
        assert(2 * ids.count { (acknowledged($0) ?? .zero) > index } <= ids.count, "a quorum has more than \(index)")
        return index
    }

    @inline(__always) private func quorumIndex(_ acknowledged: (MemberID) -> LogIndex?) -> LogIndex {
        let n = ids.count
        switch n {
        case 0: return .max
        case 1: return acknowledged(ids[0]) ?? .zero
        case 2...7:
            guard #available(macOS 26, iOS 26, tvOS 26, watchOS 26, visionOS 26, *) else { fallthrough }
            var sorted = InlineArray<7, LogIndex>(repeating: .zero)
            for i in 0..<n {
                let index = acknowledged(ids[i]) ?? .zero
                var j = i
                while j > 0 && sorted[j - 1] > index {
                    sorted[j] = sorted[j - 1]
                    j -= 1
                }
                sorted[j] = index
            }
            return sorted[n - (n / 2 + 1)]
        default:
            return ids.map { acknowledged($0) ?? .zero }.sorted()[n - (n / 2 + 1)]
        }
    }

    /// Returns whether a vote is won, lost or still pending in this set.
    /// - Parameter vote: whether a voter has granted; nil if it has not responded.
    public func voteResult(_ vote: (MemberID) -> Bool?) -> VoteResult {
        if ids.isEmpty { return .won }
        var granted = 0
        var missing = 0
        for id in ids {
            switch vote(id) {
            case true: granted += 1
            case nil: missing += 1
            case false: break
            }
        }
        let quorum = ids.count / 2 + 1
        if granted >= quorum { return .won }
        return granted + missing >= quorum ? .pending : .lost
    }
}

/// The voters of a configuration. In a joint configuration the incoming and the outgoing set must both agree (Raft
/// thesis, section 4.3).
public struct JointConfig: Sendable, Hashable {
    /// The voters of the new configuration, or of the only one if it is not joint.
    public internal(set) var incoming: MajorityConfig
    /// The voters of the old configuration; empty unless joint.
    public internal(set) var outgoing: MajorityConfig

    /// Creates a configuration from its incoming and outgoing voters.
    public init(incoming: MajorityConfig = MajorityConfig(), outgoing: MajorityConfig = MajorityConfig()) {
        self.incoming = incoming
        self.outgoing = outgoing
    }

    /// Whether the configuration is joint.
    public var isJoint: Bool { !outgoing.isEmpty }

    /// Whether a node is a voter of either set. O(n).
    public func contains(_ id: MemberID) -> Bool { incoming.contains(id) || outgoing.contains(id) }

    /// The voters of both sets, ascending.
    public var ids: [MemberID] {
        if outgoing.isEmpty { return incoming.ids }
        var union = incoming
        for id in outgoing.ids { union.insert(id) }
        return union.ids
    }

    /// The highest index that a quorum of each set has acknowledged.
    public func committedIndex(_ acknowledged: (MemberID) -> LogIndex?) -> LogIndex {
        min(incoming.committedIndex(acknowledged), outgoing.committedIndex(acknowledged))
    }

    /// Returns the outcome of a vote. It is won when both sets grant it, and lost as soon as one set cannot.
    public func voteResult(_ vote: (MemberID) -> Bool?) -> VoteResult {
        let a = incoming.voteResult(vote)
        let b = outgoing.voteResult(vote)
        if a == .lost || b == .lost { return .lost }
        return a == .won && b == .won ? .won : .pending
    }
}
