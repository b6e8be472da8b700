internal import Base
internal import MartletBackend
internal import MartletBolt
internal import MartletEtcdProto
package import MartletMembership
internal import MartletPlatformLinux
internal import Platform
internal import RaftCore

extension DatabaseFile {
    private static let oldestSchema: SemanticVersion = SemanticVersion(major: 3, minor: 5)

    /// Replaces the file by a compact copy with the same owner and permissions. No data is lost if this fails.
    package func defragment(progress: Progress = { _, _ in }) throws {
        let stepBytes: Int = 16 << 20
        let size: Int64 = try disk.open(path, .read).size()
        let source: BackendFile = try openBackend(writing: true)
        defer { try? source.close() }
        let copy: DefragmentedCopy = try DefragmentedCopy(of: source, on: disk)
        do {
            // The copy gets the original's owner, because root may be running this command for the server's user.
            try disk.copyAccess(from: path, to: copy.path)
            var done: Int64 = 0
            while try !copy.step(bytes: stepBytes) {
                done += Int64(stepBytes)
                progress(done, size)
            }
            try copy.replaceSource().close()
        } catch {
            if !(error is ReplaceableFile.Failure) { copy.discard() }
            throw error
        }
        // The defragmentation has verified every page, so the marker that flags this member's database as damaged can
        // be removed.
        guard path.hasSuffix("/member/snap/db") else { return }
        try? disk.remove(path.dropLast("member/snap/db".count) + DirectoryMarker.damage)
    }

    /// Sets the database's storage version. Nothing else in the file differs between 3.5 and 3.7.
    /// - Parameter force: whether to proceed even if the version is unknown, or the WAL has entries that the target
    ///   version cannot read.
    /// - Returns: notes for the operator.
    package func migrate(to target: SemanticVersion, walDirectory: String, force: Bool) throws -> [String] {
        let database: Database = try open(writing: true)
        defer { try? database.close() }
        let version: ReadTransaction = try database.beginRead()
        let term: [UInt8] = try version.bucket(BackendBucket.meta.nameBytes)?.get(MetaKey.term) ?? []
        let stored: SemanticVersion? = try Self.storageVersion(in: version)
        let cluster: SemanticVersion? = try Self.semanticVersion(Array("clusterVersion".utf8), in: .cluster, version)
        version.close()
        guard let current = stored?.majorMinor ?? (term.contains { $0 != 0 } ? Self.oldestSchema : nil) else {
            throw OperationError("missing term information: start the directory with a server of 3.5 or later first")
        }
        if current == target { return ["storage version up-to-date: \(target)"] }
        var notes: [String] = []
        if let obstacle = try Self.obstacle(from: current, to: target, walDirectory: walDirectory) {
            guard force else { throw OperationError(obstacle) }
            let what: String = target == Self.oldestSchema ? "cleared" : "set"
            notes.append("\(obstacle); forcefully \(what) storage version")
        }
        let transaction: WriteTransaction = try database.beginWrite()
        defer { transaction.rollback() }
        if target == Self.oldestSchema {
            try transaction.delete(MetaKey.storageVersion, in: BackendBucket.meta.nameBytes)
        } else {
            try transaction.put(MetaKey.storageVersion, Array("\(target)".utf8), in: BackendBucket.meta.nameBytes)
        }
        try transaction.commit()
        notes.append("updated storage version: \(target)")
        if let cluster, cluster.majorMinor > target {
            notes.append("the cluster version is still \(cluster): an older server needs `downgrade enable` first")
        }
        return notes
    }

    private static func obstacle(
        from current: SemanticVersion, to target: SemanticVersion, walDirectory: String
    ) throws -> String? {
        if max(current, target) > ServerVersion.etcd.majorMinor {
            return "cannot create migration plan: version \"\(max(current, target))\" is not supported"
        }
        // etcd 3.5 can read every kind of WAL entry except `downgradeVersionTest`, which names the version that it
        // needs.
        var needed: SemanticVersion = oldestSchema
        let log: StoredLog = try StoredLog(walDirectory, after: nil)
        if let loss = log.loss { throw OperationError("\(loss)") }
        for entry in log.entries where entry.type == .normal {
            guard case .request(.downgradeVersionTest, let range)? = try? InternalRequest(entry.data).body else {
                continue
            }
            let named: SemanticVersion = try SemanticVersion(parsing: WireMessage(entry.data, in: range).text(1))
            needed = max(needed, named, SemanticVersion(major: 3, minor: 6))
        }
        guard target < current, target < needed else { return nil }
        return "cannot downgrade storage, WAL contains newer entries: they need \(needed)"
    }

    static func storageVersion(in version: ReadTransaction) throws -> SemanticVersion? {
        try semanticVersion(MetaKey.storageVersion, in: .meta, version)
    }

    static func semanticVersion(
        _ key: [UInt8], in bucket: BackendBucket, _ version: ReadTransaction
    ) throws -> SemanticVersion? {
        try version.bucket(bucket.nameBytes)?.get(key).flatMap {
            try? SemanticVersion(parsing: String(decoding: $0, as: UTF8.self))
        }
    }
}
