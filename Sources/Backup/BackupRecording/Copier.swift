internal import Base
package import MartletBackupFormat
internal import MartletBackupStores
internal import MartletOperations
internal import MartletPlatformLinux
package import MartletStreams
internal import Platform
internal import Synchronization

/// The remote store that a backup uploads to, like a replica in Litestream.
package struct BackupDestination: Sendable {
    let store: any FileStore
    /// The `--encrypt-to` keys; empty for no encryption.
    let recipients: [AgeRecipient]

    package init(_ store: any FileStore, recipients: [AgeRecipient]) {
        self.store = store
        self.recipients = recipients
    }

    /// A checksum of the `--encrypt-to` keys, or 0 without encryption. See `BackupPosition.recipients`.
    var recipientsChecksum: UInt32 {
        let text: String = Set(recipients.map(\.fingerprint)).sorted().joined()
        return text.isEmpty ? 0 : max(1, CRC32C.checksum(Array(text.utf8)))
    }
}

/// Copies a backup's local directory to its remote store: it performs the uploads, checks and removals that `CopyState`
/// selects. Its methods block, and are thread-safe.
package final class Copier: Sendable {
    /// After this many failures in a row, the remaining paths in a list are skipped, because the remote store is
    /// probably down.
    private static let failureLimit: Int = 3
    private static let rememberedFailures: Int = 10_000
    /// The maximum number of files to upload before the directory is read again. By then the remaining small files may
    /// have been merged into one.
    private static let batchLimit: Int = 8

    private let directory: String
    private let destination: BackupDestination
    private let uploadRecords: UploadRecordFile
    private let guarded: Mutex<CopyState>
    private let sending: Mutex<Set<String>> = Mutex([])
    /// The time at which the upload, check or removal of each path last failed.
    private let failures: Mutex<[String: ContinuousClock.Instant]> = Mutex([:])
    private let onReach: @Sendable (CopyState.RestorableState?) -> Void
    private let warn: @Sendable (String) -> Void
    let firstUpload: FirstUpload

    package var state: CopyState { guarded.withLock { $0 } }

    /// Creates the copier of a local directory. It sends nothing yet.
    /// - Parameters:
    ///   - state: the initial state, or nil to read it from the directory's upload records.
    ///   - onReach: gets what the store can restore, whenever that may have changed.
    ///   - warn: gets the reason why a file is not uploaded.
    package init(
        of directory: String, to destination: BackupDestination, state: CopyState? = nil,
        onReach: @escaping @Sendable (CopyState.RestorableState?) -> Void = { _ in },
        warn: @escaping @Sendable (String) -> Void = { _ in }
    ) throws {
        self.warn = warn
        let file: UploadRecordFile = UploadRecordFile(in: directory)
        self.directory = directory
        self.destination = destination
        self.onReach = onReach
        uploadRecords = file
        let isEncrypted: Bool = !destination.recipients.isEmpty
        let known: CopyState =
            try state ?? CopyState(of: destination.store, isEncrypted: isEncrypted, uploadRecords: file.read())
        guarded = Mutex(known)
        let hasSentSnapshot: Bool = known.uploadRecords.contains { $1.sent != nil && Self.isSnapshot($0) }
        firstUpload = FirstUpload(from: directory, to: destination.store.name, hasSentSnapshot: hasSentSnapshot)
    }

    private static func isSnapshot(_ object: String) -> Bool { BackupName.file(of: object)?.kind == .snapshot }

    package func localTimelines() throws -> [Timeline] { try BackupLocation(directory: directory).timelines() }

    /// Lists the store, and returns the uploaded objects that are missing or have a wrong size.
    package func list() throws -> [String] {
        guarded.withLock { $0.beginListing() }
        let sizes: [String: Int64] = try destination.store.sizes()
        guard !destination.recipients.isEmpty || !sizes.keys.contains(where: { $0.hasSuffix(BackupName.encrypted) })
        else { throw EncryptionMissing(store: destination.store.name) }
        let local: [String: Int64] = try DirectoryStore(directory).sizes()
        return guarded.withLock { state in
            let faulty: [String] = state.listed(sizes, local: local)
            // The error is ignored, because a full local disk must not stop the uploads.
            try? uploadRecords.replace(by: state.uploadRecords)
            return faulty
        }
    }

    /// Works out the newest state that can be restored from the remote store, and reports it to `onReach`.
    package func updateRestorableState(_ local: [Timeline]) {
        guarded.withLock { state in
            state.updateRestorableState(newest: local.last?.start)
            // If a restore from the remote store is possible, the store has accepted a snapshot before, perhaps under
            // another path or URL.
            if state.reach != nil { firstUpload.succeeded() }
            onReach(state.reach)
        }
    }

    /// Uploads the newest files that the remote store lacks, in order. After a failure it tries one later file, so that
    /// one rejected file does not block all others. `sendBacklog` retries the rejected file.
    /// - Parameter isGone: gets a file that the local directory no longer has.
    /// - Returns: whether there were files to upload.
    @discardableResult package func sendContinuation(_ local: [Timeline], isGone: (String) -> Void = { _ in }) throws
        -> Bool
    {
        updateRestorableState(local)
        let paths: [String] = guarded.withLock { $0.continuation(of: local) }
        defer { if !paths.isEmpty { updateRestorableState(local) } }
        for (index, path) in paths.prefix(Self.batchLimit).enumerated() {
            guard try LinuxDisk().exists("\(directory)/\(path)") else {
                isGone(path)
                break
            }
            do { try send(path) } catch {
                try? each(Array(byLastFailure(paths[(index + 1)...]).prefix(1)), send)
                throw error
            }
        }
        return !paths.isEmpty
    }

    /// Returns the heartbeat files in `beats` that have not been uploaded yet.
    func unsent(_ beats: [Heartbeat]) -> [Heartbeat] {
        let sent = guarded.withLock { $0.heartbeats }.values
        return beats.filter { new in
            !sent.contains { ($0.history, $0.time, $0.isFinal) == (new.history, new.time, new.isFinal) }
        }
    }

    /// Uploads heartbeat files, which show that the backup is alive, and removes the older ones that they replace.
    /// - Parameter content: the bytes of each heartbeat's object; see ``RememberedKeep``.
    package func sendHeartbeats(_ beats: [Heartbeat], content: [UInt8] = [10]) throws {
        for var beat in unsent(beats) {
            let (reach, sent) = guarded.withLock { ($0.reach, $0.heartbeats) }
            let earlier = sent.filter { $0.value.history == beat.history }
            // `beat.stored`, the highest uploaded revision, never decreases. If uploaded files are lost, a restore must
            // still see that they existed.
            let stored = reach.flatMap { $0.history == beat.history ? $0.revision : nil } ?? 0
            beat.stored = earlier.values.map(\.stored).reduce(stored, max)
            change(beat.path) { $0.willSend(beat.path) }
            try destination.store.write(BufferedSource(holding: content), size: Int64(content.count), to: beat.path)
            defer { change(beat.path) { $0.didSend(beat.path, size: Int64(content.count), checksum: 0) } }
            // Readers use only the newest heartbeat file, so it does no harm if the store forbids removing the older
            // ones.
            try? remove(Array(earlier.keys.sorted().prefix(Self.batchLimit)))
        }
    }

    /// Uploads the newest snapshot, once the remote store has the recorded writes up to the snapshot's position.
    package func sendSnapshot(_ local: [Timeline]) throws {
        guard let snapshot = guarded.withLock({ $0.unsentSnapshot(of: local) }) else { return }
        let coming: Set<String> = Set(guarded.withLock { $0.continuation(of: local) })
        guard coming.isDisjoint(with: snapshot.after) else { return }
        try send(snapshot)
        updateRestorableState(local)
    }

    package func sendBacklog(_ local: [Timeline]) throws {
        updateRestorableState(local)
        let files: [CopyState.Unsent] = state.backlog(of: local)
        let byPath: [String: CopyState.Unsent] = Dictionary(files.map { ($0.path, $0) }) { $1 }
        try each(files.map(\.path)) { try byPath[$0].map(send) }
    }

    /// Removes objects from the remote store: expired files, redundant snapshots, and small files that have been
    /// merged.
    /// - Parameter local: all files of the local directory.
    package func removeNeedless(before base: Retention.Base?, _ local: [Timeline]) throws {
        try remove(state.needless(before: base, local: local))
    }

    package func removeParts(_ local: [Timeline]) throws {
        try remove(guarded.withLock { $0.repeatedParts(local: local) })
    }

    /// Removes whole recordings from the remote store. Their heartbeat files go last, because those are never
    /// encrypted, and so are the only way to compare an encrypted recording with others.
    package func remove(_ expired: [Timeline]) throws {
        try remove(expired.flatMap(\.allPaths))
        try remove(expired.flatMap(\.heartbeats).map(\.path))
    }

    private func remove(_ objects: [String]) throws {
        let suffix: String = guarded.withLock { $0.suffix }
        try each(objects) { object in
            // An object whose local file exists is kept: it may have been written and uploaded since the directory was
            // listed.
            guard try !LinuxDisk().exists("\(directory)/\(object.dropLast(suffix.count))") else { return }
            try destination.store.remove(object)
            guarded.withLock { $0.didRemove(object) }
        }
    }

    /// Orders paths for a retry: first those that have not failed, then the one whose failure is oldest.
    private func byLastFailure(_ paths: some Collection<String>) -> [String] {
        let failed: [String: ContinuousClock.Instant] = failures.withLock { $0 }
        let again: [(ContinuousClock.Instant, String)] = paths.compactMap { path in failed[path].map { ($0, path) } }
        return paths.filter { failed[$0] == nil } + again.sorted(by: <).map(\.1)
    }

    /// Runs `work` for each path. A path that fails does not block the others.
    /// - Throws: the first failure.
    private func each(_ paths: [String], _ work: (String) throws -> Void) throws {
        var first: (any Error)?
        var inRow = 0
        let ordered = byLastFailure(paths)
        let firstRetry = failures.withLock { failed in ordered.first { failed[$0] != nil } }
        for path in ordered {
            // The count of consecutive failures restarts at the first path that has failed before. Otherwise new
            // objects that the bucket's retention policy still locks would keep older objects from being retried.
            if path == firstRetry { inRow = 0 }
            guard inRow < Self.failureLimit else { continue }
            do {
                try work(path)
                inRow = 0
                failures.withLock { $0[path] = nil }
            } catch {
                first = first ?? error
                inRow += 1
                failures.withLock { failures in
                    if failures.count >= Self.rememberedFailures { failures = [:] }
                    failures[path] = .now
                }
            }
        }
        if let first { throw first }
    }

    private func send(_ file: CopyState.Unsent) throws {
        for path in file.after { try send(path) }
        guard guarded.withLock({ state in file.after.allSatisfy { state.has($0 + state.suffix) } }) else { return }
        try send(file.path)
    }

    /// Uploads a file, unless the store has it, another thread is uploading it, or it has been merged or has expired
    /// meanwhile.
    private func send(_ path: String) throws {
        guard sending.withLock({ $0.insert(path).inserted }) else { return }
        defer { sending.withLock { _ = $0.remove(path) } }
        let object: String = path + guarded.withLock { $0.suffix }
        guard guarded.withLock({ $0.wants(object) }) else { return }
        let file: FileSource
        do {
            // The local file is verified before it overwrites an object, which may be the only intact copy.
            if guarded.withLock({ $0.objects?[object] != nil }) { try BackupFile("\(directory)/\(path)").read { _ in } }
            file = try FileSource("\(directory)/\(path)")
        } catch let damage as BackupDamage {
            if damage.isMissing { return }
            guarded.withLock { $0.withhold(object) }
            return warn("\(damage); it does not replace its copy in \(destination.store.name)")
        } catch let error as DiskError where error.reason == .notFound {
            return
        }
        change(object) { $0.willSend(object) }
        var bytes: any ByteSource = file
        if !destination.recipients.isEmpty { bytes = try AgeEncryption(file, for: destination.recipients) }
        let source: SummedSource = SummedSource(bytes)
        try destination.store.write(source, size: file.size, to: object)
        if Self.isSnapshot(object) { firstUpload.succeeded() }
        change(object) { $0.didSend(object, size: source.size, checksum: source.checksum.value) }
    }

    /// Whether an unencrypted object differs from its local file. This is checked only if no checksum was saved when
    /// the object was uploaded.
    private func differsFromFile(_ object: String, checksum: UInt32) throws -> Bool {
        guard guarded.withLock({ $0.suffix.isEmpty && $0.uploadRecords[object]?.sent == nil }),
            let file = try? FileSource("\(directory)/\(object)")
        else { return false }
        let own: SummedSource = SummedSource(file)
        while try !own.next().isEmpty {}
        return own.checksum.value != checksum
    }

    /// Downloads some objects, and compares them with the checksums from their uploads.
    /// - Returns: the objects that differ, or nil while the newest recording cannot be restored from the remote store.
    package func readBack(_ local: [Timeline]) throws -> [String]? {
        let history: Int64? = local.last?.start
        guard let objects = guarded.withLock({ $0.beginRound(newest: history) }) else { return nil }
        var faulty: [String] = []
        try each(objects) { object in
            var found: (size: Int64, checksum: UInt32)?
            do {
                let source: SummedSource = SummedSource(try destination.store.open(object))
                while try !source.next().isEmpty {}
                let checksum: UInt32 = source.checksum.value
                found = try differsFromFile(object, checksum: checksum) ? nil : (source.size, checksum)
            } catch let damage as BackupDamage where !damage.isDenied {
                // An object whose local file has expired may just have been removed.
                guard try LinuxDisk().exists("\(directory)/\(object.dropLast(state.suffix.count))") else { return }
            }
            change(object) { if !$0.didRead(object, found) { faulty.append(object) } }
        }
        return faulty
    }

    private func change(_ object: String, _ body: (inout CopyState) -> Void) {
        guarded.withLock { state in
            body(&state)
            if let record = state.uploadRecords[object] { try? uploadRecords.append(record, for: object) }
        }
    }
}

/// Wraps a source, and counts and checksums the bytes that are read from it.
private final class SummedSource: ByteSource {
    private(set) var size: Int64 = 0
    private(set) var checksum: CRC32C = CRC32C()
    private let source: any ByteSource

    init(_ source: any ByteSource) { self.source = source }

    func next() throws -> [UInt8] {
        let piece: [UInt8] = try source.next()
        size += Int64(piece.count)
        checksum.update(piece)
        return piece
    }
}
