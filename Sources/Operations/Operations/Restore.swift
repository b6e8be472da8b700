internal import Base
internal import MartletBackend
internal import MartletBolt
internal import MartletMVCC
package import MartletMembership
internal import MartletPlatformLinux
internal import MartletSnapshotStore
package import MartletStreams
internal import MartletWAL
internal import Platform
internal import RaftCore

/// Creates the data directory of one initial member of a new cluster from a snapshot. Set the properties, and then call
/// `run`. Without `useDefaultBump`, the IDs and rows are the same as etcdutl's, so each member may be restored by
/// either tool.
package struct Restore {
    package var name: String = "default"
    package var dataDirectory: String
    package var walDirectory: String?
    /// The member's peer URLs. This property, `initialCluster` and `clusterToken` have the syntax of the server's
    /// flags.
    package var peerURLs: String = "http://localhost:2380"
    package var initialCluster: String = "default=http://localhost:2380"
    package var clusterToken: String = "etcd-cluster"
    package var checksHash: Bool = true
    /// Whether a database that this version of Martlet would not open is refused.
    package var checksVersion: Bool = false
    /// The amount to add to the snapshot's revision. If it is not 0, all earlier revisions are marked as compacted.
    package var revisionBump: UInt64 = 0
    /// If this revision exceeds both `revisionBump` and the snapshot's revision, the restored cluster starts at it, and
    /// `revisionBump` is not added.
    package var bumpTarget: Int64 = 0
    /// Whether the bumped revision enters the new cluster's IDs.
    private var derivesIDsFromRevision: Bool = false
    /// The committed requests that the snapshot lacks, which are written to the new WAL.
    var requests: [[UInt8]] = []

    private let disk: LinuxDisk = LinuxDisk()

    package init(dataDirectory: String) { self.dataDirectory = dataDirectory }

    /// Chooses the bump for a restore whose operator has given none. Call this after setting the members.
    ///
    /// A lone member follows the clock. Several members must get the same revision at different times, so they add a
    /// fixed number. That revision enters the IDs, so members that were restored to another one, as by etcdutl, are
    /// refused instead of diverging.
    /// - Returns: whether the revision follows the clock, and so exceeds that of earlier restores of the same snapshot.
    package mutating func useDefaultBump() throws -> Bool {
        let isAlone: Bool = try newCluster().members.count == 1
        revisionBump = BumpRule.fallback
        if isAlone { bumpTarget = RevisionBump.clockRevision }
        derivesIDsFromRevision = true
        return isAlone
    }

    /// Returns the bump with which a restore of the same snapshot starts above every earlier one.
    /// - Parameter revision: the revision that this restore has reached by adding `revisionBump`.
    package func bumpOfAnotherRestore(after revision: Int64) -> UInt64 {
        UInt64(RevisionBump.start(above: revision) - revision) + revisionBump
    }

    /// The result of a restore: the new member and cluster IDs in hexadecimal, and the revision if it was bumped.
    package typealias NewCluster = (member: String, cluster: String, revision: Int64?)

    /// Restores the snapshot file at `path`, which is only read. If this throws or the process is killed, there is no
    /// data directory.
    @discardableResult package func run(from path: String, progress: Progress = { _, _ in }) throws -> NewCluster {
        let cluster: RaftCluster = try newCluster()
        let snapshot: SnapshotReader = try SnapshotReader(path)
        try check(snapshot)
        return try build(from: path) { database in
            try copy(snapshot, to: database, progress: progress)
            return cluster
        }
    }

    /// Restores a snapshot from a stream, for a snapshot that can be read only once, or is compressed or encrypted.
    package func run(from source: any ByteSource, named name: String, identities: [AgeIdentity]) throws -> NewCluster {
        let cluster: RaftCluster = try newCluster()
        return try build(from: name) { database in
            let file: any DiskFile = try disk.open(database, .truncate)
            var size: Int64 = 0
            do {
                try Packing.unpack(source, with: identities) { piece in
                    try file.write(piece.span.bytes, at: size)
                    size += Int64(piece.count)
                }
            } catch let error as MalformedBytes {
                throw OperationError("\(name) cannot be used: \(error)")
            }
            do {
                let snapshot: SnapshotReader = try SnapshotReader(file)
                try check(snapshot)
                if checksHash { try snapshot.read(verifying: true, progress: { _, _ in }) { _, _ in } }
                try file.truncate(to: snapshot.size)
            } catch {
                throw OperationError("\(error)".replacing(database, with: name))
            }
            try file.sync()
            try file.close()
            return cluster
        }
    }

    /// Creates the data directory around the backend file that `fill` writes.
    /// - Parameters:
    ///   - path: the name of the source in error messages.
    ///   - fill: writes and syncs the backend file at the path that it is given.
    package func build(from path: String, fill: (String) throws -> RaftCluster) throws -> NewCluster {
        let target: String = disk.absolutePath(dataDirectory)
        let logTarget: String = disk.absolutePath(walDirectory ?? "\(target)/member/wal")
        guard !(target + "/").hasPrefix(logTarget + "/") else {
            throw OperationError("the data directory must not be the log's directory, nor lie in it")
        }
        let data: StagedDirectory = try StagedDirectory(for: target, flag: "data-dir")
        var log: StagedDirectory?
        do {
            if !logTarget.hasPrefix(target + "/") { log = try StagedDirectory(for: logTarget, flag: "wal-dir") }
            let snapshots: String = "\(data.path)/member/snap"
            try disk.createDirectories(snapshots)
            var cluster: RaftCluster = try fill("\(snapshots)/db")
            let revision: Int64?
            do { revision = try adopt("\(snapshots)/db", by: &cluster) } catch {
                throw OperationError("\(error)".replacing("\(snapshots)/db", with: path))
            }
            try writeLog(of: cluster, in: log?.path ?? data.path + logTarget.dropFirst(target.count), snapshots)
            try log?.publish()
            try data.publish()
            return ("\(cluster.localID)", "\(cluster.id)", revision)
        } catch {
            log?.discard()
            data.discard()
            throw error
        }
    }

    /// Returns the membership and the IDs of the new cluster.
    /// - Parameter origin: text that is appended to the cluster token, and so changes the IDs.
    package func newCluster(origin: String = "") throws -> RaftCluster {
        let advertised: [ServerURL] = try ServerURL.list(peerURLs)
        let listed: [InitialCluster.Pair] = try InitialCluster.parse(initialCluster)
        var initial: InitialMembers = InitialMembers(
            listed.map { InitialMember(name: $0.name, peerURL: $0.url.description) }, token: clusterToken + origin,
            name: name, peerURLs: advertised.map(\.description))
        if !initial.advertisesAsListed {
            // Host names are resolved, because a peer URL may have a name in one flag and that name's IP address in the
            // other flag (`--initial-cluster`, `--initial-advertise-peer-urls`).
            for url in advertised + listed.filter({ $0.name == name }).map(\.url)
            where !url.isUnixSocket && url.host != "localhost" && !IPAddress.isValid(url.host) {
                guard let address = try? NameService.address(of: url.host) else { continue }
                let host: String = address.contains(":") ? "[\(address)]" : address
                initial.resolvedURLs[url.description] = "\(url.scheme)://\(host):\(url.port)"
            }
        }
        try initial.validate(joins: false)
        let members: [ClusterMember] = initial.members.sorted { $0.id < $1.id }
        return RaftCluster(
            id: ClusterID(initialMembers: members.map(\.id)), localID: try initial.localID(), members: members)
    }

    private func check(_ snapshot: SnapshotReader) throws {
        if snapshot.hasChecksum { return }
        guard !checksHash else {
            throw OperationError(
                "snapshot missing hash but --skip-hash-check=false: \(snapshot.file.path) is cut short, or is a copy "
                    + "of a member's file")
        }
        // Takes the file's lock, because a copy of a database that a server is writing would mix pages of several
        // commits.
        do throws(DiskError) { try snapshot.file.lock(.flock) } catch {
            guard error.reason == .locked else { return }
            throw OperationError("\(snapshot.file.path) is in use; stop the server, or use `snapshot save`")
        }
    }

    private func copy(_ snapshot: SnapshotReader, to path: String, progress: Progress) throws {
        let file: any DiskFile = try disk.open(path, .truncate)
        try snapshot.read(verifying: checksHash, progress: progress) { try file.write($0.span.bytes, at: $1) }
        try file.sync()
        try file.close()
    }

    /// Replaces the membership and the consistent index in the database by those of the new cluster.
    /// - Parameter cluster: gets other IDs if these depend on the revision.
    /// - Returns: the new revision if it was bumped, and otherwise nil.
    private func adopt(_ path: String, by cluster: inout RaftCluster) throws -> Int64? {
        let database: Database = try DatabaseFile(path, lockTimeout: .zero).open(writing: true)
        defer { try? database.close() }
        if checksVersion { try checkVersion(of: database, at: path) }
        let revision: Int64? = revisionBump > 0 ? try bumpedRevision(of: database) : nil
        if derivesIDsFromRevision, let revision { cluster = try newCluster(origin: "/revision/\(revision)") }
        let transaction: WriteTransaction = try database.beginWrite()
        defer { transaction.rollback() }
        for bucket in [BackendBucket.members, .membersRemoved] where try transaction.bucket(bucket.nameBytes) != nil {
            try transaction.deleteBucket(bucket.nameBytes)
        }
        for bucket in BackendBucket.shared { try transaction.createBucketIfMissing(bucket.nameBytes) }
        for member in cluster.members {
            try transaction.put(
                Array("\(member.id)".utf8), Array(member.json.text.utf8), in: BackendBucket.members.nameBytes)
        }
        for (key, number) in [(MetaKey.consistentIndex, cluster.members.count), (MetaKey.term, 1)] {
            var value: [UInt8] = []
            value.append(bigEndian: UInt64(number))
            try transaction.put(key, value, in: BackendBucket.meta.nameBytes)
        }
        if let revision { try transaction.bumpRevision(to: revision) }
        try transaction.commit()
        return revision
    }

    private func checkVersion(of database: Database, at path: String) throws {
        let transaction = try database.beginRead()
        defer { transaction.close() }
        let versions = [
            try DatabaseFile.storageVersion(in: transaction),
            try DatabaseFile.semanticVersion(Array("clusterVersion".utf8), in: .cluster, transaction),
        ]
        guard let version = versions.compactMap(\.self).max(), version.majorMinor > ServerVersion.etcd else { return }
        throw OperationError(
            "\(path) is from etcd \(version), which Martlet cannot open: restore it with that release's etcdutl, "
                + "start its etcd, and \(ServerVersion.downgradeAdvice)")
    }

    /// Returns the revision after the bump. As in etcdutl, the bump is added to the revision of the newest row,
    /// although a compaction may have removed newer rows.
    private func bumpedRevision(of database: Database) throws -> Int64 {
        let version: ReadTransaction = try database.beginRead()
        defer { version.close() }
        func revision(_ key: [UInt8]?) throws -> Int64 {
            guard let key else { return 0 }
            guard let row = RowKey(key.span.bytes) else {
                throw OperationError("a revision of the snapshot is damaged")
            }
            return row.revision.main
        }
        var cursor: Cursor? = try version.bucket(BackendBucket.key.nameBytes)?.cursor()
        let newest: Int64 = try revision(try cursor?.last() == true ? cursor?.key : nil)
        let compacted: Int64 = try revision(
            version.bucket(BackendBucket.meta.nameBytes)?.get(MetaKey.scheduledCompactRevision))
        if BumpRule.startsAt(bumpTarget, above: max(newest, compacted), ratherThanAdding: revisionBump),
            bumpTarget <= RowKey.mainLimit / 2
        {
            return bumpTarget
        }
        // Half of the range of revisions is left for the new cluster's writes.
        guard Int128(newest) + Int128(revisionBump) <= RowKey.mainLimit / 2 else {
            throw OperationError("--bump-revision is too large: the revision must stay below \(RowKey.mainLimit / 2)")
        }
        guard newest + Int64(revisionBump) >= compacted else {
            throw OperationError(
                "--bump-revision must be above \(compacted - newest) to raise this snapshot's revision")
        }
        return newest + Int64(revisionBump)
    }

    /// Writes the new member's WAL, whose first entries add the members, and a raft snapshot at the last of those
    /// entries.
    private func writeLog(of cluster: RaftCluster, in directory: String, _ snapshots: String) throws {
        var entries: [Entry] = cluster.members.map {
            ConfChange(type: .addNode, nodeID: $0.id, context: Array($0.json.text.utf8)).entry
        }
        let bootstrap: SnapshotMetadata = SnapshotMetadata(
            confState: ConfState(voters: cluster.members.map(\.id)), index: .zero + entries.count, term: Term(1))
        entries += requests.map { Entry(term: .zero, index: .zero, data: $0) }
        for position in entries.indices {
            entries[position].term = bootstrap.term
            entries[position].index = .zero + position + 1
        }
        try disk.createDirectories(parent(of: directory))
        let log: WriteAheadLog = try WriteAheadLog.create(
            on: disk, clock: LinuxClock(), directory: directory,
            metadata: WALMetadata(memberID: cluster.localID, clusterID: cluster.id))
        let state: HardState = HardState(
            term: bootstrap.term, vote: cluster.members[0].id, commit: .zero + entries.count)
        _ = try log.save(hardState: state, entries: entries, sync: true)
        _ = try Snapshotter(disk: disk, clock: LinuxClock(), directory: snapshots)
            .save(Snapshot(data: cluster.v2StoreSnapshot, metadata: bootstrap))
        _ = try log.saveSnapshot(
            WALSnapshot(index: bootstrap.index, term: bootstrap.term, confState: bootstrap.confState))
        try log.close()
        try disk.syncDirectory(snapshots)
    }
}
