package import MartletBackupFormat
internal import MartletStreams

/// The backup's view of its remote store, built from listings and from the records of its own uploads. `Copier` asks
/// this type which objects to upload, verify and remove, and reports the results back.
package struct CopyState: Sendable {
    /// An upload record: it shows that this backup has uploaded an object, and so may remove that object.
    package struct UploadRecord: Equatable, Sendable {
        /// The size and CRC-32C of the uploaded bytes; nil until the upload has succeeded.
        package var sent: (size: Int64, checksum: UInt32)? {
            get { size > 0 ? (size, checksum) : nil }
            set { (size, checksum) = newValue ?? (0, 0) }
        }
        /// Whether the stored object is known to differ from what was uploaded.
        package var isUnsound: Bool = false
        /// The number of the last periodic check that downloaded the object, or 0 if this process has not downloaded
        /// it.
        fileprivate var round: Int = 0
        private var size: Int64 = 0
        private var checksum: UInt32 = 0

        package init() {}
    }

    /// The newest state of the cluster that can be restored from one recording in the remote store.
    package struct RestorableState: Equatable, Sendable {
        package let history: Int64
        package let revision: Int64
        package let snapshot: BackupName
        /// Identifies the files after `snapshot` that may hold newer users and roles.
        package var marks: Set<ChainLink>

        package init(history: Int64, revision: Int64, snapshot: BackupName, marks: Set<ChainLink> = []) {
            self.history = history
            self.revision = revision
            self.snapshot = snapshot
            self.marks = marks
        }

        package func includes(_ other: RestorableState) -> Bool {
            history == other.history && revision >= other.revision && !snapshot.precedes(other.snapshot)
                && (other.snapshot.precedes(snapshot) || marks.isSuperset(of: other.marks))
        }
    }

    /// Each periodic check of the remote store downloads at most this many older objects, and on average this many
    /// bytes of them.
    private static let olderPerRound: (objects: Int, bytes: Int64) = (64, 8 << 20)
    /// A snapshot larger than `olderPerRound.bytes` is downloaded only once in this many checks of the remote store,
    /// since each download is billed.
    private static let snapshotRounds: Int = 48

    /// The upload records, by the path of their object.
    package private(set) var uploadRecords: [String: UploadRecord]
    /// The sizes of the store's objects; nil before its first listing.
    package private(set) var objects: [String: Int64]?
    /// The newest state that can be restored from the remote store, or nil if nothing of the newest recording can be.
    package private(set) var reach: RestorableState?
    /// The intact uploaded objects of the newest recording, from its newest restorable snapshot on.
    private(set) var recent: [String: BackupName] = [:]
    /// The start time of the recording whose objects `recent` lists; nil if `recent` must be rebuilt.
    private var recentHistory: Int64?
    /// False when `recent` has changed since `reach` was computed from it.
    private var isReachCurrent: Bool = false
    /// The sequences of files in the remote store that this backup does not maintain. Either another backup uploaded
    /// their last file, or the local directory no longer has their recording.
    package private(set) var foreign: [Timeline] = []
    /// The sequences of files in `foreign` that branch off this directory's own recordings, because a clone of the host
    /// wrote them.
    private(set) var forks: [Timeline] = []
    /// The heartbeat files (the backup's signs of life) that were uploaded from this directory, by path.
    private(set) var heartbeats: [String: Heartbeat] = [:]
    /// The sizes of the objects that were uploaded while a listing was in flight, and that the listing may not show.
    private var fresh: [String: Int64] = [:]
    /// The objects whose local files are damaged. They are not uploaded before the next listing.
    private var withheld: Set<String> = []
    /// The files, other than snapshots, that were uploaded since the last periodic check of the remote store.
    private var unread: Set<String> = []
    private var round: Int = 0
    /// The bytes that the periodic checks may still download of older objects. A large snapshot makes this budget
    /// negative for many checks.
    private var credit: Int64 = 0
    private(set) var location: BackupLocation
    /// The suffix that an object's path has in addition to its local file's path: `.age` if uploads are encrypted.
    package let suffix: String

    package init(of store: any FileStore, isEncrypted: Bool, uploadRecords: [String: UploadRecord]) {
        location = BackupLocation(store)
        suffix = isEncrypted ? BackupName.encrypted : ""
        self.uploadRecords = uploadRecords
        location.skipsEncrypted = true
    }

    /// Whether this backup has uploaded the object, and it is not known to be missing or damaged.
    package func has(_ object: String) -> Bool { objects?[object] != nil && uploadRecords[object]?.isUnsound == false }

    func wants(_ object: String) -> Bool { !has(object) && !withheld.contains(object) }

    /// Excludes an object from uploads until the next listing.
    mutating func withhold(_ object: String) { withheld.insert(object) }

    package mutating func beginListing() {
        fresh = [:]
        withheld = []
    }

    /// Updates the state from a listing of the store, and from the sizes of the local files.
    /// - Returns: the uploaded objects that are missing, or have a wrong size.
    package mutating func listed(_ sizes: [String: Int64], local: [String: Int64]) -> [String] {
        let now: [String: Int64] = sizes.merging(fresh) { $1 }
        var faulty: [String] = []
        for (path, bytes) in local where BackupName.file(of: path) != nil {
            let object: String = path + suffix
            guard let size = now[object] else {
                if has(object) { faulty.append(object) }
                continue
            }
            // If this backup has no record of uploading the object, the upload happened just before a crash, or was
            // made by an earlier release or by a clone of this host.
            var record: UploadRecord = uploadRecords[object] ?? UploadRecord()
            let fits: Bool = suffix.isEmpty ? size == bytes : AgeEncryption.fits(size, plainBytes: bytes)
            if !(record.sent.map { $0.size == size } ?? fits), !record.isUnsound {
                record.isUnsound = true
                faulty.append(object)
            }
            uploadRecords[object] = record
        }
        objects = now
        // The record of an upload is kept while the store lists the object or the local file exists, even after the
        // object was removed.
        uploadRecords = uploadRecords.filter {
            now[$0.key] != nil || local[String($0.key.dropLast(suffix.count))] != nil
        }
        recentHistory = nil
        heartbeats = uploadRecords.keys.filter(has).reduce(into: [:]) { $0[$1] = Heartbeat(path: $1) }
        findForeignLines(among: Array(now.keys), local: Set(local.keys.map(BackupName.history(of:))))
        return faulty.sorted()
    }

    private mutating func findForeignLines(among paths: [String], local: Set<Int64?>) {
        let others = Set(paths.filter { uploadRecords[$0] == nil }.map(BackupName.history(of:)))
            .union(Set(paths.map(BackupName.history(of:))).subtracting(local))
        let own = Set(uploadRecords.keys.map(BackupName.history(of:)))
        // No file is opened here to see whether it was merged. So small files that another backup has added to one of
        // our recordings always count as a fork.
        let lines = Timeline.all(paths.filter { others.contains(BackupName.history(of: $0)) }, at: location) {
            !own.contains($0.start) || uploadRecords["\($0.history)/\($1)\(suffix)"] != nil
        }
        func isOthers(_ line: Timeline) -> Bool {
            (line.chain.last ?? line.snapshots.last).map(line.storedPaths)?.allSatisfy { uploadRecords[$0] == nil }
                == true
        }
        foreign = lines.filter { isOthers($0) || !local.contains($0.start) }
        forks = lines.filter { isOthers($0) && own.contains($0.start) }
    }

    /// Records an upload before it is sent, since the store may keep the object even if the request fails.
    package mutating func willSend(_ object: String) { uploadRecords[object] = uploadRecords[object] ?? UploadRecord() }

    package mutating func didSend(_ object: String, size: Int64, checksum: UInt32) {
        var record: UploadRecord = UploadRecord()
        record.sent = (size, checksum)
        uploadRecords[object] = record
        fresh[object] = size
        objects?[object] = size
        heartbeats[object] = Heartbeat(path: object)
        guard let (history, file) = BackupName.parse(path: object) else { return }
        if history == recentHistory {
            recent[object] = file
            isReachCurrent = false
        }
        if file.kind != .snapshot { unread.insert(object) }
    }

    package mutating func didRemove(_ object: String) {
        objects?[object] = nil
        fresh[object] = nil
        heartbeats[object] = nil
        unread.remove(object)
        guard let file = recent.removeValue(forKey: object) else { return }
        isReachCurrent = false
        if file == reach?.snapshot { recentHistory = nil }
    }

    /// Records the result of downloading an object for verification.
    /// - Parameter found: the size and checksum of the download; nil if the object is missing or unreadable.
    /// - Returns: false if the object differs from what was uploaded.
    package mutating func didRead(_ object: String, _ found: (size: Int64, checksum: UInt32)?) -> Bool {
        // The object may have been removed during the download.
        guard has(object), var record = uploadRecords[object] else { return true }
        if let found {
            record.isUnsound = record.sent.map { $0 != found } ?? (found.size != objects?[object])
        } else {
            record.isUnsound = true
        }
        record.round = round
        uploadRecords[object] = record
        if record.isUnsound { recentHistory = nil }
        return !record.isUnsound
    }

    /// Updates `reach`, the newest state that the store can restore. This scans only `recent`, except after a listing
    /// or the loss of an object.
    package mutating func updateRestorableState(newest history: Int64?) {
        if recentHistory != history {
            let own = uploadRecords.keys.filter { has($0) && BackupName.history(of: $0) == history }
            recent = own.reduce(into: [:]) { $0[$1] = BackupName.file(of: $1) }
            recentHistory = history
            isReachCurrent = false
        }
        guard !isReachCurrent || history == nil else { return }
        isReachCurrent = true
        let found = Timeline.all(recent.keys, at: location).compactMap { line -> RestorableState? in
            guard let snapshot = line.snapshots.last else { return nil }
            let marks = Set(line.marksWithoutSnapshot(after: snapshot).compactMap(\.link))
            return RestorableState(
                history: line.start, revision: line.reach(from: snapshot.revision), snapshot: snapshot, marks: marks)
        }.max { $0.revision == $1.revision ? $0.snapshot.precedes($1.snapshot) : $0.revision < $1.revision }
        if let first = found?.snapshot.revision { recent = recent.filter { $0.value.revision >= first } }
        // While a new recording's first snapshot is being uploaded, `reach` keeps its value, because the previous
        // recording can still be restored.
        if found != nil || reach?.history == history { reach = found }
    }

    /// Selects the objects to download for one periodic check. These are the unverified objects that the newest state
    /// needs, and some of those that were verified longest ago. Returns nil while the recording `history` cannot be
    /// restored from the remote store.
    package mutating func beginRound(newest history: Int64?) -> [String]? {
        updateRestorableState(newest: history)
        guard let reach, reach.history == history else { return nil }
        for (path, file) in recent where uploadRecords[path]?.round == 0 {
            let isDue = objects?[path] ?? 0 <= Self.olderPerRound.bytes || round % Self.snapshotRounds == 0
            if file.kind != .snapshot || (file == reach.snapshot && isDue) { unread.insert(path) }
        }
        round += 1
        var paths = exchange(&unread, with: [])
        let others = uploadRecords.filter { has($0.key) && heartbeats[$0.key] == nil && !paths.contains($0.key) }
        credit = min(credit, 0) + Self.olderPerRound.bytes
        for (_, path) in others.map({ ($0.value.round, $0.key) }).sorted(by: <).prefix(Self.olderPerRound.objects)
        where credit > 0 {
            paths.insert(path)
            credit -= objects?[path] ?? 0
        }
        return paths.sorted()
    }
}
