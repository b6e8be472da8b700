package import Base

// Handles a damaged page in this member's database file. See docs/operating/degraded-members.md.
extension DataIntegrity {
    /// Records that the database file is damaged, whether that was found now or before the start. The record stays
    /// until the file is replaced.
    package mutating func fileIsDamaged(_ reason: String, _ step: inout IntegrityStep) {
        guard damage == nil else { return }
        damage = reason
        step.decide(.recordDamage(true))
        step.decide(.log(.damaged(reason: reason)))
    }

    /// Clears the record of damage, because every page of the file now in use has been rewritten from verified pages.
    package mutating func fileReplaced(_ step: inout IntegrityStep) {
        guard damage.take() != nil else { return }
        step.decide(.recordDamage(false))
    }

    /// Decides whether a member with a damaged database file serves clients. It stops serving only while a healthy
    /// voter can serve instead, because most of the data are better than none.
    /// - Parameter voters: the other voters that are reachable.
    package mutating func considerDamage(among voters: [MemberID], _ step: inout IntegrityStep) {
        let healthy: [MemberID] = voters.filter { !checksums.quarantined.contains($0) }
        switch (damage, step.quarantine?.evidence) {
        case (let reason?, nil) where !healthy.isEmpty:
            step.quarantine = Quarantine(reason: reason, evidence: .damage, healthy: healthy)
            step.decide(.log(.quarantineForDamageBegins))
            step.decide(.refuseClients)
        case (_, .damage?) where damage == nil || healthy.isEmpty:
            step.quarantine = nil
            abandonResync(&step)
            step.decide(.log(.quarantineForDamageEnds))
        case (_?, _?):
            // A member with a damaged file cannot hash its rows to learn which peers have correct data. So it trusts
            // every reachable voter that is not quarantined.
            step.quarantine?.healthy = healthy
        default: break
        }
    }

    /// Stops this member from serving clients, because a damaged database page made it skip an entry that the other
    /// members have applied. A member that is alone in its cluster keeps serving.
    package func entrySkipped(_ index: LogIndex, _ step: inout IntegrityStep) {
        guard step.memberCount > 1 else { return }
        enterQuarantine("entry \(index) depends on a damaged page of its database", .rows, healthy: nil, &step)
    }
}
