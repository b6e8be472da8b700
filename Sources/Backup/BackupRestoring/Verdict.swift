internal import Base
internal import MartletBackend
package import MartletBackupFormat
internal import MartletBolt
internal import MartletEtcdProto
internal import MartletOperations
internal import MartletPlatformLinux
internal import Platform

// An emptied or reverted cluster keeps its ID, and can overtake its old revision unseen. So the writer compares one
// snapshot of each history with the history before, and records the verdict in the origin. See docs/formats/backup.md.
extension BackupPosition {
    /// The origin to record with the snapshot at this position: inherited from the directory's previous history if
    /// that is of the same cluster, unrelated if the keys contradict what the names suggest, and otherwise unchanged.
    /// - Parameter contradicts: whether the snapshot contradicts a timeline; see `BackupRestore.isContradicted`.
    package func verdict(
        after local: [BackupLine], _ foreign: [BackupLine], contradicts: (LineEnd, _ fork: Int64?) throws -> Bool
    ) throws -> BackupOrigin {
        let own = try local.last { $0.start >= origin.history }.map(LineEnd.init)
        func isContradicted(_ end: LineEnd, upTo fork: Int64? = nil) throws -> Bool {
            try own?.agrees(with: end) != true && contradicts(end, fork)
        }
        let earlier = try [local, foreign].map { lines in
            try lines.filter { $0.start < origin.history && !$0.snapshots.isEmpty }.map(LineEnd.init)
        }
        let (ours, theirs) = (earlier[0], earlier[1])
        let former = theirs.last { follows($0, at: origin) && $0.time > ours.last?.time ?? 0 }
        if let former, try isContradicted(former) { return origin.unrelated }
        var result = origin
        // One step is enough, unless 0.4.0 has left several histories without a verdict.
        while let previous = ours.last(where: { $0.origin.history < result.history }), follows(previous, at: result) {
            if try isContradicted(previous) { return result.unrelated }
            result = previous.origin
        }
        // A cluster may be restored from any earlier history, also after a later one has contradicted that.
        let sources = result == origin && former == nil && origin.isRestored ? theirs + ours : []
        let isStranger = try sources.reversed().allSatisfy { try isContradicted($0, upTo: origin.restoredRevision) }
        return isStranger && !sources.isEmpty ? origin.unrelated : result
    }

    /// Whether a cluster can have come from a timeline's end to `start` and this position by writes alone.
    private func follows(_ previous: LineEnd, at start: BackupOrigin) -> Bool {
        guard let end = previous.position else { return false }
        return end.clusterID == clusterID && previous.revision <= start.revision && end.raftIndex <= start.raftIndex
            && start.restoredRevision < end.revision && end.users <= users && !end.contradictsUserNames(of: self)
    }
}

extension BackupRestore {
    private typealias Digest = DatabaseFile.Digest
    /// A put, or a deletion with a create revision of 0.
    private typealias Write = (revision: Revision, created: Int64, version: Int64)

    /// Whether the database at `path` cannot descend from a timeline. It restores that next to `path`; one that is
    /// encrypted or damaged is compared only by the checksum of its last write.
    /// - Parameter fork: for a restored cluster, the revision after which its writes may differ.
    package func isContradicted(_ end: LineEnd, by path: String, upTo fork: Int64?) throws -> Bool {
        var (rows, lastWrite) = ([Revision: Digest](), [UInt8]())
        // The keys that must have existed at the timeline's end, with their last writes in the database and there.
        var survivors: [Digest: (ours: Write, theirs: Write?)] = [:]
        let compacted = try forEachRow(in: path) { key, write, row in
            let isShared = write.revision.main <= min(end.revision, fork ?? .max)
            if isShared { rows[write.revision] = Digest(row.span.bytes) }
            guard fork == nil else { return }
            if isShared || (1...end.revision).contains(write.created) {
                survivors[key] = write.created > 0 ? (write, nil) : nil
            }
            guard write.revision.main == end.position?.revision else { return }
            Wire.appendBytesField(write.created > 0 ? 3 : 4, row, to: &lastWrite)
        }
        if let last = end.position, last.revision > compacted, !lastWrite.isEmpty, let known = last.checksums.last {
            guard CRC32C.checksum(lastWrite) == known else { return true }
        }
        var (source, differs) = (self, false)
        source.acceptsOlderUsers = true
        let restored = path + ".earlier"
        defer { try? LinuxDisk().remove(restored) }
        do { _ = try source.fill(restored, RestoreChoice(end), { _ in }, { _, _ in }) } catch is RestoreRefusal {
            return false
        }
        try forEachRow(in: restored) { key, write, row in
            if let ours = rows[write.revision], ours != Digest(row.span.bytes) { differs = true }
            survivors[key]?.theirs = write
        }
        return differs
            || survivors.values.contains { ours, theirs in
                guard let theirs, theirs.created == ours.created else { return true }
                guard ours.revision.main > end.revision else { return ours.revision != theirs.revision }
                // Each revision raises a key's version by at most one.
                return !(1...ours.revision.main - end.revision).contains(ours.version &- theirs.version)
            }
    }

    /// Passes the writes in a database to `take`, oldest first.
    /// - Returns: the revision up to which a compaction may have removed some.
    @discardableResult private func forEachRow(in path: String, take: (Digest, Write, [UInt8]) -> Void) throws -> Int64
    {
        let database = try DatabaseFile(path, patience: .zero).open()
        defer { try? database.close() }
        let version = try database.beginRead()
        defer { version.close() }
        guard var cursor = try version.bucket(BackendBucket.key.nameBytes)?.cursor() else { return 0 }
        while try cursor.isValid ? cursor.next() : cursor.first() {
            try interrupt()
            let (name, row) = (cursor.key, cursor.value)
            // A revision bump leaves an empty row.
            guard !row.isEmpty, let place = RowKey(name.span.bytes) else { continue }
            let stored = try StoredKeyValue(decoding: row.span)
            let key = Digest(row.span.bytes.extracting(stored.key))
            take(key, (place.revision, stored.createRevision, stored.version), row)
        }
        let mark = try version.bucket(BackendBucket.meta.nameBytes)?.get(MetaKey.scheduledCompactRevision) ?? []
        return RowKey(mark.span.bytes)?.revision.main ?? 0
    }
}
