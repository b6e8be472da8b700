package import Base

// A member whose database file has a damaged page: docs/operating/degraded-members.md.
extension DataIntegrity {
    /// The file is damaged, or was found so before the start. That holds until the file is replaced.
    package mutating func fileIsDamaged(_ reason: String, _ step: inout IntegrityStep) {
        guard damage == nil else { return }
        damage = reason
        step.decide(.recordDamage(true))
        step.decide(.log(.damaged(reason: reason)))
    }

    /// Every page of the file in use has been written anew from verified ones.
    package mutating func fileReplaced(_ step: inout IntegrityStep) {
        guard damage.take() != nil else { return }
        step.decide(.recordDamage(false))
    }

    /// Keeps a member with a damaged file in quarantine while another one can serve its clients, and only then: most of
    /// the data are better than none.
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
            // It cannot hash its rows to learn who is right.
            step.quarantine?.healthy = healthy
        default: break
        }
    }

    /// An entry has had no effect here, because that depends on a damaged page. The other members have applied it.
    package func entrySkipped(_ index: LogIndex, _ step: inout IntegrityStep) {
        guard step.memberCount > 1 else { return }
        enterQuarantine("entry \(index) depends on a damaged page of its database", .rows, healthy: nil, &step)
    }
}
