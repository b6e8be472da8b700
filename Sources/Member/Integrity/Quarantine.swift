package import Base
internal import Platform

/// Why a member serves no clients: its data differ from those of a quorum, or its file is damaged. The mark of a
/// difference is stored in the differing database, so it disappears when that database is replaced.
package struct Quarantine: Sendable, Equatable {
    /// What has proven the difference.
    package enum Evidence: String, Sendable {
        /// The rows of bucket `key`: the quarantine ends as soon as a quorum has the same rows.
        case rows
        /// The apply checksums: the cause may be outside of those rows, and ends only when the data are replaced.
        case effects = "checksums"
        /// A damaged page: the quarantine lasts while a healthy peer can serve instead. It has no mark in the database.
        case damage
    }

    package var reason: String
    package var evidence: Evidence
    /// Members with correct data that can provide their database; nil when it is not known.
    package var healthy: [MemberID]?

    package init(reason: String, evidence: Evidence, healthy: [MemberID]? = nil) {
        self.reason = reason
        self.evidence = evidence
        self.healthy = healthy
    }

    /// Decodes a mark. Unknown evidence counts as `rows`. So does `effects`, the mark of version 1 of the checksums,
    /// which covered data that may differ.
    package init(mark: [UInt8]) {
        let parts = mark.split(separator: UInt8(ascii: ":"), maxSplits: 1, omittingEmptySubsequences: false)
            .map { String(decoding: $0, as: UTF8.self) }
        self.init(reason: parts.last ?? "", evidence: Evidence(rawValue: parts[0]) ?? .rows)
    }

    /// The form in the backend: the evidence, a colon and the reason.
    package var mark: [UInt8] { Array("\(evidence.rawValue):\(reason)".utf8) }
}

// Quarantine of a member whose data differ: docs/operating/degraded-members.md.
extension DataIntegrity {
    /// The member's store has a mark, at the start or after the store has been replaced.
    package func restoreQuarantine(_ stored: Quarantine, _ step: inout IntegrityStep) {
        assert(step.quarantine == nil, "a store was read while its member was in quarantine already")
        var quarantine = stored
        if quarantine.evidence == .effects, !configuration.quarantinesByChecksums {
            // With this setting it ends as soon as a quorum has the same rows.
            quarantine.evidence = .rows
            step.decide(.storeQuarantine(quarantine))
        }
        step.quarantine = quarantine
        step.decide(.log(.quarantineContinues(reason: quarantine.reason)))
    }

    /// The member's data have been proven to differ: it serves no clients, and continues to vote and to follow. The
    /// first reason is kept, and the stronger evidence.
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

    /// A quorum has the same rows as this member.
    /// - Parameter healthy: those of them that can give their database.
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

    /// A member in quarantine must not lead: it would send its data to members that need a snapshot.
    ///
    /// A leader takes no change while it hands over. So it skips those that would hand back, and after a failure tries
    /// the next one.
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
