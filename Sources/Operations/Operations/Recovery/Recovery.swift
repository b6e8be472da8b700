internal import Base
internal import MartletApply
internal import MartletBackend
internal import MartletBolt
internal import MartletMVCC
internal import MartletMemberCore
internal import MartletMemberRuntime
internal import MartletMembership
internal import MartletPlatformLinux
internal import Platform
internal import RaftCore

/// Turns a survivor's directory into that of a new cluster of one. The new cluster has another ID, so it refuses the
/// old members, and the survivor's files are kept as they were.
package struct Recovery {
    package struct Outcome {
        package let founded: Restore.Founded
        /// The survivor's last one, before a bump.
        package let revision: Int64
        /// Where the survivor's files are now.
        package let copies: [String]
    }

    static let copyMark: String = ".before-"
    private static let stagingMark: String = ".recovering"

    package var name: String
    package var peerURLs: [String]
    package var revisionBump: UInt64 = 0
    private let survivor: Survivor
    private let disk: LinuxDisk = LinuxDisk()

    package init(_ survivor: Survivor) {
        self.survivor = survivor
        name = survivor.name
        peerURLs = survivor.peerURLs
    }

    /// After an error the directory is as it was, or a server refuses it.
    package func run(progress: Progress = { _, _ in }) throws -> Outcome {
        let member: String = "\(survivor.directory)/member"
        // The mount would move along with the old member, and cover the new log after the next boot.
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
        restore.revisionBump = revisionBump
        let cluster: RaftCluster = try restore.newCluster()
        let staged: [String] = [restore.dataDirectory, restore.walDirectory].compactMap(\.self)
        let beside: String? = survivor.walDirectory.map { $0 + Self.stagingMark }
        for case let path? in staged + [beside] where try disk.exists(path) { try disk.removeTree(path) }
        var revision: Int64 = 0
        let founded: Restore.Founded = try restore.build(from: survivor.database.path) { database in
            try survivor.copyDatabase(to: database, progress: progress)
            revision = try applyEntries(to: database)
            return cluster
        }
        for path in staged { try copyAccess(to: path) }
        // A mount point cannot be renamed, nor a directory in one that the user may not write.
        var isLogFixed: Bool = false
        if let inside = restore.walDirectory, let beside {
            try? disk.rename(inside, to: beside)
            isLogFixed = try disk.exists(inside)
        }

        // Between the renames there is no member, and the mark keeps a server from founding an empty one.
        let mark: String = "\(survivor.directory)/\(MemberConfiguration.unfinishedRestore)"
        try move(restore.dataDirectory, to: mark)
        let suffix: String =
            Self.copyMark + RFC3339.text(milliseconds: LinuxClock().unixMilliseconds()).filter { !"-:.".contains($0) }
        var copies: [String] = [member + suffix]
        do { try move(member, to: member + suffix) } catch let error as DiskError
            where error.reason == .permissionDenied
        {
            // SMB renames no directory that has an open file. For that reason it needs no lock against a server.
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
        return Outcome(founded: founded, revision: revision, copies: copies)
    }

    /// The new log is one file, so it takes its place at once.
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

    /// They are applied here, not by the new member: behind a bump they would get other revisions, and transactions
    /// that compare these would fail. Entries behind the log's commit index count, because that is written late.
    /// - Returns: the revision behind them.
    private func applyEntries(to path: String) throws -> Int64 {
        let file: BackendFile = try DatabaseFile(path, patience: .zero).openBackend(writing: true)
        defer { try? file.close() }
        try file.createBuckets()
        let backend: BufferedBackend = try BufferedBackend(try file.read())
        let applier: Applier = try Applier(
            KeyValueStore(backend), cluster: survivor.cluster, limits: ApplyLimits(quotaBytes: 0),
            hashPassword: { LinuxPasswords().bcrypt($0, salt: $1, cost: 10) })
        func commit() throws { if let batch = backend.freeze() { backend.committed(try batch.write(to: file)) } }
        let header: ResponseHeader = ResponseHeader(
            clusterID: survivor.cluster.id, memberID: survivor.cluster.localID, term: .zero)
        for entry in survivor.entries {
            if entry.type == .normal {
                var budget = ReadBudget(units: .max)
                var response: [UInt8] = []
                _ = try applier.apply(entry, header: header, &budget, isAwaited: { _ in false }, into: &response)
            } else {
                var replay: MembershipReplay = MembershipReplay(from: applier.cluster)
                replay.apply(entry)
                applier.cluster = replay.cluster
            }
            if backend.needsCommit { try commit() }
        }
        try commit()
        return applier.store.currentRevision
    }

    /// Root may be the one who does this for the server's user.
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
