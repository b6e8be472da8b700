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

        package init(history: Int64, revision: Int64, snapshot: BackupName, chain: UInt64? = nil) {
            (self.history, self.revision, self.snapshot, self.chain) = (history, revision, snapshot, chain)
        }

        package func includes(_ other: Reach) -> Bool {
            history == other.history && revision >= other.revision && !snapshot.precedes(other.snapshot)
        }
    }

    /// Beside what the newest state needs, a round reads back so many other objects, and on average so many bytes.
    private static let turn: (objects: Int, bytes: Int64) = (64, 64 << 20)

    package private(set) var receipts: [String: Receipt]
    /// The sizes of the store's objects; nil before its first listing.
    package private(set) var objects: [String: Int64]?
    /// Of the directory's newest history. Nil while the store cannot restore that.
    package private(set) var reach: Reach?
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
        for (path, bytes) in local.sorted(by: <) where BackupName.file(of: path) != nil {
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
        return faulty
    }

    /// The store may have it even if the upload fails.
    package mutating func willSend(_ object: String) { receipts[object] = receipts[object] ?? Receipt() }

    package mutating func didSend(_ object: String, size: Int64, checksum: UInt32) {
        var receipt: Receipt = Receipt()
        receipt.sent = (size, checksum)
        (receipts[object], fresh[object]) = (receipt, size)
        objects?[object] = size
        guard let file = BackupName.file(of: object), file.kind != .snapshot, let link = file.link, var next = reach,
            link.before == next.chain, BackupName.history(of: object) == next.history
        else { return }
        (next.revision, next.chain) = (max(next.revision, file.revision), link.after)
        reach = next
    }

    package mutating func didRemove(_ object: String) {
        objects?[object] = nil
        fresh[object] = nil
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
        return !receipt.isUnsound
    }

    /// The lines of the objects that `has` accepts.
    private var ownLines: [BackupLine] { BackupLine.all((objects ?? [:]).keys.filter(has), at: location) }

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
            found = (line, Reach(history: line.start, revision: revision, snapshot: snapshot, chain: chain))
        }
        return found
    }

    /// Finds `reach` anew.
    package mutating func survey(newest history: Int64?) {
        let found: Reach? = best(of: history, among: ownLines)?.reach
        // A history whose first snapshot is on its way loses nothing of the one before.
        if found != nil || reach?.history == history { reach = found }
    }

    /// The directory's files that the store lacks. What the newest state needs comes first, and one older snapshot
    /// delays a new one at most. Files without links stay behind: the store may have another line of their history.
    package func unsent(of local: [BackupLine]) -> [(path: String, after: [String])] {
        var (files, snapshots): ([(path: String, after: [String])], Int) = ([], 0)
        for line in local.reversed() where line.isLinked {
            let needed: [BackupName] = line.snapshots.last.map(line.needed) ?? []
            let older: Set<BackupName> = Set(line.chain).subtracting(needed)
            let mark: Int = needed.firstIndex { $0.link == line.snapshots.last?.link } ?? -1
            let order: [[BackupName]] = [
                Array(needed.prefix(mark + 1)), Array(line.snapshots.suffix(1)), Array(needed.dropFirst(mark + 1)),
                line.chain.reversed().filter { $0.kind != .snapshot && older.contains($0) },
                line.snapshots.dropLast().reversed(),
            ]
            for file in order.joined() {
                guard let path = line.storedPaths(of: file).first, wants(path + suffix) else { continue }
                var before: [BackupName] = []
                if file.kind == .snapshot {
                    snapshots += 1
                    if snapshots > 2 { continue }
                    // Without these it would look like a line of its own.
                    let rest: [BackupName] = line.needed(from: file)
                    before = Array(rest.prefix((rest.firstIndex { $0.link == file.link } ?? -1) + 1))
                }
                files.append((path, before.compactMap { line.storedPaths(of: $0).first }))
            }
        }
        return files
    }

    /// The directory's files that the store lacks, and that `unsent` leaves out.
    package func leftBehind(of local: [BackupLine]) -> [String] {
        local.filter { !$0.isLinked }.flatMap { line in (line.snapshots + line.chain).flatMap(line.storedPaths) }
            .filter { !has($0 + suffix) }
    }

    /// Begins a round of reading back: all that the newest state needs and no round has read, and some of the objects
    /// that were read longest ago. Nil while the store cannot restore the history.
    package mutating func beginRound(newest history: Int64?) -> [String]? {
        guard let (line, reach) = best(of: history, among: ownLines) else { return nil }
        round += 1
        let needed: [String] = ([reach.snapshot] + line.needed(from: reach.snapshot)).flatMap(line.storedPaths)
        var paths: [String] = needed.filter { receipts[$0]?.round == 0 }
        let chosen: Set<String> = Set(paths)
        let rest: [(round: Int, path: String)] = receipts.filter { has($0.key) && !chosen.contains($0.key) }
            .map { ($0.value.round, $0.key) }
        credit = min(credit, 0) + Self.turn.bytes
        for (_, path) in rest.sorted(by: <).prefix(Self.turn.objects) where credit > 0 {
            paths.append(path)
            credit -= objects?[path] ?? 0
        }
        return paths
    }
}
