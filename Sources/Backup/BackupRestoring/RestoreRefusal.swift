internal import Base
internal import MartletBackupFormat

/// The error for a restore that could give wrong keys or users. It lists the restores that the operator can run
/// instead.
package struct RestoreRefusal: Error, CustomStringConvertible {
    /// A restore that the operator can run instead of the refused one.
    package struct Candidate: Sendable {
        package var summary: String
        /// The command-line flags of this restore. If they include `--revision`, they replace the operator's
        /// `--history`, `--revision` and `--time`. If they include `--bump-revision`, they replace that flag.
        package var flags: String
        /// The revision that this candidate restores.
        var revision: Int64
    }

    package internal(set) var reason: String
    package internal(set) var candidates: [Candidate] = []
    /// Whether a backup seems to be running, so that the refusal may go away once that backup renews its heartbeat
    /// file.
    var awaitsHeartbeat: Bool = false

    init(_ reason: String, offering ends: [TimelineEnd], adding flag: String = "") {
        self.reason = reason
        for end in ends {
            guard let first = end.line.snapshots.first else { continue }
            let cluster = end.position.map { String($0.clusterID, radix: 16) } ?? "unknown"
            let times = [first.time, end.line.endTime].map { RFC3339.text(milliseconds: $0) }.joined(separator: " to ")
            let summary = "cluster \(cluster), revisions \(first.revision) to \(end.line.lastRevision), \(times)"
            let revision = max(first.revision, end.revision)
            let flags = "--history \(end.line.name) --revision \(revision)"
            candidates.append(Candidate(summary: summary, flags: flags + flag, revision: revision))
        }
    }

    package var description: String { reason + candidates.map { "\n  \($0.summary): \($0.flags)" }.joined() }
}
