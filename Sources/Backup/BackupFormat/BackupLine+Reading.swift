// What needs the files of a line, and not only their names.
extension BackupLine {
    /// From the header of the last file. Nil if that cannot be read.
    package var lastPosition: BackupPosition? { try? (chain.last ?? snapshots.last).map(open)?.header.position }

    /// Opens a file, and checks that it is what its name and its place say.
    package func open(_ name: BackupName) throws -> BackupFile {
        let file: BackupFile = try BackupFile(
            location.store.open(storedPath(of: name)), path: path(of: name), identities: location.identities)
        guard file.header.history == start else { throw file.damage("it belongs to another history") }
        guard file.header.name == name else { throw file.damage("it was written under another name") }
        return file
    }

    /// Passes the files of changes behind `revision` to `take`, until that returns false or the line ends.
    /// - Throws: `BackupDamage`, also at a gap.
    package mutating func forEachFile(after revision: Int64, take: (BackupFile) throws -> Bool) throws {
        let end: Int64 = lastRevision
        var (reached, rest): (Int64, ArraySlice<BackupName>) = (revision, changes(after: revision)[...])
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
            // All that files without links can show.
            guard previous?.agrees(with: file.header.position) != false else {
                throw file.damage("it does not continue the file before it")
            }
            guard try take(file) else { return }
            (reached, previous) = (name.revision, file.header.position)
        }
    }

    /// As it is now: a running backup merges files.
    package func listedAgain() throws -> BackupLine {
        try location.lines().last { try isLinked ? $0.passes(self) : $0.start == start && !$0.isLinked } ?? self
    }

    /// Whether it goes through the end of another line.
    package func passes(_ other: BackupLine) throws -> Bool {
        guard start == other.start, let last = other.chain.last, let end = last.link?.after else { return false }
        if chain.last(where: { $0.link?.after == end }) != nil { return true }
        guard last.kind == .changes, chain.file(holding: last.revision)?.revision ?? 0 > last.revision else {
            return false
        }
        return try position(at: last.revision)?.chain == end
    }

    /// Where it stood when a revision had arrived. Nil if it lacks that, or the file cannot be read.
    package func position(at revision: Int64) throws -> BackupPosition? {
        guard let index = chain.index(reaching: revision), chain[index].firstRevision <= revision else { return nil }
        do {
            let file: BackupFile = try open(chain[index])
            var position: BackupPosition = file.header.position
            if position.revision == revision { return position }
            (position.chain, position.checksums) = (file.header.chainBefore ?? 0, [])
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
            return nil
        }
    }
}
