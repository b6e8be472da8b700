/// What a salvage has written, and what it could not.
package struct SalvageReport: Sendable {
    /// Records of one bucket that lay in or below a damaged page.
    package struct Loss: Sendable {
        package var bucket: String
        package var page: UInt64
        /// For the bucket `key`: the first and the last revision that may be missing; nil for no bound.
        package var revisions: (first: Int64?, last: Int64?) = (nil, nil)
        /// The keys, users or roles that the damaged page still names. There may be more, and any may be misspelt.
        package var names: [[UInt8]] = []
        /// Whether the rest of the file was searched for these rows, which may find some that had been compacted.
        package var wasSearched: Bool = false
    }

    package var losses: [Loss] = []
    /// Whether the file's last commit could not be read, and no log had its changes.
    package var lacksLastCommit: Bool = false
    /// Entries of the log that were applied to the rows.
    package var replayedEntries: Int = 0
    /// The keys of replayed transactions that may have taken another branch than they did, for lack of the lost rows.
    package var doubtfulKeys: [[UInt8]] = []
    /// Why changes behind the file's last commit may be missing; nil if the log had them all.
    package var logProblem: String?
    /// Leases that keys are attached to and whose records were lost. They have got ``Salvage/leaseSeconds``.
    package var renewedLeases: Int = 0
    /// Whether authentication was turned on, because it is unknown whether it was.
    package var enabledAuthentication: Bool = false
    /// The file with root's new password, if root's record was lost.
    package var passwordFile: String?
    package var keys: Int = 0
    /// The snapshot's revision, which includes the bump.
    package var revision: Int64 = 0
}
