import MartletBackupFormat
import MartletBackupRecording
import MartletBackupRestoring
import Synchronization
import Testing

/// Which histories count as one cluster's, and so expire, in the model of `SharedStoreTests`.
@Suite struct LineageCheckTests {
    private let world: BackupWorld
    /// The first backup, which has sent revisions up to 7.
    private let host: BackupWorld.Host
    private let name: String

    init() throws {
        world = try BackupWorld()
        world.alwaysReviews = true
        host = try world.boot()
        try world.write(6, with: host)
        name = host.history
    }

    private var histories: Int { Set(world.store.files.map(BackupName.history(of:))).count }

    /// While no backup runs, the cluster or its twin gets beyond revision 7, and compacts.
    private func gap(toTwin isTwin: Bool = false) {
        if isTwin { world.become(BackupWorld.Cluster()) }
        for _ in 0..<20 { world.put() }
        world.compact()
    }

    private func outlastKeep(_ hosts: BackupWorld.Host...) throws {
        for _ in 0..<5 {
            world.wait(BackupWorld.keep / 2)
            for host in hosts {
                try world.record(host, snapshot: true)
                try world.keepHouse(host)
            }
        }
    }

    /// The refusal and the history must outlast the files of the writer that showed the conflict, and its host.
    private func expectLastingRefusal(keeping name: String, from writer: BackupWorld.Host) throws {
        for moves in [false, true] {
            if moves { gap() }
            try outlastKeep(moves ? world.boot() : writer)
            #expect(throws: RestoreRefusal.self) { try world.restore(.newest) }
            #expect(world.store.files.contains { $0.hasPrefix("\(name)/snapshot") })
        }
    }

    @Test(arguments: [false, true], [false, true]) func historiesOf040ExpireAfterAVerdict(isTwin: Bool, moves: Bool)
        throws
    {
        world.judges = false
        var last = host
        for isLast in [false, true] {
            gap(toTwin: isTwin && isLast)
            if isTwin, isLast { gap() }
            if moves { last = try world.boot() }
            try world.write(1, with: last)
        }
        try outlastKeep(last)
        #expect(histories == 3)
        if !isTwin { #expect(try world.restore(.newest) == world.cluster.state) }
        world.judges = true
        try outlastKeep(last)
        #expect(histories == (isTwin ? 3 : 1))
        #expect((try? world.restore(.newest)) == (isTwin ? nil : world.cluster.state))
    }

    @Test func noLostFileLosesTheVerdict() throws {
        gap(toTwin: true)
        try world.write(1, with: host)
        let whole = world.store.contents.withLock { $0.objects }
        for path in whole.keys where path.hasPrefix(host.history) {
            for left: [UInt8]? in [nil, [1]] {
                world.store.contents.withLock {
                    $0.objects = whole.merging([path: left ?? []]) { $1 }.filter { !$1.isEmpty }
                }
                #expect(throws: RestoreRefusal.self, "\(path)") { try world.restore(.newest) }
            }
        }
    }

    /// The last host sees only a cluster that is ahead of the first history, and cannot read that.
    @Test(arguments: [false, true]) func aMovedHostDoesNotHideThatTheClusterCameBackEmpty(isSeenEmpty: Bool) throws {
        world.isEncrypted = true
        if isSeenEmpty { world.become(BackupWorld.Cluster()) } else { gap(toTwin: true) }
        try world.write(1, with: host)
        gap()
        let moved = try world.boot()
        try outlastKeep(moved)
        #expect(throws: RestoreRefusal.self) { try world.restore(.newest) }
        #expect(try world.review(by: moved)?.conflicts.map(\.name) == [name] && histories == 3)
    }

    @Test func aTwinThatRanBesideTheOriginalNeverReplacesIt() throws {
        world.isEncrypted = true
        var twin = BackupWorld.Cluster(raftIndex: 99, puts: Array(100..<120), compacted: 21)
        let stray = try world.boot()
        try world.elsewhere(&twin) { try world.write(1, with: stray) }
        try world.write(1, with: host, each: 2 * Heartbeat.timeout)
        world.become(twin)
        try outlastKeep(stray)
        #expect(throws: RestoreRefusal.self) { try world.restore(.newest) }
        #expect(histories == 2)
    }

    @Test(arguments: [false, true]) func aLowerAuthRevisionIsNotForgotten(moves: Bool) throws {
        (world.isEncrypted, world.countsAuthRevisions) = (true, true)
        world.changeUsers()
        try world.write(1, with: host)
        world.become(.init(raftIndex: 99, puts: world.cluster.puts))
        gap()
        let writer = moves ? try world.boot() : host
        try world.record(writer)
        for _ in 0..<2 { world.changeUsers() }
        try expectLastingRefusal(keeping: name, from: writer)
    }

    @Test(arguments: [false, true]) func aTwinThatOvertakesTheOriginalStaysItsRival(isEncrypted: Bool) throws {
        world.isEncrypted = isEncrypted
        var twin = BackupWorld.Cluster(puts: [100])
        let stray = try world.boot()
        try world.elsewhere(&twin) { try world.write(1, with: stray) }
        try world.write(1, with: host)
        world.become(twin)
        try world.write(12, with: stray)
        try expectLastingRefusal(keeping: name, from: stray)
    }

    /// The cluster is reverted to the end of the first host, whose backup then goes on, or begins another history.
    @Test(arguments: [false, true], [false, true]) func aReturningHostKeepsWhatARevertHasLost(
        isEncrypted: Bool, hasGap: Bool
    ) throws {
        world.isEncrypted = isEncrypted
        let (image, other) = (world.cluster, try world.boot())
        try world.write(4, with: other)
        world.wait(Heartbeat.timeout)
        world.become(image)
        if hasGap {
            world.put()
            world.compact()
            try world.record(host)
        }
        for _ in 0..<8 { world.put() }
        try world.write(1, with: host)
        try expectLastingRefusal(keeping: other.history, from: host)
    }

    @Test func theHistoryThatEndedLastIsCompared() throws {
        try world.write(1, with: world.boot())
        let image = world.cluster
        try world.write(3, with: host)
        world.become(image)
        gap()
        try expectLastingRefusal(keeping: name, from: world.boot())
    }

    @Test(arguments: [false, true]) func aLaterVerdictMakesUpForAMissingOne(moves: Bool) throws {
        gap(toTwin: true)
        world.judges = false
        let unjudged = try world.boot()
        try world.write(1, with: unjudged)
        world.judges = true
        gap()
        try expectLastingRefusal(keeping: name, from: moves ? world.boot() : unjudged)
    }

    @Test func aSecondWriterDoesNotHideThatTheClusterCameBackEmpty() throws {
        world.become(BackupWorld.Cluster())
        let (first, second) = (try world.boot(), try world.boot())
        try world.write(10, with: first)
        try world.write(1, with: second)
        try world.write(1, with: first)
        #expect(throws: RestoreRefusal.self) { try world.restore(.newest) }
        try expectLastingRefusal(keeping: name, from: first)
    }

    /// The first writer has another key, and has died before a heartbeat with the checksum of its last revision.
    @Test(arguments: [0, 1]) func aReadableHistoryStandsInAtTheSameRevision(ahead: Int) throws {
        let other = try world.boot()
        try world.write(2, with: other)
        for _ in 0..<ahead { world.put() }
        try world.record(host, sending: false)
        let (writer, copier) = try #require(host.process)
        try copier.sendContinuation(writer.recentLines())
        let start = try #require(other.memory?.recording?.history)
        let state = try? world.store.locked(before: start) { try world.restore(.newest) }
        #expect(state == (ahead == 0 ? world.cluster.state : nil))
    }

    /// The only checksum that a listing shows, that of the heartbeat, is not of the other writer's last revision.
    @Test func twoEncryptedWritersOfABusyClusterAreNoRivals() throws {
        world.isEncrypted = true
        let other = try world.boot()
        try world.write(1, with: other)
        world.put()
        try world.record(other, sending: false)
        let (writer, copier) = try #require(other.process)
        try copier.sendContinuation(writer.recentLines())
        try world.write(1, with: host)
        #expect(try world.review(by: host)?.conflicts.isEmpty == true)
    }

    @Test func aRunningWriterExpiresItsOwnHistories() throws {
        let other = try world.boot()
        gap()
        try world.record(host)
        try world.keepHouse(host)
        for _ in 0..<3 {
            world.wait(BackupWorld.keep)
            try world.record(host)
            try world.record(other, snapshot: true)
            try world.keepHouse(other)
        }
        #expect(histories == 3)
        try outlastKeep(other)
        #expect(histories == 1)
    }

    @Test func theTimeWithoutABackupDoesNotCount() throws {
        world.wait(10 * BackupWorld.keep)
        let moved = try world.boot()
        try world.write(3, with: moved, each: BackupWorld.keep / 4)
        #expect(histories == 2)
        try world.write(3, with: moved, each: BackupWorld.keep / 4)
        #expect(histories == 1)
    }
}
