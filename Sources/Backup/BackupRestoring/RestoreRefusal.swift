internal import Base
internal import MartletBackupFormat

/// A restore that could give wrong keys or users, and the restores that the operator can run instead.
package struct RestoreRefusal: Error, CustomStringConvertible {
    package struct Candidate: Sendable {
        package var summary: String
        /// With `--revision` they replace `--history`, `--revision` and `--time`; with `--bump-revision`, that one.
        package var flags: String
        /// The revision that it restores.
        var revision: Int64
    }

    package internal(set) var reason: String
    package internal(set) var candidates: [Candidate] = []
    /// Whether the next heartbeat of a backup that seems to run may end the doubt.
    var awaitsHeartbeat: Bool = false

    init(_ reason: String, offering ends: [LineEnd], adding flag: String = "") {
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
