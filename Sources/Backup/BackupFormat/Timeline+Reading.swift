// This extension has the queries that must open backup files. The other queries of `Timeline` need only the file names.
extension Timeline {
    /// Returns how far this sequence of backup files reaches. The answer comes from the last file's header, or else
    /// from the backup's heartbeat file, or else from the second to last file. Returns nil if none of these is
    /// readable.
    package func lastPosition() throws -> BackupPosition? {
        try (chain.last ?? snapshots.last).flatMap(header)?.position ?? heartbeats.last?.position
            ?? chain.dropLast().last.flatMap(header)?.position
    }

    /// Returns the header of the backup file `name`, or nil if the file is missing or damaged.
    package func header(_ name: BackupName) throws -> BackupHeader? {
        do { return try open(name).header } catch is BackupDamage { return nil }
    }

    /// Returns the snapshot's users and leases that the file `mark` holds, or nil if the file is missing, damaged or
    /// empty.
    package func state(in mark: BackupName) throws -> MarkedState? {
        do { return mark.kind == .mark ? try MarkedState(reading: open(mark)) : nil } catch is BackupDamage {
            return nil
        }
    }

    /// Opens a file, and checks that its header matches its name and its directory.
    package func open(_ name: BackupName) throws -> BackupFile {
        if location.skipsEncrypted, storedPath(of: name).hasSuffix(BackupName.encrypted) {
            throw BackupDamage(path: path(of: name), reason: "it is encrypted", isDenied: true)
        }
        let file: BackupFile = try BackupFile(
            location.store.open(storedPath(of: name)), path: path(of: name), identities: location.identities)
        guard file.header.history == start else { throw file.damage("it belongs to another history") }
        guard file.header.name == name else { throw file.damage("it was written under another name") }
        return file
    }

    /// Passes the files with the writes after `revision` to `take`, until `take` returns false or the files end.
    /// - Throws: `BackupDamage`, also if a file is missing.
    package mutating func forEachFile(after revision: Int64, take: (BackupFile) throws -> Bool) throws {
        let end: Int64 = lastRevision
        var reached = revision
        var rest = changes(after: revision)[...]
        var previous: BackupPosition?
        while reached < end {
            guard let name = rest.popFirst() else { throw gap(after: reached) }
            let file: BackupFile
            do { file = try open(name) } catch let damage as BackupDamage where damage.isMissing {
                self = try listedAgain()
                rest = changes(after: reached)[...]
                guard let other = rest.first, other != name else { throw damage }
                continue
            }
            // Backup formats 1 and 2 have no running checksum, so only the checksums of single revisions can show that
            // two files do not belong together.
            guard previous?.agrees(with: file.header.position) != false else {
                throw file.damage("it does not continue the file before it")
            }
            guard try take(file) else { return }
            reached = name.revision
            previous = file.header.position
        }
    }

    /// Lists the store again, and returns this timeline with its current files, since a running backup may have merged
    /// small files into larger ones.
    private func listedAgain() throws -> Timeline {
        let last = chain.last { $0.kind == .changes }
        return try location.timelines().last { line in
            guard line.start == start, let last else { return false }
            return try line.position(at: last.revision)?.chain == last.link?.after ?? 0
        } ?? self
    }

    /// Returns the backup's time and checksums just after `revision`. Returns nil if no file has that revision, or if
    /// the file is unreadable.
    package func position(at revision: Int64) throws -> BackupPosition? {
        guard let index = chain.index(reaching: revision), chain[index].firstRevision <= revision else { return nil }
        do {
            let file: BackupFile = try open(chain[index])
            var position: BackupPosition = file.header.position
            if position.revision == revision { return position }
            position.chain = file.header.chainBefore ?? 0
            position.checksums = []
            if index > 0, chain[index - 1].revision + 1 == chain[index].firstRevision {
                position.checksums = try open(chain[index - 1]).header.position.checksums
            }
            try StoredChanges.read(file) { section in
                for stored in section.revisions where stored.revision <= revision {
                    position.advance(to: stored.revision, checksum: stored.checksum, at: stored.time)
                }
            }
            return position
        } catch is BackupDamage {
            return heartbeats.last { $0.position.revision == revision && has($0) }?.position
        }
    }

    /// Returns the checksums of the last revisions up to `revision`, or an empty array if they are unknown. If the file
    /// with that revision is damaged, the checksums come from a later file's header, which repeats them.
    package func checksums(upTo revision: Int64) throws -> [UInt32] {
        if let position = try position(at: revision) { return position.checksums }
        let rest = chain.drop { $0.revision < revision }.prefix { $0.revision - revision < ChangeBatch.overlap }
        for file in rest where file.kind != .snapshot {
            if let later = try header(file)?.position { return later.checksums.dropLast(Int(file.revision - revision)) }
        }
        return []
    }
}
