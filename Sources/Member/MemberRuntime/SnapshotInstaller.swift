internal import Base
internal import MartletApply
internal import MartletAuth
package import MartletBackend
package import MartletIntegrity
internal import MartletMVCC
package import MartletMemberCore
internal import MartletMembership
internal import MartletSnapshotStore
package import Platform
package import RaftCore
internal import Synchronization

/// Holds the backend file that is in use. The backend thread swaps the file, for example when it installs a leader's
/// snapshot.
package final class BackendSlot: Sendable {
    private let current: Mutex<BackendFile>

    package init(_ file: BackendFile) { current = Mutex(file) }

    package var file: BackendFile { current.withLock { $0 } }

    /// Puts `file` into use.
    /// - Returns: the file that was in use before.
    func replace(with file: BackendFile) -> BackendFile {
        current.withLock { current in
            let former = current
            current = file
            return former
        }
    }
}

/// Replaces the member's database by that of a leader's snapshot.
package struct SnapshotInstaller: Sendable {
    private let snapshots: Snapshotter
    let disk: any Disk
    let configuration: MemberConfiguration
    private let passwords: any Passwords
    private let localID: MemberID
    private let clusterID: ClusterID
    let received: ReceivedIndex

    package init(
        _ files: OpenFiles, _ core: Member, _ configuration: MemberConfiguration, _ passwords: any Passwords,
        received: ReceivedIndex = ReceivedIndex()
    ) {
        self.received = received
        snapshots = files.snapshots
        disk = files.disk
        self.passwords = passwords
        self.configuration = configuration
        localID = core.localID
        clusterID = core.clusterID
    }

    private var database: ReplaceableFile { ReplaceableFile(configuration.backendPath, on: disk) }

    /// Renames the snapshot's database to the backend's path. Call ``openDatabase(of:in:)`` afterwards.
    /// - Throws: `.noSpace` when the disk is full. Nothing has changed then, and the call may be retried.
    package func renameDatabase(of snapshot: Snapshot) throws(MemberError) {
        let action = "install the database of the snapshot at \(snapshot.metadata.index)"
        do { try database.replace(by: snapshots.databasePath(snapshot.metadata.index)) } catch {
            let mayRetry: Bool = error.keepsFormer && error.cause.reason == .noSpace
            throw MemberError(mayRetry ? .noSpace : .disk, "cannot \(action): \(error)")
        }
    }

    /// Opens the database that `renameDatabase` has put in place, and reads its state. This method blocks, so call it
    /// on the backend thread.
    /// - Throws: `.noSpace` when the disk is full. The call may then be retried.
    /// - Complexity: O(size of the database).
    package func openDatabase(of snapshot: Snapshot, in slot: BackendSlot) throws(MemberError) -> InstalledSnapshot {
        let index = snapshot.metadata.index
        let applier = try openReplacement(in: slot, "the snapshot at \(index)")
        // Files that could not be removed are removed with the member's next own snapshot.
        _ = try? snapshots.releaseSnapDBs(below: index)
        return InstalledSnapshot(applier: applier, index: index)
    }

    /// Opens the file at the backend's path, and replaces the one in use.
    private func openReplacement(in slot: BackendSlot, _ origin: String) throws(MemberError) -> Applier {
        do {
            let (file, applier) = try open()
            try slot.replace(with: file).close()
            return applier
        } catch BackendError.noSpace(let text) {
            throw MemberError(.noSpace, "cannot open the database of \(origin): \(text)")
        } catch {
            throw MemberError(
                .corruption, "cannot read the database of \(origin), \(configuration.backendPath): \(error)")
        }
    }

    /// Replaces the member's database with another member's, if that database is intact and consistent with the log.
    /// This method blocks, so call it on the backend thread. After a crash either database may be in place, and the log
    /// can bring either up to date.
    /// - Complexity: O(size of the database).
    package func replace(with fetched: FetchedDatabase, in slot: BackendSlot) throws(MemberError) -> ReplacedDatabase {
        let index: LogIndex
        do {
            let file = try BackendFile.openUntouched(fetched.path, on: disk, options: configuration.backendFileOptions)
            let problems = try file.check()
            index = LogIndex(try file.schema().consistentIndex)
            try file.close()
            if let problem = problems.first { return refuse(fetched, "the database is damaged: \(problem)") }
        } catch {
            return refuse(fetched, "the database cannot be read: \(error)")
        }
        if index < fetched.oldest {
            return refuse(
                fetched, "the database holds the state of entry \(index); the log begins behind \(fetched.oldest)")
        }
        if index > fetched.newest { return .early(index) }
        do { try database.replace(by: fetched.path) } catch {
            throw MemberError(.disk, "cannot put \(fetched.path) in the place of the own database: \(error)")
        }
        do throws(MemberError) {
            return .replaced(
                InstalledSnapshot(applier: try openReplacement(in: slot, "another member"), index: index))
        } catch {
            // A full disk is not reported as retryable here, because the fetched database has already been renamed into
            // place. The next start opens it.
            throw error.kind == .noSpace ? MemberError(.disk, error.description) : error
        }
    }

    private func refuse(_ fetched: FetchedDatabase, _ reason: String) -> ReplacedDatabase {
        remove(fetched.path)
        return .refused(reason)
    }

    /// Removes a database or a marker file that is no longer needed.
    package func remove(_ path: String) {
        // Files that could not be removed are removed at the next start.
        try? disk.remove(path)
        // A marker of damage that returned after a power loss would put a healed member into quarantine again.
        try? disk.syncDirectory(parent(of: path))
    }
}

extension SnapshotInstaller {
    /// Opens the backend file and verifies every page. The same pass builds the key index, unless it was already built
    /// when the file arrived as a leader's snapshot.
    private func open() throws -> (BackendFile, Applier) {
        let path = configuration.backendPath
        let options = configuration.backendFileOptions
        var rows: RestoredRows?
        let file: BackendFile
        if let kept = received.take() {
            file = try BackendFile.openUntouched(path, on: disk, options: options)
            if try ReceivedIndex.Origin(file) == kept.origin { rows = kept.rows }
        } else {
            let reader: IndexedRows = configuration.rowReader(for: path, on: disk)
            file = try BackendFile.openUntouched(path, on: disk, options: options, rows: reader)
            rows = reader.take()
        }
        try file.createBuckets()
        let applier: Applier = try configuration.openApplier(try file.read(), rows: rows, passwords) { backend in
            try RaftCluster(id: clusterID, localID: localID, recoveringFrom: backend)
        }
        return (file, applier)
    }
}

extension MemberConfiguration {
    var backendFileOptions: BackendFile.Options {
        var options = BackendFile.Options()
        // Map more memory than the quota, because free pages or a leader with a larger quota can make the file exceed
        // it.
        options.mapCapacity =
            backendMapCapacity ?? quotaBytes.map { max(32 << 30, 4 * Int(min($0, 1 << 42))) } ?? 1 << 38
        // A reader may keep up to a quota's worth of pages from being reused. Sending a full store as a snapshot takes
        // long enough for clients to write as much again.
        options.maxPinnedBytes = max(options.maxPinnedBytes, Int(quotaBytes ?? .max))
        options.cacheBytes = memoryBytes / 2
        options.syncs = !unsafeNoSync
        options.creatorVersion = "\(ServerVersion.etcd.majorMinor)"
        return options
    }

    /// Returns a reader that collects a file's rows while the file is opened, for
    /// ``openApplier(_:rows:scansForQuota:_:cluster:)``.
    func rowReader(for path: String, on disk: any Disk) -> IndexedRows {
        // An error is ignored here, because the caller opens the same file and reports it.
        guard hasReserve == true, let file = try? disk.open(path, .read) else { return IndexedRows() }
        defer { try? file.close() }
        return IndexedRows(notesSizes: mayScan(fileBytes: (try? file.size()) ?? 0))
    }

    /// Reads a member's state out of its backend file. O(rows).
    func openApplier(
        _ version: StoredVersion, rows: RestoredRows? = nil, scansForQuota: Bool = true, _ passwords: any Passwords,
        cluster: (BufferedBackend) throws -> RaftCluster
    ) throws -> Applier {
        let backend = try BufferedBackend(version, limits: BackendLimits(batchOperations: backendBatchLimit))
        var limits = ApplyLimits(quotaBytes: quotaBytes ?? 0)
        limits.minimumLeaseTTL = minimumLeaseTTL
        limits.persistsLeaseCheckpoints = persistsLeaseCheckpoints
        // Clear-text passwords are hashed with etcd's default bcrypt cost, because entries do not record the cost that
        // their proposer used.
        let applier = try Applier(
            KeyValueStore(backend, rows: rows), cluster: cluster(backend), limits: limits,
            hashPassword: { password, salt in passwords.bcrypt(password, salt: salt, cost: 10) })
        #if DEBUG
            applier.fault = fault?.inApplier
        #endif
        if compactionHashCheckInterval != nil { applier.store.hashedCompactions = .max }
        if scansForQuota { try scan(applier.store, sizes: rows?.sizes) }
        return applier
    }
}
