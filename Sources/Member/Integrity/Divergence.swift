public import Base
public import MartletBackend

/// State divergence: applying the same entries gave different results on another member.
public struct Divergence: Sendable, Equatable {
    /// The other member.
    public var member: MemberID
    /// This member's checksum of the range of entries in which the two members differ. The cause is in that range or
    /// before it.
    public var local: ApplyChecksum.Interval
    /// The other member's checksum of the same range of entries.
    public var remote: ApplyChecksum.Interval
    /// The last entry up to which the two members were found to agree; nil if there is none.
    public var agreedThrough: LogIndex?

    public init(
        member: MemberID, local: ApplyChecksum.Interval, remote: ApplyChecksum.Interval, agreedThrough: LogIndex? = nil
    ) {
        precondition(local.index == remote.index && local.hash != remote.hash, "no difference")
        self.member = member
        self.local = local
        self.remote = remote
        self.agreedThrough = agreedThrough
    }

    /// The last index of the range of entries in which the members differ.
    public var index: LogIndex { local.index }
}

/// The peers whose state has diverged from this member's, since this member started or last installed a leader's
/// snapshot. A peer stays listed until the data are made equal, because matching later checksums prove nothing about
/// older data.
struct DivergenceRecords: Sendable, Equatable {
    /// The divergences, at most one for each member, ordered by member.
    private(set) var all: [Divergence] = []

    subscript(member: MemberID) -> Divergence? { all.first { $0.member == member } }

    /// Records a divergence.
    /// - Returns: false if that member already has a record, which is left unchanged.
    mutating func insert(_ divergence: Divergence) -> Bool {
        guard self[divergence.member] == nil else { return false }
        all.insert(divergence, at: all.firstIndex { $0.member > divergence.member } ?? all.endIndex)
        assert(zip(all, all.dropFirst()).allSatisfy { $0.member < $1.member }, "records out of order")
        return true
    }

    /// Removes the record of a member.
    /// - Returns: whether there was a record.
    @discardableResult
    mutating func remove(_ member: MemberID) -> Bool {
        let count = all.count
        all.removeAll { $0.member == member }
        assert(count - all.count <= 1, "several records of member \(member)")
        return all.count < count
    }
}
