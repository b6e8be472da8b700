package import Base
internal import Platform

/// Why a member serves no clients: its data differ from those of a quorum, or its file is damaged. The mark of a
/// difference is stored in the differing database, so it disappears when that database is replaced.
package struct Quarantine: Sendable, Equatable {
    /// The evidence that put the member in quarantine, which determines when the quarantine ends.
    package enum Evidence: String, Sendable {
        /// The rows of bucket `key` differ. The quarantine ends as soon as a quorum has the same rows.
        case rows
        /// The apply checksums differ. The cause may lie outside bucket `key`, so the quarantine ends only when the
        /// data are replaced.
        case effects = "checksums"
        /// A page is damaged. The quarantine lasts while a healthy peer can serve instead, and is not marked in the
        /// database.
        case damage
    }

    package var reason: String
    package var evidence: Evidence
    /// The members with correct data that can provide their database, or nil if they are not known.
    package var healthy: [MemberID]?

    package init(reason: String, evidence: Evidence, healthy: [MemberID]? = nil) {
        self.reason = reason
        self.evidence = evidence
        self.healthy = healthy
    }

    /// Decodes a quarantine mark from the backend. Unknown evidence counts as `rows`. So does the text `effects`, which
    /// version 1 of the checksums wrote, because that version covered data that may differ between healthy members.
    package init(mark: [UInt8]) {
        let parts = mark.split(separator: UInt8(ascii: ":"), maxSplits: 1, omittingEmptySubsequences: false)
            .map { String(decoding: $0, as: UTF8.self) }
        self.init(reason: parts.last ?? "", evidence: Evidence(rawValue: parts[0]) ?? .rows)
    }

    /// The quarantine as it is stored in the backend: the evidence, a colon and the reason.
    package var mark: [UInt8] { Array("\(evidence.rawValue):\(reason)".utf8) }
}

// Starts and ends the quarantine of a member whose data differ. See docs/operating/degraded-members.md.
extension DataIntegrity {
    /// Resumes the quarantine whose mark was found in the store, at the start or after the store has been replaced.
    package func restoreQuarantine(_ stored: Quarantine, _ step: inout IntegrityStep) {
        assert(step.quarantine == nil, "a store was read while its member was in quarantine already")
        var quarantine = stored
        if quarantine.evidence == .effects, !configuration.quarantinesByChecksums {
            // Checksums do not justify a quarantine under this configuration, so it ends once a quorum has the same
            // rows.
            quarantine.evidence = .rows
            step.decide(.storeQuarantine(quarantine))
        }
        step.quarantine = quarantine
        step.decide(.log(.quarantineContinues(reason: quarantine.reason)))
    }

    /// Puts the member in quarantine because its data are proven to differ. It serves no clients, but continues to vote
    /// and to follow the leader. An existing quarantine keeps its reason unless the new evidence is stronger.
    /// - Parameter healthy: members with the right data that can give their database, if that is known.
    func enterQuarantine(
        _ reason: String, _ evidence: Quarantine.Evidence, healthy: [MemberID]?, _ step: inout IntegrityStep
    ) {
        assert(evidence != .damage, "damage has no mark")
        assert(evidence == .rows || configuration.quarantinesByChecksums, "checksums must not lead to quarantine")
        defer { assert(step.quarantine != nil, "the member still serves clients") }
        if let former = step.quarantine, former.evidence == .effects || former.evidence == evidence {
            if let healthy { step.quarantine?.healthy = healthy }
            return
        }
        let isNew = step.quarantine == nil
        let quarantine = Quarantine(reason: reason, evidence: evidence, healthy: healthy)
        step.quarantine = quarantine
        step.decide(.storeQuarantine(quarantine))
        guard isNew else { return }
        step.decide(.log(.quarantineBegins(reason: reason)))
        step.decide(.refuseClients)
    }

    /// Handles the finding that a quorum has the same rows as this member. This ends a quarantine whose evidence was
    /// the rows.
    /// - Parameter healthy: the members of that quorum that can provide their database.
    mutating func rowsConfirmed(healthy: [MemberID], _ step: inout IntegrityStep) {
        guard let quarantine = step.quarantine else { return }
        guard quarantine.evidence == .rows else {
            step.quarantine?.healthy = healthy
            return
        }
        step.quarantine = nil
        abandonResync(&step)
        step.decide(.removeQuarantineMark)
        step.decide(.log(.quarantineEnds))
    }

    /// Transfers leadership away from a member in quarantine, which would otherwise send its wrong data to members that
    /// need a snapshot.
    ///
    /// A leader accepts no writes during a transfer. So it skips voters in quarantine, which would hand leadership
    /// back, and tries the next voter after a failed transfer.
    /// - Parameter voters: the other voters that are reachable, the best first.
    package mutating func transferLeadership(among voters: [MemberID], _ step: inout IntegrityStep) {
        assert(!voters.contains(step.localID), "leadership would return to the member that gives it up")
        guard step.quarantine != nil, step.isLeader else { return triedSuccessors = [] }
        guard step.now >= nextTransfer else { return }
        let targets: [MemberID] = voters.filter { !checksums.quarantined.contains($0) }
        if targets.allSatisfy(triedSuccessors.contains) { triedSuccessors = [] }
        guard let target = targets.first(where: { !triedSuccessors.contains($0) }) else { return }
        triedSuccessors.append(target)
        nextTransfer = step.now + configuration.transferInterval
        step.decide(.transferLeadership(to: target))
    }
}
