package import Base
internal import Platform

/// Why a member serves no clients: its data differ from those of a quorum, or its database file is damaged. A
/// difference is recorded in the member's own database, so the record disappears when that database is replaced.
package struct Quarantine: Sendable, Equatable {
    /// The evidence that made the member stop serving clients. It determines when the member may serve again.
    package enum Evidence: String, Sendable {
        /// The rows of bucket `key` differ. The quarantine ends as soon as a quorum has the same rows.
        case rows
        /// The checksums of applied entries differ. The cause may lie outside bucket `key`, so the member serves again
        /// only after its data have been replaced.
        case effects = "checksums"
        /// A page of the database file is damaged. The member refuses clients only while a healthy peer can serve
        /// instead. This state is not recorded in the database.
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

    /// Decodes the stored form `evidence:reason`. Unknown evidence counts as `rows`. That includes `effects`, which
    /// version 1 of the checksums wrote: that version covered data that may differ between healthy members.
    package init(mark: [UInt8]) {
        let parts = mark.split(separator: UInt8(ascii: ":"), maxSplits: 1, omittingEmptySubsequences: false)
            .map { String(decoding: $0, as: UTF8.self) }
        self.init(reason: parts.last ?? "", evidence: Evidence(rawValue: parts[0]) ?? .rows)
    }

    /// The form of this value that is stored in the backend: the evidence, a colon and the reason.
    package var mark: [UInt8] { Array("\(evidence.rawValue):\(reason)".utf8) }
}

// Starts and ends the quarantine of a member whose data differ. See docs/operating/degraded-members.md.
extension DataIntegrity {
    /// Keeps the member from serving clients because its store records a quarantine. Call this at the start, and after
    /// the store has been replaced.
    package func restoreQuarantine(_ stored: Quarantine, _ step: inout IntegrityStep) {
        assert(step.quarantine == nil, "a store was read while its member was in quarantine already")
        var quarantine = stored
        if quarantine.evidence == .effects, !configuration.quarantinesByChecksums {
            // The configuration does not let differing checksums alone keep a member from serving. So let it serve
            // again once a quorum has the same rows.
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

    /// Handles the finding that a quorum has the same rows as this member. The member serves clients again if differing
    /// rows were the reason why it stopped.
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

    /// Transfers leadership away from this member if it is quarantined, that is, its data are wrong or damaged. As the
    /// leader it would send those data to members that need a snapshot.
    ///
    /// A leader accepts no writes during a transfer, so useless transfers are avoided. Quarantined voters are skipped,
    /// because they would hand leadership back. After a failed transfer the next voter is tried.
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
