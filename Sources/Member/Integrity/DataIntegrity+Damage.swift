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

    /// Keeps a member with a damaged file in quarantine only while another member can serve its clients. Otherwise it
    /// serves them itself, because most of the data are better than none.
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
            // A member with a damaged file cannot hash its rows to learn which peers are right, so it takes the
            // reachable voters that are not in quarantine.
            step.quarantine?.healthy = healthy
        default: break
        }
    }

    /// Puts this member in quarantine because a damaged page made it skip an entry that the other members have applied.
    /// The only member of a cluster keeps serving.
    package func entrySkipped(_ index: LogIndex, _ step: inout IntegrityStep) {
        guard step.memberCount > 1 else { return }
        enterQuarantine("entry \(index) depends on a damaged page of its database", .rows, healthy: nil, &step)
    }
}
