internal import Base
internal import MartletBackupFormat

/// A restore that could give wrong keys or users, and the restores that the operator can run instead.
package struct RestoreRefusal: Error, CustomStringConvertible {
    package internal(set) var reason: String
    /// Flags with `--revision` replace `--history`, `--revision` and `--time`; those with `--bump-revision`, that one.
    package internal(set) var candidates: [(summary: String, flags: String)] = []
    /// Whether the next heartbeat of a backup that seems to run may end the doubt.
    var awaitsHeartbeat: Bool = false

    init(_ reason: String, offering ends: [LineEnd], adding flag: String = "") {
        self.reason = reason
        for end in ends {
            guard let first = end.line.snapshots.first else { continue }
            let cluster = end.position.map { String($0.clusterID, radix: 16) } ?? "unknown"
            let times = [first.time, end.line.endTime].map { RFC3339.text(milliseconds: $0) }.joined(separator: " to ")
            let summary = "cluster \(cluster), revisions \(first.revision) to \(end.line.lastRevision), \(times)"
            let flags = "--history \(end.line.name) --revision \(max(first.revision, end.revision))"
            candidates.append((summary, flags + flag))
        }
    }

    package var description: String { reason + candidates.map { "\n  \($0.summary): \($0.flags)" }.joined() }
}
