package import MartletBackupFormat
internal import MartletStreams

/// What a directory knows of its copy in a store. It decides what to send, read back and remove.
package struct CopyState: Sendable {
    /// An object that is this directory's.
    package struct Receipt: Equatable, Sendable {
        /// Nil until an upload has ended.
        package var sent: (size: Int64, checksum: UInt32)? {
            get { size > 0 ? (size, checksum) : nil }
            set { (size, checksum) = newValue ?? (0, 0) }
        }
        /// The object is not what was sent.
        package var isUnsound: Bool = false
        /// When it was last read back, counted in rounds; 0 for not by this process.
        fileprivate var round: Int = 0
        private var size: Int64 = 0
        private var checksum: UInt32 = 0

        package init() {}
    }

    /// How far a history can be restored.
    package struct Reach: Equatable, Sendable {
        package let history: Int64
        package var revision: Int64
        package let snapshot: BackupName
        /// The chain checksum at the end.
        package var chain: UInt64?
        /// The links of marks behind the snapshot, which may have later users.
        package var marks: Set<ChainLink>

        package init(
            history: Int64, revision: Int64, snapshot: BackupName, chain: UInt64? = nil, marks: Set<ChainLink> = []
        ) {
            (self.history, self.revision, self.snapshot) = (history, revision, snapshot)
            (self.chain, self.marks) = (chain, marks)
        }

        package func includes(_ other: Reach) -> Bool {
            history == other.history && revision >= other.revision && !snapshot.precedes(other.snapshot)
                && (other.snapshot.precedes(snapshot) || marks.isSuperset(of: other.marks))
        }
    }

    /// Beside what the newest state needs, a round reads back so many other objects, and on average so many bytes.
    private static let turn: (objects: Int, bytes: Int64) = (64, 8 << 20)
    /// For so many milliseconds a snapshot that has been read back, with the changes, vouches for the newest state.
    private static let snapshotTrust: Int64 = 24 * 3_600_000

    package private(set) var receipts: [String: Receipt]
    /// The sizes of the store's objects; nil before its first listing.
    package private(set) var objects: [String: Int64]?
    /// Of the directory's newest history. Nil while the store cannot restore that.
    package private(set) var reach: Reach?
    /// The objects of the newest history that `has` accepts, from the snapshot of `reach` on.
    private(set) var recent: [String: BackupName] = [:]
    /// The history of `recent`; nil if that has to be found anew.
    private var recentHistory: Int64?
    /// Whether `reach` is what `recent` gives.
    private var isSurveyed: Bool = false
    /// At the last listing, the lines of this directory's histories that end with another one's file.
    private(set) var forks: [BackupLine] = []
    /// Those that were sent since a listing began.
    private var fresh: [String: Int64] = [:]
    /// Those whose files were found damaged since a listing began.
    private var withheld: Set<String> = []
    private var round: Int = 0
    /// The bytes that rounds may still read in turn. A large snapshot makes it negative for many rounds.
    private var credit: Int64 = 0
    let location: BackupLocation
    /// What an object's path has behind that of its file.
    package let suffix: String

    package init(of store: any FileStore, isEncrypted: Bool, receipts: [String: Receipt]) {
        (location, suffix, self.receipts) = (BackupLocation(store), isEncrypted ? BackupName.encrypted : "", receipts)
    }

    /// Whether the store has an object of this directory, as far as it is known.
    package func has(_ object: String) -> Bool { objects?[object] != nil && receipts[object]?.isUnsound == false }

    func wants(_ object: String) -> Bool { !has(object) && !withheld.contains(object) }

    /// Until the next listing.
    mutating func withhold(_ object: String) { withheld.insert(object) }

    package mutating func beginListing() { (fresh, withheld) = ([:], []) }

    /// - Parameter local: the sizes of the directory's files.
    /// - Returns: the objects that have been lost, or have another size than was sent.
    package mutating func listed(_ sizes: [String: Int64], local: [String: Int64]) -> [String] {
        let now: [String: Int64] = sizes.merging(fresh) { $1 }
        var faulty: [String] = []
        for (path, bytes) in local where BackupName.file(of: path) != nil {
            let object: String = path + suffix
            guard let size = now[object] else {
                if has(object) { faulty.append(object) }
                continue
            }
            // Without a receipt it was sent before a crash, by an earlier release, or by a copy of this directory.
            var receipt: Receipt = receipts[object] ?? Receipt()
            let fits: Bool = suffix.isEmpty ? size == bytes : AgeEncryption.fits(size, plainBytes: bytes)
            if !(receipt.sent.map { $0.size == size } ?? fits), !receipt.isUnsound {
                receipt.isUnsound = true
                faulty.append(object)
            }
            receipts[object] = receipt
        }
        objects = now
        // A removed object keeps its receipt while it is listed.
        receipts = receipts.filter { now[$0.key] != nil || local[String($0.key.dropLast(suffix.count))] != nil }
        (forks, recentHistory) = (foreignLines(forksOnly: true), nil)
        return faulty.sorted()
    }

    /// The store may have it even if the upload fails.
    package mutating func willSend(_ object: String) { receipts[object] = receipts[object] ?? Receipt() }

    package mutating func didSend(_ object: String, size: Int64, checksum: UInt32) {
        var receipt: Receipt = Receipt()
        receipt.sent = (size, checksum)
        (receipts[object], fresh[object]) = (receipt, size)
        objects?[object] = size
        guard let (history, file) = BackupName.parse(path: object) else { return }
        if history == recentHistory { (recent[object], isSurveyed) = (file, false) }
        guard file.kind != .snapshot, let link = file.link, var next = reach, link.before == next.chain,
            history == next.history
        else { return }
        (next.revision, next.chain) = (max(next.revision, file.revision), link.after)
        if file.kind == .mark { next.marks.insert(link) }
        reach = next
    }

    package mutating func didRemove(_ object: String) {
        objects?[object] = nil
        fresh[object] = nil
        guard let file = recent.removeValue(forKey: object) else { return }
        isSurveyed = false
        if file == reach?.snapshot { recentHistory = nil }
    }

    /// - Parameter found: nil if it is missing or cannot be read.
    /// - Returns: false if it differs from what was sent.
    package mutating func didRead(_ object: String, _ found: (size: Int64, checksum: UInt32)?) -> Bool {
        // It has been removed meanwhile.
        guard has(object), var receipt = receipts[object] else { return true }
        if let found {
            receipt.isUnsound = receipt.sent.map { $0 != found } ?? (found.size != objects?[object])
        } else {
            receipt.isUnsound = true
        }
        receipt.round = round
        receipts[object] = receipt
        if receipt.isUnsound { recentHistory = nil }
        return !receipt.isUnsound
    }

    /// The objects of a history that `has` accepts.
    private func own(of history: Int64?) -> [String] {
        guard let folder = history.map({ BackupName.history($0).utf8 }) else { return [] }
        return (objects ?? [:]).keys.filter { $0.utf8.starts(with: folder) && has($0) }
    }

    private func best(of history: Int64?, among lines: [BackupLine]) -> (line: BackupLine, reach: Reach)? {
        var found: (line: BackupLine, reach: Reach)?
        for line in lines where line.start == history {
            guard let snapshot = line.snapshots.last else { continue }
            let revision: Int64 = line.reach(from: snapshot.revision)
            if let known = found?.reach,
                known.revision > revision || (known.revision == revision && snapshot.precedes(known.snapshot))
            {
                continue
            }
            let chain: UInt64? = revision == line.lastRevision ? line.chain.last?.link?.after : nil
            let marks: Set<ChainLink> = Set(line.marksWithoutSnapshot(after: snapshot).compactMap(\.link))
            found = (
                line, Reach(history: line.start, revision: revision, snapshot: snapshot, chain: chain, marks: marks)
            )
        }
        return found
    }

    /// Brings `reach` up to date. Only after a listing or a loss does that cost more than the newest objects.
    package mutating func survey(newest history: Int64?) {
        if recentHistory != history {
            recent = own(of: history).reduce(into: [:]) { $0[$1] = BackupName.file(of: $1) }
            (recentHistory, isSurveyed) = (history, false)
        }
        guard !isSurveyed || history == nil else { return }
        isSurveyed = true
        let found: Reach? = best(of: history, among: BackupLine.all(recent.keys, at: location))?.reach
        if let first = found?.snapshot.revision { recent = recent.filter { $0.value.revision >= first } }
        // A history whose first snapshot is on its way loses nothing of the one before.
        if found != nil || reach?.history == history { reach = found }
    }

    /// Begins a round of reading back: all that the newest state needs and no round has read, and some of the objects
    /// that were read longest ago. Nil while the store cannot restore the history.
    package mutating func beginRound(newest history: Int64?) -> [String]? {
        survey(newest: history)
        guard let newest = reach?.snapshot, reach?.history == history else { return nil }
        // A round is due at any age of the backup, so it links only the files that `trusted` can choose from.
        let late: [String] = own(of: history).filter { object in
            guard let file = BackupName.file(of: object) else { return false }
            return file.revision >= newest.revision || file.time >= newest.time - Self.snapshotTrust
        }
        guard let (line, reach) = best(of: history, among: BackupLine.all(late, at: location)) else { return nil }
        round += 1
        let base: BackupName = trusted(before: reach, in: line) ?? reach.snapshot
        let needed: [String] = ([base] + line.needed(from: base)).flatMap(line.storedPaths)
        var paths: [String] = needed.filter { receipts[$0]?.round == 0 }
        let chosen: Set<String> = Set(paths)
        var oldest: [(round: Int, path: String)] = []
        for (path, receipt) in receipts {
            let entry: (round: Int, path: String) = (receipt.round, path)
            if oldest.count == Self.turn.objects, let last = oldest.last, last < entry { continue }
            guard has(path), !chosen.contains(path) else { continue }
            oldest.insert(entry, at: oldest.firstIndex { entry < $0 } ?? oldest.count)
            if oldest.count > Self.turn.objects { oldest.removeLast() }
        }
        credit = min(credit, 0) + Self.turn.bytes
        for (_, path) in oldest where credit > 0 {
            paths.append(path)
            credit -= objects?[path] ?? 0
        }
        return paths
    }

    /// A snapshot of the last day that has been read back, if the newest is large: each download is billed.
    private func trusted(before reach: Reach, in line: BackupLine) -> BackupName? {
        guard line.storedPaths(of: reach.snapshot).contains(where: { objects?[$0] ?? 0 > Self.turn.bytes }) else {
            return nil
        }
        return line.snapshots.last { snapshot in
            (0..<Self.snapshotTrust).contains(reach.snapshot.time - snapshot.time)
                && line.storedPaths(of: snapshot).contains { receipts[$0]?.round ?? 0 > 0 }
                && line.reach(from: snapshot.revision) == reach.revision
        }
    }
}
