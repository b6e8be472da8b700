package import Base

extension Snapshotter {
    /// Removes the oldest snapshot files until `count` are left. A `count` of 0 keeps all. Databases received from
    /// leaders are never removed here, because one of them may be about to be installed; `releaseSnapDBs(below:)`
    /// removes those.
    /// - Returns: the paths of the removed files.
    package func purge(keeping count: Int) throws(SnapshotError) -> [String] {
        precondition(count >= 0, "\(count) snapshots to keep")
        guard count > 0 else { return [] }
        return try remove(try names().filter { $0.hasSuffix(".snap") }.dropLast(count))
    }

    /// Removes the databases received from leaders with snapshots before `index`.
    /// - Returns: the paths of the removed files.
    package func releaseSnapDBs(below index: LogIndex) throws(SnapshotError) -> [String] {
        let useless = try names().filter { name in
            guard name.hasSuffix(".snap.db"), name.utf8.count == Snapshotter.databaseNameLength else { return false }
            return UInt64(name.prefix(16), radix: 16).map { $0 < index.rawValue } ?? false
        }
        return try remove(useless)
    }
}
