/// What a member tells its peers about the cluster's identity.
public struct IdentityStatus: Sendable, Equatable {
    /// How far a member's log has come.
    package enum Stage: Sendable, Equatable {
        /// The member has been added to a cluster and has no data yet, or it is still applying its initial entries.
        case blank
        /// The member has been bootstrapped or restored with this revision, and has no entry of an elected leader.
        case initial(revision: Int64)
        /// The member's log has an entry of an elected leader.
        case history
    }

    /// The member's record, as far as it is durable.
    package var record: IdentityRecord
    package var stage: Stage

    package init(_ record: IdentityRecord, stage: Stage) {
        self.record = record
        self.stage = stage
    }

    /// Returns whether the peer's log is known to begin with other data than those of a member that has been
    /// bootstrapped or restored with `revision`. That member would apply the peer's entries to the wrong store.
    func hasOtherOrigin(than revision: Int64) -> Bool {
        if let identity = record.identity { return !identity.began(at: revision) }
        if case .initial(let theirs) = stage { return theirs != revision }
        return false
    }
}
