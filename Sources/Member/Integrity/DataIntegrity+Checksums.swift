package import Base
package import MartletBackend

// Compares the members' checksums of what they wrote when they applied log entries. See docs/internals/member.md.
extension DataIntegrity {
    /// Whether ``compareChecksums(_:_:)`` has anything to do. Takes O(1), because the member's main loop calls it every
    /// time.
    package func needsComparison(of own: [ApplyChecksum.Interval], isQuarantined: Bool) -> Bool {
        checksums.needsUpdate(own, isQuarantined: isQuarantined || damage != nil)
    }

    /// Sends this member's new checksums of applied entries to its peers. Compares them with a peer's checksums
    /// whenever either side has new ones.
    /// - Parameter own: this member's completed checksums, ordered by index.
    package mutating func compareChecksums(_ own: [ApplyChecksum.Interval], _ step: inout IntegrityStep) {
        // A member with a damaged database file tells its peers that it is out of service even while it serves, so that
        // they do not rely on it.
        let isQuarantined = step.quarantine != nil || damage != nil
        let update = checksums.update(own, isQuarantined: isQuarantined)
        let report = PeerChecksums(origin: checksums.origin, isQuarantined: isQuarantined, intervals: own)
        if update.isNew { step.decide(.sendChecksums(report)) }
        for found in update.divergences {
            noteDivergence(found, &step)
            findSuspects(at: found.index, report, &step)
        }
    }

    /// Records the checksums that another member of the cluster has sent.
    package mutating func received(_ report: PeerChecksums, from member: MemberID, _ step: inout IntegrityStep) {
        assert(member != step.localID, "a member is not its own peer")
        if checksums.hasReplacedData(report, of: member) { settleDivergence(with: member, &step) }
        checksums.record(report, of: member)
    }

    private mutating func findSuspects(at index: LogIndex, _ own: PeerChecksums, _ step: inout IntegrityStep) {
        let count = step.memberCount
        guard let vote = checksums.vote(at: index, own: own, localID: step.localID, memberCount: count) else { return }
        for suspect in vote.minority where !suspects.contains(suspect) {
            suspects.append(suspect)
            suspects.sort()
            step.decide(.log(.suspected(suspect, index: index)))
            guard suspect == step.localID else { continue }
            if configuration.quarantinesByChecksums {
                enterQuarantine(
                    "its entries up to \(index) had other effects than on \(vote.majority.count) of \(count) members",
                    .effects, healthy: vote.majority, &step)
            } else {
                scheduleSelfCheck(step)
            }
        }
    }

    /// Records that a peer's state differs from this member's, and schedules a check of this member's own data. Further
    /// findings about that peer are ignored until `settleDivergence` clears the first.
    package mutating func noteDivergence(_ found: Divergence, _ step: inout IntegrityStep) {
        assert(found.member != step.localID, "a member cannot differ from itself")
        guard records.insert(found) else { return }
        divergencesFound += 1
        step.decide(.log(.diverged(found)))
        scheduleSelfCheck(step)
    }

    /// Forgets that a peer's state differed from this member's. Call this when the peer's data have been replaced, or
    /// when it has left the cluster.
    package mutating func settleDivergence(with member: MemberID, _ step: inout IntegrityStep) {
        // Discard the checksums received from `member`, because they describe data that it no longer has.
        checksums.forget(member)
        suspects.removeAll { $0 == member }
        guard records.remove(member) else { return }
        assert(records[member] == nil, "a settled divergence is still recorded")
        step.decide(.log(.settled(member)))
    }
}
