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
        package let revision: Int64
        package let snapshot: BackupName
        /// The links of marks behind the snapshot, which may have later users.
        package var marks: Set<ChainLink>

        package init(history: Int64, revision: Int64, snapshot: BackupName, marks: Set<ChainLink> = []) {
            (self.history, self.revision, self.snapshot, self.marks) = (history, revision, snapshot, marks)
        }

        package func includes(_ other: Reach) -> Bool {
            history == other.history && revision >= other.revision && !snapshot.precedes(other.snapshot)
                && (other.snapshot.precedes(snapshot) || marks.isSuperset(of: other.marks))
        }
    }

    /// Beside what the newest state needs, a round reads back so many other objects, and on average so many bytes.
    private static let turn: (objects: Int, bytes: Int64) = (64, 8 << 20)
    /// A snapshot above `turn.bytes` is read back only once in this many rounds, since each download is billed.
    private static let snapshotRounds: Int = 48

    package private(set) var receipts: [String: Receipt]
    /// The sizes of the store's objects; nil before its first listing.
    package private(set) var objects: [String: Int64]?
    /// Of the directory's newest history. Nil while the store cannot restore that.
    package private(set) var reach: Reach?
    /// The objects of the newest history that `has` accepts, from the snapshot of `reach` on.
    private(set) var recent: [String: BackupName] = [:]
    /// The history of `recent`; nil if that has to be found anew.
    private var recentHistory: Int64?
    /// False when `recent` has changed since `reach` was computed from it.
    private var isSurveyed: Bool = false
    /// At the last listing, the lines that end with a file of another backup.
    package private(set) var foreign: [BackupLine] = []
    /// The foreign lines that begin with files of this directory: a clone has forked its history.
    private(set) var forks: [BackupLine] = []
    /// The heartbeats in the store that this directory has sent, by path.
    private(set) var heartbeats: [String: Heartbeat] = [:]
    /// The sizes of the objects uploaded during the current listing, which may not show them.
    private var fresh: [String: Int64] = [:]
    /// The objects whose local files are damaged. They are not uploaded before the next listing.
    private var withheld: Set<String> = []
    /// The changes and marks that were uploaded since the last round of reading back.
    private var unread: Set<String> = []
    private var round: Int = 0
    /// The bytes that rounds may still read in turn. A large snapshot makes it negative for many rounds.
    private var credit: Int64 = 0
    private(set) var location: BackupLocation
    /// What an object's path has behind that of its file.
    package let suffix: String

    package init(of store: any FileStore, isEncrypted: Bool, receipts: [String: Receipt]) {
        (location, suffix, self.receipts) = (BackupLocation(store), isEncrypted ? BackupName.encrypted : "", receipts)
        location.skipsEncrypted = true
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
        recentHistory = nil
        heartbeats = receipts.keys.filter(has).reduce(into: [:]) { $0[$1] = Heartbeat(path: $1) }
        findForeignLines(among: Array(now.keys))
        return faulty.sorted()
    }

    private mutating func findForeignLines(among paths: [String]) {
        let others = Set(paths.filter { receipts[$0] == nil }.map(BackupName.history(of:)))
        let own = Set(receipts.keys.map(BackupName.history(of:)))
        // Without reading it, another backup's offshoot in an own history has to count as a fork.
        let lines = BackupLine.all(paths.filter { others.contains(BackupName.history(of: $0)) }, at: location) {
            !own.contains($0.start) || receipts["\($0.history)/\($1)\(suffix)"] != nil
        }
        foreign = lines.filter { line in
            (line.chain.last ?? line.snapshots.last).map(line.storedPaths)?.allSatisfy { receipts[$0] == nil } == true
        }
        forks = foreign.filter { own.contains($0.start) }
    }

    /// Claims an object before its upload: the store may keep it even if the request fails.
    package mutating func willSend(_ object: String) { receipts[object] = receipts[object] ?? Receipt() }

    package mutating func didSend(_ object: String, size: Int64, checksum: UInt32) {
        var receipt: Receipt = Receipt()
        receipt.sent = (size, checksum)
        (receipts[object], fresh[object]) = (receipt, size)
        objects?[object] = size
        heartbeats[object] = Heartbeat(path: object)
        guard let (history, file) = BackupName.parse(path: object) else { return }
        if history == recentHistory { (recent[object], isSurveyed) = (file, false) }
        if file.kind != .snapshot { unread.insert(object) }
    }

    package mutating func didRemove(_ object: String) {
        objects?[object] = nil
        (fresh[object], heartbeats[object]) = (nil, nil)
        unread.remove(object)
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

    /// Brings `reach` up to date. Only after a listing or a loss does that cost more than the newest objects.
    package mutating func survey(newest history: Int64?) {
        if recentHistory != history {
            let own = receipts.keys.filter { has($0) && BackupName.history(of: $0) == history }
            recent = own.reduce(into: [:]) { $0[$1] = BackupName.file(of: $1) }
            (recentHistory, isSurveyed) = (history, false)
        }
        guard !isSurveyed || history == nil else { return }
        isSurveyed = true
        let found = BackupLine.all(recent.keys, at: location).compactMap { line -> Reach? in
            guard let snapshot = line.snapshots.last else { return nil }
            let marks = Set(line.marksWithoutSnapshot(after: snapshot).compactMap(\.link))
            return Reach(
                history: line.start, revision: line.reach(from: snapshot.revision), snapshot: snapshot, marks: marks)
        }.max { $0.revision == $1.revision ? $0.snapshot.precedes($1.snapshot) : $0.revision < $1.revision }
        if let first = found?.snapshot.revision { recent = recent.filter { $0.value.revision >= first } }
        // A history whose first snapshot is on its way loses nothing of the one before.
        if found != nil || reach?.history == history { reach = found }
    }

    /// Begins a round of reading back: all that the newest state needs and no round has read, and some of the objects
    /// that were read longest ago. Nil while the store cannot restore the history.
    package mutating func beginRound(newest history: Int64?) -> [String]? {
        survey(newest: history)
        guard let reach, reach.history == history else { return nil }
        for (path, file) in recent where receipts[path]?.round == 0 {
            let isDue = objects?[path] ?? 0 <= Self.turn.bytes || round % Self.snapshotRounds == 0
            if file.kind != .snapshot || (file == reach.snapshot && isDue) { unread.insert(path) }
        }
        round += 1
        var paths = exchange(&unread, with: [])
        let others = receipts.filter { has($0.key) && heartbeats[$0.key] == nil && !paths.contains($0.key) }
        credit = min(credit, 0) + Self.turn.bytes
        for (_, path) in others.map({ ($0.value.round, $0.key) }).sorted(by: <).prefix(Self.turn.objects)
        where credit > 0 {
            paths.insert(path)
            credit -= objects?[path] ?? 0
        }
        return paths.sorted()
    }
}
