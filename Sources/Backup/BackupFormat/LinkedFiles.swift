/// Sorts the files of one backup recording into gapless sequences (timelines), without opening a file. Each file's name
/// has a running checksum before and after that file, which shows its predecessor.
struct LinkedFiles {
    /// The files of one gapless sequence (a timeline).
    struct Parts {
        var chain: [BackupName] = []
        /// The snapshots, and the small files of writes whose revisions are also in a larger, merged file.
        var others: [BackupName] = []
    }

    /// The files, by the running checksum that their names end with. If several end with one checksum, this has the
    /// preferred one.
    private var leading: [UInt64: BackupName] = [:]
    /// The files that end with the same running checksum as a preferred file in `leading`, by that checksum.
    private var alternatives: [UInt64: [BackupName]] = [:]
    /// The files that no other file continues, the highest revision first.
    private var ends: [BackupName] = []

    init(_ files: [BackupName]) {
        var continued: Set<UInt64> = Set(minimumCapacity: files.count)
        leading.reserveCapacity(files.count)
        for file in files {
            guard let link = file.link else { continue }
            continued.insert(link.before)
            guard let other = leading.updateValue(file, forKey: link.after) else { continue }
            // Two files end with the same checksum. A snapshot loses to the small file that marks its position, and the
            // last input of a merge loses to the merged file.
            let keepsOther: Bool = Self.rank(other) <= Self.rank(file)
            if keepsOther { leading[link.after] = other }
            alternatives[link.after, default: []].append(keepsOther ? file : other)
        }
        ends = leading.lazy.filter { !continued.contains($0.key) }.map(\.value).sorted {
            ($0.revision, $0.time, $0.link?.after ?? 0) > ($1.revision, $1.time, $1.link?.after ?? 0)
        }
    }

    private static func rank(_ file: BackupName) -> (Int, Int64, Int64, UInt64) {
        (file.kind == .snapshot ? 1 : 0, file.firstRevision, file.time, file.link?.before ?? 0)
    }

    /// Returns the files of each gapless sequence (timeline).
    ///
    /// A run of small files may end within the revisions of a merged file. Usually they are the merge's inputs, which
    /// `rclone copy` keeps, but they may be a fork. Only the merged file's content tells which.
    /// - Parameter isPart: gets the last file of such a run, and the merged file. If it returns false, the run becomes
    ///   a timeline of its own.
    func timelines(presuming isPart: (BackupName, BackupName) throws -> Bool) rethrows -> [Parts] {
        var lines: [Parts] = []
        var taken: Set<UInt64> = []
        for (number, end) in ends.enumerated() {
            if let (index, whole, files) = partialCopy(ending: end, of: lines, taken), try isPart(end, whole) {
                lines[index].others += files
                continue
            }
            let (parts, passed): (Parts, Set<UInt64>) = timeline(ending: end)
            lines.append(parts)
            if number + 1 < ends.count { taken.formUnion(passed) }
        }
        return lines
    }

    /// Walks back from `end` to each file's predecessor. Returns the resulting sequence of files, and the running
    /// checksum after each file.
    private func timeline(ending end: BackupName) -> (Parts, Set<UInt64>) {
        var parts = Parts()
        var passed: Set<UInt64> = []
        var next: BackupName? = end
        var waiting: [BackupName] = []
        while let file = next, let link = file.link, passed.insert(link.after).inserted {
            parts.chain.append(file)
            if file.kind == .snapshot { parts.others.append(file) }
            if let more = alternatives[link.after] { waiting += more }
            next = leading[link.before]
        }
        parts.chain.reverse()
        // Collects the small files from which each merged file was made, walking back from the last of them.
        var inside: Set<UInt64> = []
        while let file = waiting.popLast(), let link = file.link {
            if file.kind == .snapshot, passed.contains(link.after) { parts.others.append(file) }
            guard file.kind == .changes else { continue }
            parts.others.append(file)
            guard !passed.contains(link.before), inside.insert(link.before).inserted, let before = leading[link.before]
            else { continue }
            waiting += [before] + alternatives[link.before, default: []]
        }
        parts.others.sort { ($0.revision, $0.firstRevision) < ($1.revision, $1.firstRevision) }
        return (parts, passed)
    }

    /// Checks whether the unassigned small files up to `end` lie within the revisions and times of a merged file. If
    /// so, returns the index in `lines` that has the merged file, the merged file itself, and the small files.
    private func partialCopy(ending end: BackupName, of lines: [Parts], _ taken: Set<UInt64>) -> (
        Int, BackupName, [BackupName]
    )? {
        guard end.kind == .changes else { return nil }
        for (index, line) in lines.enumerated() {
            guard let whole = line.chain.file(holding: end.revision), whole.revision > end.revision,
                whole.time >= end.time, whole.firstRevision <= end.firstRevision
            else { continue }
            var files: [BackupName] = [end]
            var first = end
            while let link = first.link, !taken.contains(link.before), let before = leading[link.before],
                before.kind == .changes, before.revision < first.firstRevision,
                before.firstRevision >= whole.firstRevision
            {
                files.append(before)
                first = before
            }
            // The run of small files must begin where the merged file `whole` begins, unless the run's first files are
            // missing.
            let fits: Bool =
                first.firstRevision == whole.firstRevision
                ? first.link?.before == whole.link?.before : first.link.map { leading[$0.before] == nil } == true
            if fits { return (index, whole, files.reversed()) }
        }
        return nil
    }
}

// These methods do a binary search, so the files must be in ascending order of revision, as in `Timeline.chain`.
extension [BackupName] {
    /// Returns the index of the first file, other than a snapshot, that ends at `revision` or later. O(log n).
    package func index(reaching revision: Int64) -> Int? {
        var low = 0
        var high = count
        while low < high {
            let middle: Int = (low + high) / 2
            // Snapshots are skipped, because a snapshot in this list can have a lower revision than the file before it.
            if self[...middle].last(where: { $0.kind != .snapshot })?.revision ?? 0 >= revision {
                high = middle
            } else {
                low = middle + 1
            }
        }
        return low < count ? low : nil
    }

    /// Returns the file that contains the writes of `revision`. O(log n).
    package func file(holding revision: Int64) -> BackupName? {
        index(reaching: revision).flatMap { self[$0].holds(revision) ? self[$0] : nil }
    }
}
