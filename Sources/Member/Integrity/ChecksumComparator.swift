public import Base
public import MartletBackend

/// A member's report to its peers, with checksums of what it wrote when it applied log entries.
public struct PeerChecksums: Sendable, Equatable {
    /// The log index at which the member copied its data from another member, or zero if it has not done so since its
    /// start.
    public var origin: LogIndex
    /// Whether the member has a damaged database file, or has stopped serving clients because its data differ.
    public var isQuarantined: Bool
    /// The member's completed checksums, each for one range of log entries, ordered by index.
    public var intervals: [ApplyChecksum.Interval]

    public init(origin: LogIndex = .zero, isQuarantined: Bool = false, intervals: [ApplyChecksum.Interval] = []) {
        self.origin = origin
        self.isQuarantined = isQuarantined
        self.intervals = intervals
    }
}

/// Detects state divergence by comparing the members' checksums of what they wrote when they applied log entries. A
/// peer that sends no checksums is never compared: it runs etcd, or has not completed a checksum yet. See
/// docs/internals/member.md.
package struct ChecksumComparator: Sendable {
    /// The last checksums received from each member, ordered by member.
    private var latest: [(member: MemberID, report: PeerChecksums)] = []
    /// The log index at which this member copied its data from another member, or zero. See `PeerChecksums.origin`.
    private(set) var origin = LogIndex.zero
    /// For each peer, the last log index up to which its checksums matched this member's. Ordered by member.
    package private(set) var agreed: [(member: MemberID, through: LogIndex)] = []
    /// The number of times that this member's checksums were compared with a peer's.
    package private(set) var comparisons: UInt64 = 0
    /// What this member last reported to its peers: the log index of its newest checksum, and whether it was
    /// quarantined.
    private var lastSent: (interval: LogIndex?, isQuarantined: Bool) = (nil, false)
    /// Whether the peers must still be told that this member's data were replaced with another member's.
    private var hasStartedOver = false
    private var hasUncomparedReports = false

    /// The other members that report being in quarantine, ordered by ID.
    package var quarantined: [MemberID] { latest.filter(\.report.isQuarantined).map(\.member) }

    /// Returns whether `member` has copied another member's data since it last sent checksums.
    func hasReplacedData(_ report: PeerChecksums, of member: MemberID) -> Bool {
        guard let former = latest.first(where: { $0.member == member }) else { return false }
        return report.origin > former.report.origin
    }

    /// Records the checksums that a member has sent. They replace its earlier checksums, even if the new list is empty.
    mutating func record(_ report: PeerChecksums, of member: MemberID) {
        latest.removeAll { $0.member == member }
        var report = report
        report.intervals = report.intervals.suffix(ApplyChecksum.remembered)
        latest.insert((member, report), at: latest.firstIndex { $0.member > member } ?? latest.endIndex)
        assert(latest.count { $0.member == member } == 1, "two records of member \(member)")
        assert(zip(latest, latest.dropFirst()).allSatisfy { $0.member < $1.member }, "records out of order")
        hasUncomparedReports = true
    }

    /// Discards the checksums received from a member, and the record of agreement with it.
    mutating func forget(_ member: MemberID) {
        if let i = latest.firstIndex(where: { $0.member == member }) { latest[i].report.intervals = [] }
        agreed.removeAll { $0.member == member }
        assert(latest.allSatisfy { $0.member != member || $0.report.intervals.isEmpty }, "\(member) is not forgotten")
    }

    /// Forgets how far the peers' checksums have matched this member's. Call this when the member's data have been
    /// replaced with another member's data as of log index `origin`.
    mutating func startOver(from origin: LogIndex) {
        agreed = []
        self.origin = origin
        hasStartedOver = true
    }

    /// Whether ``update(_:isQuarantined:)`` has anything to send or to compare. O(1).
    func needsUpdate(_ own: [ApplyChecksum.Interval], isQuarantined: Bool) -> Bool {
        hasUncomparedReports || isNew(own, isQuarantined: isQuarantined)
    }

    private func isNew(_ own: [ApplyChecksum.Interval], isQuarantined: Bool) -> Bool {
        hasStartedOver || (own.last?.index, isQuarantined) != lastSent
    }

    /// Compares this member's checksums with those of each peer, if either side has new ones.
    /// - Parameters:
    ///   - own: this member's completed checksums.
    ///   - isQuarantined: whether this member is in quarantine.
    /// - Returns: whether `own` or `isQuarantined` has changed and must be sent to the other members, and the
    ///   divergences found, ordered by member.
    mutating func update(
        _ own: [ApplyChecksum.Interval], isQuarantined: Bool
    ) -> (isNew: Bool, divergences: [Divergence]) {
        let isNew = isNew(own, isQuarantined: isQuarantined)
        guard isNew || hasUncomparedReports else { return (false, []) }
        assert(zip(own, own.dropFirst()).allSatisfy { $0.index < $1.index }, "own windows out of order")
        lastSent = (own.last?.index, isQuarantined)
        hasStartedOver = false
        hasUncomparedReports = false
        return (isNew, latest.compactMap { compare(own, $0.report.intervals, of: $0.member) })
    }

    private mutating func compare(
        _ own: [ApplyChecksum.Interval], _ others: [ApplyChecksum.Interval], of member: MemberID
    ) -> Divergence? {
        switch ApplyChecksum.compare(own, others) {
        case .unknown: return nil
        case .agree(let through):
            comparisons += 1
            agreed.removeAll { $0.member == member }
            agreed.insert((member, through), at: agreed.firstIndex { $0.member > member } ?? agreed.endIndex)
            assert(zip(agreed, agreed.dropFirst()).allSatisfy { $0.member < $1.member }, "agreements out of order")
            return nil
        case .differ(let index):
            comparisons += 1
            guard let local = own.first(where: { $0.index == index }),
                let remote = others.first(where: { $0.index == index })
            else { preconditionFailure("windows differ at \(index), which is not among them") }
            let through = own.last { interval in interval.index < index && others.contains(interval) }?.index
            return Divergence(
                member: member, local: local, remote: remote,
                agreedThrough: through ?? agreed.first { $0.member == member }?.through)
        }
    }

    /// Finds a majority of all members that agree on the checksum that ends at log index `index`. Returns that majority
    /// and the members known to have another checksum, both ordered by ID, or nil if there is no majority yet.
    ///
    /// The members of the majority must agree in all their checksums, and none may be quarantined. If only one checksum
    /// counted, each member could be outvoted on a different one, until none serves clients.
    /// - Parameter memberCount: the number of members, this one included.
    func vote(
        at index: LogIndex, own: PeerChecksums, localID: MemberID, memberCount: Int
    ) -> (majority: [MemberID], minority: [MemberID])? {
        assert(latest.allSatisfy { $0.member != localID }, "this member is among its peers")
        func hash(_ report: PeerChecksums) -> UInt32? { report.intervals.first { $0.index == index }?.hash }
        func agree(_ a: PeerChecksums, _ b: PeerChecksums) -> Bool {
            if case .agree = ApplyChecksum.compare(a.intervals, b.intervals) { true } else { false }
        }
        let known = (latest + [(member: localID, report: own)]).filter { hash($0.report) != nil }
        let witnesses = known.filter { !$0.report.isQuarantined }
        for first in witnesses {
            var majority = [first]
            for other in witnesses where other.member != first.member {
                if majority.allSatisfy({ agree($0.report, other.report) }) { majority.append(other) }
            }
            guard majority.count * 2 > memberCount else { continue }
            let minority = known.filter { hash($0.report) != hash(first.report) }
            return (majority.map(\.member).sorted(), minority.map(\.member).sorted())
        }
        return nil
    }
}
