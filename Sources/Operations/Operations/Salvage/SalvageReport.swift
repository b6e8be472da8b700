/// The result of a `Salvage`: what the snapshot contains, and what was lost.
package struct SalvageReport: Sendable {
    /// The lost records of one bucket, which were in or below a damaged page.
    package struct Loss: Sendable {
        package var bucket: String
        package var page: UInt64
        /// For the bucket `key`: the first and the last revision that may be missing; nil for no bound.
        package var revisions: (first: Int64?, last: Int64?) = (nil, nil)
        /// The keys, users or roles whose names can still be read on the damaged page. More may be lost, and any name
        /// may be corrupted.
        package var names: [[UInt8]] = []
        /// Whether the rest of the file was searched for the lost rows. The search may also find rows that had been
        /// compacted.
        package var wasSearched: Bool = false
    }

    package var losses: [Loss] = []
    /// Whether the file's last commit could not be read, and no WAL had its changes.
    package var lacksLastCommit: Bool = false
    /// Whether the file's pages seem intact but do not belong to one commit, so that any record may be missing or
    /// outdated.
    package var hasMixedPages: Bool = false
    /// The number of WAL entries that were applied to the salvaged rows.
    package var replayedEntries: Int = 0
    /// The keys of replayed transactions that may have taken another branch than they originally did, because rows are
    /// lost.
    package var doubtfulKeys: [[UInt8]] = []
    /// The reason why changes after the file's last commit may be missing, or nil if the WAL had them all.
    package var logProblem: String?
    /// The number of leases that keys are attached to and whose records were lost. They were granted again with a TTL
    /// of ``Salvage/leaseSeconds``.
    package var renewedLeases: Int = 0
    /// Whether the salvage enabled authentication, because the record of whether it was enabled is lost.
    package var enabledAuthentication: Bool = false
    /// The file with root's new password, if root's record was lost.
    package var passwordFile: String?
    package var keys: Int = 0
    /// The salvaged snapshot's revision, which includes a revision bump.
    package var revision: Int64 = 0
}
