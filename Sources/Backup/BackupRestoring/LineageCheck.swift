internal import Base
internal import MartletBackend
package import MartletBackupFormat
internal import MartletBolt
internal import MartletEtcdProto
internal import MartletOperations
internal import MartletPlatformLinux
internal import Platform

// An emptied or rolled-back cluster keeps its ID, and can overtake its old revision while no backup is watching. So the
// backup compares one snapshot of each new recording with the recording before, and saves the result in `origin`. See
// "The lineage check" in docs/formats/backup.md.
extension BackupPosition {
    /// Checks whether the snapshot at this position is of the same cluster as earlier recordings, and saves the result
    /// in `origin`. If the directory's previous recording is of the same cluster, its origin is inherited. The origin
    /// becomes `unrelated` if file names suggest that the snapshot continues a recording, but the keys contradict that.
    /// - Parameter contradicts: whether the snapshot contradicts a recording; see `BackupRestore.isContradicted`.
    /// - Throws: if a recording cannot be compared. `origin` then keeps what it has inherited up to that point.
    package mutating func checkLineage(
        after local: [Timeline], _ foreign: [Timeline], contradicts: (TimelineEnd, _ fork: Int64?) throws -> Bool
    ) throws {
        let own = try local.last { $0.start >= origin.history }.map(TimelineEnd.init)
        let first = origin
        let start = own?.line.start ?? origin.history
        let present = BackupOrigin(history: start, revision: revision, raftIndex: raftIndex)
        func ends(_ lines: [Timeline], before time: Int64) throws -> [TimelineEnd] {
            try lines.filter { $0.start < time && !$0.snapshots.isEmpty }.map(TimelineEnd.init)
        }
        let ours = try ends(local, before: first.history)
        let theirs = try ends(foreign, before: start).sorted { $0.time < $1.time }
        func isContradicted(_ end: TimelineEnd, upTo fork: Int64? = nil) throws -> Bool {
            if fork == nil, end.time < start {
                if try end.hasLostUsers(at: self) || own?.beginsWithOtherUsers(than: end) == true { return true }
            }
            return try own?.agrees(with: end) != true && contradicts(end, fork)
        }
        // `first` is the cluster's state when this directory first saw it. Recordings that other hosts have made since
        // are newer than that, so they are compared with the `present` state instead.
        func isFollowed(_ end: TimelineEnd) -> Bool {
            follows(end, at: (first.history..<start).contains(end.time) ? present : first)
        }
        // Checks whether the cluster has gone back since another host recorded it. Inheriting `origin` from an earlier
        // local recording would hide that.
        let wentBack = try theirs.contains { end in
            try end.position?.clusterID == clusterID && ours.last?.time ?? .max < end.time
                && end.time + TimelineEnd.skew < start && !isFollowed(end) && own?.agrees(with: end) != true
        }
        // An earlier recording that was checked in the same way vouches for all recordings that had ended when it
        // began. Only those that ended at `covered` or later still need a comparison.
        var covered = Int64.min
        var step = first
        while !wentBack, let previous = ours.last(where: { $0.origin.history < origin.history }),
            follows(previous, at: origin)
        {
            if try isContradicted(previous) { return origin = origin.unrelated }
            origin = previous.origin
            step = previous.origin
            if previous.position?.isLineageChecked == true { covered = max(covered, previous.line.start) }
        }
        // An unreadable recording of Martlet 0.3.0 shows no cluster ID, because that release wrote no heartbeat file
        // with the ID in its name. The call below throws for such a recording.
        for end in theirs where end.time >= covered && end.position == nil { _ = try contradicts(end, 0) }
        var hasFormer = origin != first
        for end in theirs.reversed() where end.time >= covered && isFollowed(end) {
            guard end.time >= step.history || follows(end, at: step) else { continue }
            if try isContradicted(end) { return origin = (end.time < origin.history ? origin : present).unrelated }
            if end.origin.history < step.history { step = end.origin }
            if end.position?.isLineageChecked == true { covered = max(covered, end.line.start) }
            hasFormer = true
        }
        // A restored cluster may come from any earlier recording, even from one that a later recording has
        // contradicted.
        let sources = !hasFormer && first.isRestored ? theirs + ours : []
        let contradictsAll = try sources.reversed().allSatisfy { try isContradicted($0, upTo: first.restoredRevision) }
        if contradictsAll, !sources.isEmpty { origin = first.unrelated }
    }

    /// Whether a cluster can have got from the end of `previous` to `start` by writes alone.
    private func follows(_ previous: TimelineEnd, at start: BackupOrigin) -> Bool {
        guard let end = previous.position else { return false }
        return end.clusterID == clusterID && previous.revision <= start.revision && end.raftIndex <= start.raftIndex
            && start.restoredRevision < end.revision
    }
}

extension BackupRestore {
    private typealias Digest = DatabaseFile.Digest
    /// One write to a key. `created` is 0 for a deletion.
    private typealias Write = (revision: Revision, created: Int64, version: Int64)

    /// Whether the database at `path` cannot descend from the recording `end`. To find out, the recording is restored
    /// next to `path`, up to its first damaged file. An encrypted recording is compared only by the checksum of its
    /// last write.
    /// - Parameter fork: for a restored cluster, the revision after which its writes may differ.
    /// - Throws: `BackupDamage` if no snapshot is intact, or a file is unavailable.
    package func isContradicted(_ end: TimelineEnd, by path: String, upTo fork: Int64?) throws -> Bool {
        let restored = path + ".earlier"
        defer { try? LinuxDisk().remove(restored) }
        let isEncrypted = end.line.allPaths.contains { $0.hasSuffix(BackupName.encrypted) }
        let earlier = Result { isEncrypted ? nil : try restoreSoundKeys(of: end, at: restored) }
        let reached = (try? earlier.get()) ?? 0
        var rows = [Revision: Digest]()
        var lastWrite = [UInt8]()
        // The keys that must have existed at the end of the earlier recording. Each has its last write in the database
        // at `path` (`ours`) and in the recording (`theirs`).
        var survivors: [Digest: (ours: Write, theirs: Write?)] = [:]
        let compacted = try forEachRow(in: path) { key, write, row in
            let isShared = write.revision.main <= min(reached, fork ?? .max)
            if isShared { rows[write.revision] = Digest(row.span.bytes) }
            guard fork == nil else { return }
            if isShared || (1..<reached + 1).contains(write.created) {
                survivors[key] = write.created > 0 ? (write, nil) : nil
            }
            guard write.revision.main == end.position?.revision else { return }
            Wire.appendBytesField(write.created > 0 ? 3 : 4, row, to: &lastWrite)
        }
        if let last = end.position, last.revision > compacted, !lastWrite.isEmpty, let known = last.checksums.last {
            guard CRC32C.checksum(lastWrite) == known else { return true }
        }
        guard try earlier.get() != nil else { return false }
        var differs = false
        try forEachRow(in: restored) { key, write, row in
            if let ours = rows[write.revision], ours != Digest(row.span.bytes) { differs = true }
            survivors[key]?.theirs = write
        }
        return differs
            || survivors.values.contains { ours, theirs in
                guard let theirs, theirs.created == ours.created else { return true }
                guard ours.revision.main > reached else { return ours.revision != theirs.revision }
                // Each revision raises a key's version by at most one.
                return !(1...ours.revision.main - reached).contains(ours.version &- theirs.version)
            }
    }

    /// Passes the writes in a database to `take`, oldest first.
    /// - Returns: the revision up to which a compaction may have removed writes.
    @discardableResult private func forEachRow(in path: String, take: (Digest, Write, [UInt8]) -> Void) throws -> Int64
    {
        let database = try DatabaseFile(path, lockTimeout: .zero).open()
        defer { try? database.close() }
        let version = try database.beginRead()
        defer { version.close() }
        guard var cursor = try version.bucket(BackendBucket.key.nameBytes)?.cursor() else { return 0 }
        while try cursor.isValid ? cursor.next() : cursor.first() {
            try interrupt()
            let name = cursor.key
            let row = cursor.value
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
