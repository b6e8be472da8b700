internal import Base
internal import MartletApply
internal import MartletBackend
internal import MartletMembership
internal import MartletPlatformLinux
internal import MartletWAL
internal import Platform
internal import RaftCore

/// The data directory of a stopped member whose cluster has lost its quorum, opened as the input of a `Recovery`. This
/// object locks the database, so no server can start in the directory while it exists.
package final class Survivor {
    private static let blockBytes: Int = 1 << 20

    package let directory: String
    package let memberID: String
    package let clusterID: String
    /// The member's name, or an empty string if the stored membership does not have it.
    package let name: String
    package let peerURLs: [String]
    /// The term of the last entry that the member still has. `index` is that entry's index.
    package let term: UInt64
    package let index: UInt64
    /// The entries that the WAL has lost, or nil if the WAL is not damaged.
    package let loss: LogLoss?
    /// Whether the WAL ends in the middle of a record.
    package let isTorn: Bool
    package let isQuarantined: Bool
    package let isVoter: Bool
    /// The number of voters in the member's cluster.
    package let voters: Int
    /// The other members of the cluster.
    package let others: [(id: String, name: String, peerURLs: [String])]

    /// The separate WAL directory, or nil if the WAL is in the data directory.
    let walDirectory: String?
    let database: DatabaseFile
    /// The membership as the backend stores it, without the changes in `entries`.
    let cluster: RaftCluster
    /// The entries that the backend lacks, committed or not.
    let entries: [Entry]
    /// The open, locked backend file, or nil after `release`.
    private var file: BackendFile?

    package init(_ directory: String, walDirectory: String?, lockTimeout: Duration) throws {
        let disk: LinuxDisk = LinuxDisk()
        let mark: String = "\(directory)/\(DirectoryMarker.unfinishedRestore)"
        guard try !disk.exists(mark) else {
            throw OperationError(
                "a restore or a recovery has not finished in \(directory): move each directory whose name ends in "
                    + "\(Recovery.copyMark)TIME back to its place (of one inside the log's directory, its files), remove "
                    + "\(mark), and try again")
        }
        let usual: String = disk.absolutePath("\(directory)/member/wal")
        let logDirectory: String = walDirectory.map(disk.absolutePath) ?? usual
        self.directory = directory
        self.walDirectory = logDirectory == usual ? nil : logDirectory
        database = DatabaseFile(inDirectory: directory, lockTimeout: lockTimeout)
        // The database is opened for writing only because a writer's lock keeps a second recovery out. If the file is
        // read-only, it is opened for reading, so that it can still be compared with other members' data.
        let file: BackendFile = try database.openBackend(writing: (try? disk.open(database.path, .readWrite)) != nil)
        self.file = file
        let backend: BufferedBackend = try BufferedBackend(try file.read())
        let log: StoredLog = try Self.readLog(logDirectory, beside: database.path, backend.consistentIndex)
        loss = log.loss
        isTorn = log.isTorn
        guard let owner = log.owner else { throw OperationError("\(logDirectory) has no log") }
        // Entries of an older term that follow a leader's snapshot are dropped, because the snapshot has replaced them.
        entries = log.entries.filter { $0.index <= log.snapshot.index || $0.term >= log.snapshot.term }
        let covered: (Term, LogIndex) = (log.snapshot.term, log.snapshot.index)
        let end: (term: Term, index: LogIndex) = log.end < covered ? covered : log.end
        let reachesSnapshot: Bool =
            log.snapshot.index <= backend.consistentIndex
            || entries.contains { $0.index == log.snapshot.index && $0.term == log.snapshot.term }
        guard reachesSnapshot, entries.count == max(end.index, backend.consistentIndex) - backend.consistentIndex else {
            throw OperationError("the log does not continue \(database.path); start and stop the server, and try again")
        }
        cluster = try RaftCluster(id: owner.clusterID, localID: owner.memberID, recoveringFrom: backend)
        var replay: MembershipReplay = MembershipReplay(from: cluster)
        for entry in entries { replay.apply(entry) }
        let own: ClusterMember? = replay.cluster.local ?? cluster.local
        guard own != nil || cluster.removed.contains(owner.memberID) || logDirectory == usual else {
            throw OperationError(
                "\(logDirectory) is the log of member \(owner.memberID), which \(database.path) does not know")
        }
        memberID = "\(owner.memberID)"
        clusterID = "\(owner.clusterID)"
        name = own?.name ?? ""
        peerURLs = own?.peerURLs ?? []
        isVoter = replay.cluster.local?.isLearner == false
        // A damaged WAL may end before the backend's last applied entry, so the later of the two counts.
        term = (end.index < backend.consistentIndex ? max(end.term, backend.consistentTerm) : end.term).rawValue
        index = max(end.index, backend.consistentIndex).rawValue
        isQuarantined = try backend.get(MartletKey.quarantine, in: .martlet) != nil
        voters = replay.cluster.members.count { !$0.isLearner }
        others = replay.cluster.members.filter { $0.id != owner.memberID }.map { ("\($0.id)", $0.name, $0.peerURLs) }
    }

    private static func readLog(_ directory: String, beside path: String, _ applied: LogIndex) throws -> StoredLog {
        do { return try StoredLog(directory, after: applied) } catch let error as WALError {
            switch error {
            case .disk, .notFound: throw error
            default:
                throw OperationError(
                    "cannot read the log in \(directory): \(error); if no other member has survived, `martletutl "
                        + "snapshot restore --skip-hash-check \(path)` goes on without the entries behind \(applied)")
            }
        }
    }

    deinit { release() }

    /// Writes and syncs a copy of the backend file. It reads through the descriptor that holds the lock, as SMB
    /// requires.
    func copyDatabase(to path: String, progress: Progress) throws {
        guard let source = try file?.beginCopy(named: "recovery") else { preconditionFailure("a released survivor") }
        defer { source.close() }
        let target: any DiskFile = try LinuxDisk().open(path, .truncate)
        for offset in stride(from: 0, to: source.size, by: Self.blockBytes) {
            let block: [UInt8] = try source.read(at: offset, count: Self.blockBytes)
            try target.write(block.span.bytes, at: offset)
            progress(offset + Int64(block.count), source.size)
        }
        try target.sync()
        try target.close()
    }

    /// Closes and unmaps the backend file, so a server can start in the directory again.
    func release() { try? file.take()?.close() }

    /// Returns the member that raft would elect among `survivors`. Its log has every committed entry that any of them
    /// has.
    package static func furthest(of survivors: [Survivor]) throws -> Survivor {
        guard Set(survivors.map(\.clusterID)).count == 1 else {
            let clusters: [String] = survivors.map { "\($0.directory) of \($0.clusterID)" }
            throw OperationError("these are members of different clusters: \(clusters.joined(separator: ", "))")
        }
        guard let best = survivors.filter({ !$0.isQuarantined }).max(by: { ($0.term, $0.index) < ($1.term, $1.index) })
        else { throw OperationError("the data of a member in quarantine are wrong: use another survivor, or a backup") }
        return best
    }
}
