/// Sorts one history's files into timelines by the chain checksums in their names, without opening a file.
struct LinkedFiles {
    /// The files of one timeline.
    struct Parts {
        var chain: [BackupName] = []
        /// The timeline's snapshots, and its small change files whose revisions are also in a merged file.
        var others: [BackupName] = []
    }

    /// For each chain checksum, the preferred file among those that end with that checksum.
    private var leading: [UInt64: BackupName] = [:]
    /// For each chain checksum, the files that end with it but were not chosen for `leading`.
    private var alternatives: [UInt64: [BackupName]] = [:]
    /// The last file of each timeline, the highest revision first.
    private var ends: [BackupName] = []

    init(_ files: [BackupName]) {
        var continued: Set<UInt64> = Set(minimumCapacity: files.count)
        leading.reserveCapacity(files.count)
        for file in files {
            guard let link = file.link else { continue }
            continued.insert(link.before)
            guard let other = leading.updateValue(file, forKey: link.after) else { continue }
            // A mark file is preferred to its snapshot, and a merged file to the last of its parts.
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

    /// Returns the files of each timeline.
    ///
    /// A partial copy is a run of change files that ends within a merged file's revisions. Usually those files are the
    /// merge's inputs, which `rclone copy` keeps, but they may be a fork. Only the merged file's content tells which.
    /// - Parameter isPart: gets a partial copy's last file and the merged file. If it returns false, the partial copy
    ///   becomes a timeline of its own.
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

    /// Follows the chain checksums back from `end`. Returns the timeline that ends with that file, and the chain
    /// checksum after each of its files.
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
        // Finds the parts of each merged file, walking back from the chain checksum after it.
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

    /// Finds the change files up to `end` that are in no timeline, provided that a merged file spans their revisions
    /// and times. Returns the index of the merged file's timeline, the merged file, and those change files.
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
            // The partial copy must begin where the merged file begins, unless its first parts are missing.
            let fits: Bool =
                first.firstRevision == whole.firstRevision
                ? first.link?.before == whole.link?.before : first.link.map { leading[$0.before] == nil } == true
            if fits { return (index, whole, files.reversed()) }
        }
        return nil
    }
}

// These methods do a binary search in a timeline's `chain`, whose revisions ascend.
extension [BackupName] {
    /// Returns the index of the first file, other than a snapshot, that ends at `revision` or later. O(log n).
    package func index(reaching revision: Int64) -> Int? {
        var low = 0
        var high = count
        while low < high {
            let middle: Int = (low + high) / 2
            // A snapshot that replaces its lost mark file can have a lower revision than the file before it.
            if self[...middle].last(where: { $0.kind != .snapshot })?.revision ?? 0 >= revision {
                high = middle
            } else {
                low = middle + 1
            }
        }
        return low < count ? low : nil
    }

    /// Returns the change file that contains `revision`. O(log n).
    package func file(holding revision: Int64) -> BackupName? {
        index(reaching: revision).flatMap { self[$0].holds(revision) ? self[$0] : nil }
    }
}
