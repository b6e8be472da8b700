internal import Base
internal import MartletApply
internal import MartletBackend
internal import MartletBolt
internal import MartletMVCC
internal import MartletMembership
internal import MartletPlatformLinux
internal import Platform

/// Recovers from a lost quorum, by turning a surviving member's data directory into that of a new single-member
/// cluster. The new cluster has another ID, so it refuses the old members. The survivor's files are kept unchanged
/// under other names.
package struct Recovery {
    package struct Outcome {
        package let newCluster: Restore.NewCluster
        /// The surviving member's last revision, before any revision bump.
        package let revision: Int64
        /// The directories to which the surviving member's original files were moved.
        package let copies: [String]
    }

    static let copyMark: String = ".before-"
    private static let stagingMark: String = ".recovering"

    package var name: String
    package var peerURLs: [String]
    /// The amount to add to the revision, or nil for the default of `RevisionBump`.
    package var revisionBump: UInt64?
    private let survivor: Survivor
    private let disk: LinuxDisk = LinuxDisk()

    package init(_ survivor: Survivor) {
        self.survivor = survivor
        name = survivor.name
        peerURLs = survivor.peerURLs
    }

    /// Runs the recovery. After an error, the data directory is either unchanged or in a state that a server refuses to
    /// start in.
    package func run(progress: Progress = { _, _ in }) throws -> Outcome {
        let member: String = "\(survivor.directory)/member"
        // The old `member` directory will be renamed. A mount point would move along with it, and after the next boot
        // would be mounted over the new WAL.
        if let mount = [member, member + "/wal"].first(where: disk.isMountPoint) {
            throw OperationError(
                "\(mount) is a mount point: mount the log elsewhere and name it with --wal-dir, or recover a copy")
        }
        var restore: Restore = Restore(dataDirectory: member + Self.stagingMark)
        restore.walDirectory = survivor.walDirectory.map { "\($0)/\(Self.stagingMark)" }
        restore.name = name
        restore.peerURLs = peerURLs.joined(separator: ",")
        restore.initialCluster = peerURLs.map { "\(name)=\($0)" }.joined(separator: ",")
        restore.clusterToken = "\(UInt64.random(in: 0 ... .max))"
        restore.revisionBump = revisionBump ?? BumpRule.fallback
        if revisionBump == nil { restore.bumpTarget = RevisionBump.clockRevision }
        let cluster: RaftCluster = try restore.newCluster()
        let staged: [String] = [restore.dataDirectory, restore.walDirectory].compactMap(\.self)
        let beside: String? = survivor.walDirectory.map { $0 + Self.stagingMark }
        for case let path? in staged + [beside] where try disk.exists(path) { try disk.removeTree(path) }
        var revision: Int64 = 0
        let newCluster: Restore.NewCluster = try restore.build(from: survivor.database.path) { database in
            try survivor.copyDatabase(to: database, progress: progress)
            revision = try applyEntries(to: database)
            return cluster
        }
        for path in staged { try copyAccess(to: path) }
        // The WAL directory cannot be renamed if it is a mount point, or if the user may not write its parent. In that
        // case the new WAL stays inside it, and the files are replaced one by one.
        var isLogFixed: Bool = false
        if let inside = restore.walDirectory, let beside {
            try? disk.rename(inside, to: beside)
            isLogFixed = try disk.exists(inside)
        }

        // Between moving the old `member` directory away and moving the new one in, there is none. A directory with
        // this special name keeps a server from bootstrapping an empty member meanwhile.
        let mark: String = "\(survivor.directory)/\(DirectoryMarker.unfinishedRestore)"
        try move(restore.dataDirectory, to: mark)
        let suffix: String =
            Self.copyMark + RFC3339.text(milliseconds: LinuxClock().unixMilliseconds()).filter { !"-:.".contains($0) }
        var copies: [String] = [member + suffix]
        do { try move(member, to: member + suffix) } catch let error as DiskError
            where error.reason == .permissionDenied
        {
            // SMB cannot rename a directory that has an open file, so the locked database is closed first. The lock is
            // not needed there: the rename would fail if a server had opened the database.
            survivor.release()
            try move(member, to: member + suffix)
        }
        if let log = survivor.walDirectory, isLogFixed {
            copies.append("\(log)/wal\(suffix)")
            try replaceFiles(of: log, by: "\(log)/\(Self.stagingMark)", keepingThemIn: "\(log)/wal\(suffix)")
        } else if let log = survivor.walDirectory, let beside {
            copies.append(log + suffix)
            try move(log, to: log + suffix)
            try move(beside, to: log)
        }
        try move("\(mark)/member", to: member)
        try disk.removeTree(mark)
        try disk.syncDirectory(survivor.directory)
        return Outcome(newCluster: newCluster, revision: revision, copies: copies)
    }

    /// Moves the WAL files in `log` to `copy`, and those in `staged` to `log`. The new WAL is a single file, so it
    /// appears atomically.
    private func replaceFiles(of log: String, by staged: String, keepingThemIn copy: String) throws {
        try disk.createDirectories(copy)
        try disk.copyAccess(from: staged, to: copy)
        for (source, target) in [(log, copy), (staged, log)] {
            for name in try disk.list(source) where name.hasSuffix(".wal") {
                try move("\(source)/\(name)", to: "\(target)/\(name)")
            }
        }
        try disk.removeTree(staged)
    }

    /// Applies the surviving member's remaining WAL entries to the database at `path`. The new member cannot apply them
    /// itself: after a revision bump they would get other revisions, and transactions that compare revisions would
    /// fail. Entries after the WAL's commit index are included, because the commit index is written late.
    /// - Returns: the revision after the last entry.
    private func applyEntries(to path: String) throws -> Int64 {
        let file: BackendFile = try DatabaseFile(path, lockTimeout: .zero).openBackend(writing: true)
        defer { try? file.close() }
        try file.createBuckets()
        let backend: BufferedBackend = try BufferedBackend(try file.read())
        let applier: Applier = try Applier(
            KeyValueStore(backend), cluster: survivor.cluster, limits: ApplyLimits(quotaBytes: 0),
            hashPassword: { LinuxPasswords().bcrypt($0, salt: $1, cost: 10) })
        try applier.replay(survivor.entries, learnerLimit: RaftCluster.defaultLearnerLimit, into: file)
        return applier.store.currentRevision
    }

    /// Gives `path` and everything in it the owner and permissions of the member's original files, because root may be
    /// running the recovery for the server's user.
    private func copyAccess(to path: String) throws {
        let names: [String]? = try? disk.list(path)
        try disk.copyAccess(from: names == nil ? survivor.database.path : "\(survivor.directory)/member", to: path)
        for name in names ?? [] { try copyAccess(to: "\(path)/\(name)") }
    }

    private func move(_ source: String, to destination: String) throws {
        try disk.rename(source, to: destination)
        try disk.syncDirectory(parent(of: destination))
    }
}
