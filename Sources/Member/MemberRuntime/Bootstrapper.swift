internal import Base
internal import MartletApply
internal import MartletAuth
package import MartletBackend
internal import MartletMVCC
package import MartletMemberCore
internal import MartletMembership
internal import MartletSnapshotStore
internal import MartletWAL
package import Platform
package import RaftCore

/// A member's open and locked files, which `Bootstrapper` hands to the threads that write them.
package struct OpenFiles {
    let log: WriteAheadLog
    let snapshots: Snapshotter
    let disk: any Disk
    package let backend: BackendFile

    /// The writer of the log, for the thread that is to own it.
    package func makeWriter(_ configuration: MemberConfiguration, clock: any Clock) -> WALWriter {
        WALWriter(
            log: log, snapshots: snapshots, disk: disk, clock: clock, keptSegments: configuration.maxWALs,
            keptSnapshots: configuration.maxSnapshots)
    }
}

/// Restores a member from its data directory, or creates a new one there. Formats and order: docs/formats/backend.md,
/// "Start".
package struct Bootstrapper {
    /// A function that receives the members that `--force-new-cluster` is about to remove, and throws to refuse the
    /// start.
    package typealias ForcedStartCheck = (ForcedRemoval) throws(MemberError) -> Void

    let configuration: MemberConfiguration
    let disk: any Disk
    let clock: any Clock
    let seed: UInt64
    let passwords: any Passwords
    let raftLog: LogSink?
    var checkForcedStart: ForcedStartCheck?
    /// The messages that the caller should write to the process's log.
    package internal(set) var lines: [LogLine] = []
    /// The rows collected during the last opening of a backend file. The key index is built from them.
    private var rows: IndexedRows?

    package init(
        _ configuration: MemberConfiguration, disk: any Disk, clock: any Clock, seed: UInt64,
        passwords: any Passwords, raftLog: LogSink? = nil
    ) {
        self.passwords = passwords
        self.configuration = configuration
        self.disk = disk
        self.clock = clock
        self.seed = seed
        self.raftLog = raftLog
    }

    /// Opens the data directory, and restarts the member in it or creates a new one.
    /// - Throws: why the member cannot start. The directory then has no irreversible changes, and no changes at all if
    ///   a newer version wrote it.
    package mutating func open() throws(MemberError) -> (RestoredMember, OpenFiles) {
        try refuseDisplacedMember()
        try undoUnfinishedReplacement()
        let existing = try openExistingBackend()
        if existing == nil { try refuseUnfinishedRestore() }
        try prepareDirectories(hasBackend: existing != nil)
        let hasLog = try attempt("look for a log") { try WriteAheadLog.exists(on: disk, directory: walDirectory) }
        var member: RestoredMember
        let files: OpenFiles
        do { (member, files) = try hasLog ? restart(existing) : create(existing) } catch {
            throw namingReplacedFiles(error)
        }
        // Remove former databases that a replacement has renamed, but only after a successful restart. That proves that
        // the current database is the member's own, and not an empty one that etcd created when it found none.
        if hasLog { database.removeReplaced() }
        member.wasDamaged = (try? disk.exists(configuration.damageMarkerPath)) == true
        restoreIdentity(of: &member)
        if let bytes = files.log.directSectorBytes {
            lines.append(LogLine(.info, "writing the WAL with direct I/O", ["sector-bytes": "\(bytes)"]))
        }
        return (member, files)
    }

    var walDirectory: String { configuration.effectiveWALDirectory }
    var database: ReplaceableFile { ReplaceableFile(configuration.backendPath, on: disk) }

    // MARK: Directories

    private mutating func undoUnfinishedReplacement() throws(MemberError) {
        guard let aside = try attempt("use the data directory", { try database.asidePath() }) else { return }
        do throws(DiskError) {
            // Lock the renamed database before moving it back. A process that is still replacing it holds this lock.
            let file: any DiskFile = try disk.open(aside, .readWrite)
            defer { try? file.close() }
            try file.lock(.flock)
            try database.putBack()
        } catch {
            throw MemberError(error.reason == .locked ? .inUse : .disk, "cannot put \(aside) back: \(error)")
        }
        lines.append(LogLine(.warn, "put the backend file back after an interrupted replacement", ["path": aside]))
    }

    /// Adds advice to a corruption error if an interrupted replacement has left the member's database under another
    /// name. If etcd was started after that, it has created an empty database next to the real one.
    private func namingReplacedFiles(_ error: MemberError) -> MemberError {
        let names: [String] = ((try? disk.list(configuration.snapshotDirectory)) ?? [])
            .filter { $0.hasPrefix("db.martlet-aside.") }
        guard error.kind == .corruption, !names.isEmpty else { return error }
        return MemberError(
            error.kind,
            "\(error); but first move \(configuration.backendPath) away and start again: an interrupted replacement "
                + "has left the database as \(names.joined(separator: " or "))")
    }

    /// Refuses to start after an unfinished restore, because a new empty member would be mistaken for the restored one.
    private func refuseUnfinishedRestore() throws(MemberError) {
        var directory: String = configuration.dataDirectory
        while directory.hasSuffix("/") { directory.removeLast() }
        for path in [directory, directory + "/"].map({ $0 + DirectoryMarker.unfinishedRestore })
        where (try? disk.exists(path)) == true {
            throw MemberError(.dataDirectory, "a restore has not finished: run it again, or remove \(path)")
        }
    }

    private func prepareDirectories(hasBackend: Bool) throws(MemberError) {
        for directory in [
            configuration.dataDirectory, configuration.memberDirectory, configuration.snapshotDirectory,
        ] { try makeDirectory(directory) }
        if configuration.walDirectory != nil { try makeDirectory(parent(of: walDirectory)) }
        let probe = "\(configuration.dataDirectory)/.touch"
        do {
            do throws(DiskError) {
                try disk.open(probe, .truncate).close()
                try disk.remove(probe)
            } catch {
                // Two errors of this write test are harmless. Another member that starts in this directory may have
                // removed the test file. A full XFS cannot create a file, but a restart needs no new file.
                guard error.reason == .noSpace || error.reason == .notFound else { throw error }
            }
            // Keep the temporary files if the member has a WAL but no backend file. One of them may have been about to
            // replace the backend file, and is then the only copy of the data.
            if !hasBackend, try WriteAheadLog.exists(on: disk, directory: walDirectory) { return }
            // Remove incomplete databases from peers, and the files of interrupted defragmentations.
            for name in try disk.list(configuration.snapshotDirectory)
            where name.hasPrefix("tmp") || name.hasPrefix("db.tmp.") && name.dropFirst(7).first?.isNumber == true {
                try disk.remove("\(configuration.snapshotDirectory)/\(name)")
            }
        } catch {
            throw MemberError(.dataDirectory, "cannot write to data directory: \(error)")
        }
    }

    /// Creates a directory and its parents.
    private func makeDirectory(_ path: String) throws(MemberError) {
        do throws(DiskError) {
            if try disk.exists(path) {
                _ = try disk.list(path)
                return
            }
        } catch {
            throw MemberError(.dataDirectory, "cannot use \(path) as a directory: \(error)")
        }
        let above = parent(of: path)
        if above != path { try makeDirectory(above) }
        do throws(DiskError) {
            try disk.createDirectory(path)
            try disk.syncDirectory(above)
        } catch {
            if error.reason == .exists { return }
            throw MemberError(.dataDirectory, "cannot create data directory: \(error)")
        }
    }

    // MARK: A new member

    private mutating func create(_ existing: ExistingBackend?) throws(MemberError) -> (RestoredMember, OpenFiles) {
        let cluster = try initialCluster()
        let file: BackendFile
        if let existing { file = existing.file } else { file = try openBackendFile() }
        try prepare(file)
        let applier = try openStore(file, cluster)
        if existing != nil, applier.backend.consistentIndex > .zero {
            throw MemberError(
                .dataDirectory,
                "\(configuration.backendPath) holds the state up to entry \(applier.backend.consistentIndex), but there "
                    + "is no log in \(walDirectory); restore the log, or start from a snapshot")
        }
        try resetIdentity()
        let log: WriteAheadLog
        do {
            log = try WriteAheadLog.create(
                on: disk, clock: clock, directory: walDirectory,
                metadata: WALMetadata(memberID: cluster.localID, clusterID: cluster.id), options: walOptions)
        } catch {
            throw MemberError(.disk, "cannot create the log: \(error)")
        }
        lines.append(
            LogLine(
                .info, "starting local member",
                ["local-member-id": "\(cluster.localID)", "cluster-id": "\(cluster.id)"]))
        let node = try bootstrap(cluster)
        return (
            RestoredMember(
                localID: cluster.localID, clusterID: cluster.id, node: node, applier: applier,
                confState: ConfState(), snapshotIndex: .zero, assumedVersion: ServerVersion.etcd.majorMinor,
                logFile: log.tailPath),
            OpenFiles(log: log, snapshots: snapshotter, disk: disk, backend: file)
        )
    }

    /// The cluster that `--initial-cluster` describes, without its members: these are added through the log.
    func initialCluster() throws(MemberError) -> RaftCluster {
        if let joining = configuration.joining { return try joinedCluster(joining) }
        try configuration.validateInitialCluster(joins: false)
        let members = configuration.initialMembers.members
        guard let local = members.first(where: { $0.name == configuration.name }) else {
            preconditionFailure("validated, and \(configuration.name) is not in the initial cluster")
        }
        return RaftCluster(id: ClusterID(initialMembers: members.map(\.id)), localID: local.id)
    }

    func list(_ urls: [String]) -> String { urls.joined(separator: ",") }

    /// Returns a raft node whose log begins with the additions of the initial members, or an empty one for a member
    /// that joins.
    func bootstrap(_ cluster: RaftCluster) throws(MemberError) -> RawNode<MemoryStorage> {
        if configuration.joining != nil { return try blankNode(cluster) }
        let peers = configuration.initialMembers.members.sorted { $0.id < $1.id }.map {
            FoundingPeer(id: $0.id, context: Array($0.json.text.utf8))
        }
        do {
            var node = try RawNode(raftConfiguration(cluster.localID), storage: MemoryStorage())
            try node.bootstrap(peers)
            return node
        } catch {
            throw MemberError(.configuration, "cannot start raft: \(error)")
        }
    }

    // MARK: Raft

    func raftConfiguration(_ localID: MemberID) -> Config {
        var config = Config(id: localID, electionTicks: configuration.electionTicks, heartbeatTicks: 1)
        config.asyncStorageWrites = true
        config.maxSizePerMessage = configuration.appendMessageBytes
        config.maxCommittedSizePerReady = MemberLimits.appliedBytesPerReady
        config.maxUncommittedSize = MemberLimits.uncommittedLogBytes
        config.maxInflightMessages = 512
        config.maxInflightBytes = MemberLimits.inflightBytes
        config.checkQuorum = true
        config.checksQuorumEachTick = true
        config.ordersCampaigns = true
        config.outlastsShortPauses = true
        config.repeatsProbesEmpty = true
        config.omitsRepeatedAcknowledgements = true
        config.countsReaderForQuorum = true
        config.learnerForgetsSilentLeader = true
        config.preVote = configuration.preVote
        config.seed = seed
        config.log = raftLog
        #if DEBUG
            config.fault = configuration.raftFault
        #endif
        return config
    }

    // MARK: Files

    var walOptions: WriteAheadLog.Options {
        var options = WriteAheadLog.Options()
        options.syncs = !configuration.unsafeNoSync
        options.writesDirectly = configuration.writesLogDirectly
        options.segmentSize = configuration.logSegmentBytes
        options.keepsAllSegments = configuration.maxWALs == 0
        #if DEBUG
            options.trustsPageCache = configuration.has(.trustPageCache)
        #endif
        return options
    }

    var snapshotter: Snapshotter {
        Snapshotter(disk: disk, clock: clock, directory: configuration.snapshotDirectory)
    }

    private static let remedyForDamage: String =
        "replace this member, or start it with --resync-corrupt-member; if no other member is healthy, restore a "
        + "backup, or run `martletutl salvage`"

    /// Opens the backend file without writing to it, if it is there; creates it otherwise.
    mutating func openBackendFile() throws(MemberError) -> BackendFile {
        let start = clock.now()
        let file: BackendFile
        let rows: IndexedRows = configuration.rowReader(for: configuration.backendPath, on: disk)
        self.rows = rows
        do throws(BackendError) {
            file = try BackendFile.openUntouched(
                configuration.backendPath, on: disk, options: configuration.backendFileOptions, rows: rows)
        } catch .locked {
            throw MemberError(
                .inUse,
                "db file \(configuration.backendPath) is flocked by another process; stop it, or use another --data-dir"
            )
        } catch .disk(let reason) {
            throw MemberError(.disk, "failed to open database: \(reason)")
        } catch {
            throw MemberError(.corruption, "failed to open database: \(error); \(Self.remedyForDamage)")
        }
        if let openWarning = file.openWarning {
            lines.append(
                LogLine(.warn, "the backend file was damaged and could be used all the same", ["reason": openWarning]))
        }
        lines.append(
            LogLine(
                .info, "opened backend db", ["path": configuration.backendPath, "took": "\(clock.now() - start)"]))
        return file
    }

    /// Makes an open backend file ready for use.
    func prepare(_ file: BackendFile) throws(MemberError) {
        do {
            try file.createBuckets()
            // Sync the backend file's directory and its parents. An earlier run may have failed to sync them, and so
            // left a file name that is not durable.
            for directory in [
                configuration.snapshotDirectory, configuration.memberDirectory, configuration.dataDirectory,
            ] { try disk.syncDirectory(directory) }
            do throws(DiskError) { try disk.syncDirectory(parent(of: configuration.dataDirectory)) } catch {
                // The parent of a mount point may be inaccessible to this process, or may not support syncs.
                guard error.reason != .io else { throw error }
            }
        } catch {
            throw MemberError(.disk, "cannot use \(configuration.backendPath): \(error)")
        }
    }

    mutating func openStore(_ file: BackendFile, _ cluster: RaftCluster) throws(MemberError) -> Applier {
        do {
            let applier = try configuration.openApplier(try file.read(), rows: rows.take()?.take(), passwords) { _ in
                cluster
            }
            lines.append(LogLine(.info, "kvstore restored", ["current-rev": "\(applier.store.currentRevision)"]))
            return applier
        } catch {
            throw MemberError(
                .corruption, "cannot read \(configuration.backendPath): \(error); \(Self.remedyForDamage)")
        }
    }

    func attempt<Result>(_ what: String, _ body: () throws -> Result) throws(MemberError) -> Result {
        do { return try body() } catch { throw MemberError(.dataDirectory, "cannot \(what): \(error)") }
    }
}
