import MartletBackupFormat
import MartletBackupRecording
import MartletBackupRestoring
import MartletBackupStores
import MartletOperations
import Synchronization
import Testing

/// What `backup prune` and the expiry must leave, in the model of `SharedStoreTests`.
@Suite struct RemovalTests {
    private static let day: Int64 = 86_400_000

    private let world: BackupWorld
    /// The first backup, which has sent revisions up to 7.
    private let host: BackupWorld.Host
    private let name: String

    init() throws {
        world = try BackupWorld()
        host = try world.boot()
        try world.write(6, with: host)
        try world.beat(host, isFinal: true)
        name = BackupName.history(host.memory?.recording?.history ?? 0)
    }

    private func plan(_ selection: FormerHistories.Selection) throws -> FormerHistories {
        try FormerHistories(selection, at: BackupLocation(world.store), now: world.now)
    }

    /// Prunes the first history by age and by name.
    private func expectItStays(because reason: String) throws {
        let before = world.store.list()
        for selection in [FormerHistories.Selection.before(.max), .named([name])] {
            try? plan(selection).remove { _, _ in }
            #expect(world.store.list() == before)
        }
        #expect(try plan(.named([name])).doubts.map { $0.contains(reason) } == [true])
        #expect(try plan(.named([name], force: true)).histories.map(\.name) == [name])
    }

    /// Restores the cluster under its own ID, or empties it if no put is left.
    /// - Returns: a new host, which has recorded one more put.
    private func goBack(toPuts count: Int) throws -> BackupWorld.Host {
        world.stop(host)
        world.wait(2 * Heartbeat.timeout)
        world.become(BackupWorld.Cluster(raftIndex: count > 0 ? 1 : 4, puts: Array(world.cluster.puts[..<count])))
        let next = try world.boot()
        try world.write(1, with: next)
        return next
    }

    private func outlastKeep(_ host: BackupWorld.Host) throws {
        for _ in 0..<3 {
            try world.record(host, snapshot: true)
            try world.keepHouse(host)
            world.wait(BackupWorld.keep + 1000)
        }
    }

    @Test(arguments: [(1, 0), (1, 7), (1, 20), (2, 20)])
    func pruneKeepsTheHistoryOfAnEmptiedOrAnotherCluster(id: Int, puts: Int) throws {
        world.become(BackupWorld.Cluster(id: UInt64(id)))
        for _ in 0..<puts { world.put() }
        let other = try world.boot()
        try world.record(other)
        try world.keepHouse(other)
        try expectItStays(because: "has revision 7")
    }

    @Test(arguments: [0, 3], [0, day]) func pruneKeepsAWriterThatIsNotBehind(lead: Int, othersClock: Int64) throws {
        let other = try world.boot()
        other.clockOffset = othersClock
        try world.write(1, with: other)
        try world.record(host)
        try world.write(lead, with: host)
        #expect(throws: OperationError.self) { try plan(.named([name])) }
        try? plan(.before(.max)).remove { _, _ in }
        #expect(try world.restore(.newest, named: name).puts == world.cluster.puts)
    }

    @Test func pruneKeepsTheOnlyCopyOfTheNewestUsers() throws {
        let other = try world.boot()
        try world.write(1, with: other)
        world.changeUsers()
        try world.write(1, with: host)
        world.put()
        try world.record(other, hasSpace: false)
        try world.beat(host, isFinal: true)
        #expect(throws: OperationError.self) { try plan(.named([name])) }
        try world.write(1, with: other)
        #expect(try self.plan(.named([name])).histories.count == 1, "the control")
    }

    @Test(arguments: [false, true]) func aHistoryBeforeAGapIsPrunedOnlyAfterAVerdict(isLineageChecked: Bool) throws {
        world.judges = isLineageChecked
        for _ in 0..<20 { world.put() }
        try world.write(1, with: world.boot(), each: 2 * Self.day)
        guard isLineageChecked else { return try expectItStays(because: "has revision 7") }
        #expect(try plan(.before(.max)).histories.map(\.name) == [name])
    }

    @Test func aWriterThatIsCutOffIsNotPruned() throws {
        try world.write(1, with: world.boot(), each: Self.day)
        #expect(try plan(.named([name])).histories.count == 1, "the control")
        // From its cluster, and then from the store.
        try world.beat(host)
        world.wait(Heartbeat.timeout - 1)
        #expect(throws: OperationError.self) { try plan(.named([name], force: true)) }
        world.wait(1)
        try expectItStays(because: "no stop")
    }

    @Test(arguments: [false, true]) func aWriterThatCatchesUpStopsTheRemoval(force: Bool) throws {
        try world.write(1, with: world.boot())
        let plan = try plan(.named([name], force: force))
        try world.record(host)
        #expect(throws: OperationError.self) { try plan.remove { _, _ in } }
        #expect(try world.restore(.newest, named: name).puts == world.cluster.puts)
    }

    @Test func aPlanEndsWithTheHistoryThatWasToStay() throws {
        try world.write(1, with: world.boot())
        let first = try plan(.named([name]))
        world.wait(Heartbeat.timeout)
        try plan(.named([first.newest.history], force: true)).remove { _, _ in }
        #expect(throws: OperationError.self) { try first.remove { _, _ in } }
        #expect(try world.restore(.newest).puts.count == 6)
    }

    @Test(arguments: [1, 2], [0, 9]) func theKeysOfAFormerClusterDoNotExpire(id: UInt64, puts: Int) throws {
        let lost = world.cluster.puts
        world.become(BackupWorld.Cluster(id: id))
        try world.write(puts, with: host)
        try outlastKeep(host)
        let stores: [any FileStore] = [world.store, DirectoryStore(host.directory)]
        for store in stores {
            #expect(try world.restore(.newest, named: name, from: store).puts == lost)
            #expect(throws: RestoreRefusal.self) { try world.restore(.newest, from: store) }
        }
    }

    /// - Parameter isTrialRestore: the clone backs up another cluster, which has a higher revision.
    @Test(arguments: [false, true]) func aCloneDoesNotExpireTheWritesThatItLacks(isTrialRestore: Bool) throws {
        let image = try world.image(of: host, withMemory: false)
        try world.write(3, with: host)
        let wanted = world.cluster.puts
        world.become(isTrialRestore ? BackupWorld.Cluster(id: 2, puts: wanted + Array(100..<120)) : image.cluster)
        let clone = try world.boot(image)
        try world.write(1, with: clone)
        let expired = world.now
        try outlastKeep(clone)
        let names = try BackupLocation(world.store).timelines().map(\.name)
        let states = try names.map { try world.restore(.newest, named: $0).puts }
        #expect(Set(states) == [wanted, world.cluster.puts])
        #expect(throws: RestoreRefusal.self) { try world.restore(.time(expired)) }
        #expect(try world.restore(.newest).puts == world.cluster.puts)
        #expect(try BackupListing(of: BackupLocation(world.store), verifying: true).problems == [])
    }

    /// - Parameter isRunning: false is a restore, after which the former cluster keeps only its last state.
    @Test(arguments: [true, false]) func aCloneOnAnotherClusterRemovesNoFileOfARunningOriginal(isRunning: Bool) throws {
        for _ in 0..<4 {
            try world.record(host, snapshot: true)
            try world.write(1, with: host)
        }
        let (image, sent) = (try world.image(of: host, withMemory: false), world.store.list())
        let last = world.cluster.state
        if isRunning { try world.beat(host) }
        world.become(BackupWorld.Cluster(id: 2, raftIndex: 1, puts: world.cluster.puts))
        let clone = try world.boot(image)
        world.wait(BackupWorld.keep + 1000)
        try outlastKeep(clone)
        #expect(Set(world.store.list()).isSuperset(of: sent.filter { Heartbeat(path: $0) == nil }) == isRunning)
        #expect(try world.restore(.newest, named: name) == last)
    }

    @Test func aClonesLastHeartbeatDoesNotEndTheOriginal() throws {
        let image = try world.image(of: host, withMemory: false)
        try world.record(host)
        var copy = BackupWorld.Cluster(id: 2, raftIndex: 1, puts: world.cluster.puts)
        let clone = try world.boot(image)
        try world.beat(clone, isFinal: true)
        try world.elsewhere(&copy) { try world.write(1, with: clone) }
        #expect(throws: RestoreRefusal.self) { try world.restore(.newest, now: world.now) }
    }

    /// The clone first takes the original for its predecessor. The original then writes, or only sees its cluster.
    @Test(arguments: [0, 3]) func aCloneThatRanBesideTheOriginalStaysInDoubtAfterExpiry(puts: Int) throws {
        let image = try world.image(of: host, withMemory: false)
        try world.write(1, with: host)
        let original = world.cluster
        world.become(image.cluster)
        let clone = try world.boot(image)
        try world.write(2, with: clone)
        let copy = world.cluster
        #expect(clone.memory?.recording?.durable.predecessor != 0)
        world.become(original)
        try world.record(host)
        try world.write(puts, with: host)
        try world.beat(host, isFinal: true)
        world.become(copy)
        try outlastKeep(clone)
        #expect(throws: RestoreRefusal.self) { try world.restore(.newest) }
        // The running clone, which raises the alert, has only its own directory's heartbeat.
        let copier = try #require(clone.process?.copier)
        let ends = try (copier.state.foreign + copier.localTimelines()).map(TimelineEnd.init)
        #expect(try TimelineEnd.current(among: ends).count == 2)
    }

    /// The second host comes when the raft index has overtaken the revision, and no longer shows the restore. The first
    /// host's history from before that expires, and after a gap only its inherited origin does.
    @Test(arguments: [false, true]) func aRestoreIsKnownAfterItsFirstHistoryHasExpired(isEncrypted: Bool) throws {
        let former = world.cluster.state
        world.isEncrypted = isEncrypted
        world.stop(host)
        world.wait(2 * Heartbeat.timeout)
        world.become(BackupWorld.Cluster(id: 2, raftIndex: 1, puts: former.puts))
        let first = try world.boot()
        try world.write(1, with: first)
        let firstName = first.history
        for _ in 0..<10 { world.changeUsers() }
        let second = try world.boot()
        try world.write(1, with: second)
        for _ in 0..<5 { world.put() }
        world.compact()

        func outlast(_ hosts: [BackupWorld.Host]) throws {
            for _ in 0..<8 {
                world.wait(BackupWorld.keep / 2)
                world.put()
                for host in hosts { try world.record(host, snapshot: true) }
                for host in hosts { try world.keepHouse(host) }
                #expect(try world.restore(.newest) == world.cluster.state)
            }
        }
        world.stop(second)
        world.expiresOthers = false
        try outlast([first])
        try #require(BackupLocation(world.store).timelines().allSatisfy { $0.name != firstName })

        world.stop(first)
        world.expiresOthers = true
        try outlast([world.boot()])
        #expect(try BackupLocation(world.store).timelines().count == 3)
        #expect(try world.restore(.newest, named: name) == former)
    }

    /// The cluster goes back under its own ID, and overtakes its old revision before the second host comes. Once the
    /// first history after that has expired, only an inherited origin tells it from a gap.
    @Test(arguments: [0, 5], [false, true])
    func aFormerClusterStaysWhileAnInheritedOriginShowsIt(restoredPuts: Int, isEncrypted: Bool) throws {
        let former = world.cluster.state
        world.isEncrypted = isEncrypted
        let first = try goBack(toPuts: restoredPuts)
        let firstName = first.history
        func gap() {
            for _ in 0..<10 {
                world.changeUsers()
                world.put()
            }
            world.compact()
        }
        gap()
        let second = try world.boot()
        try world.record(second)
        gap()
        world.expiresOthers = false
        try outlastKeep(first)
        try #require(BackupLocation(world.store).timelines().allSatisfy { $0.name != firstName })

        try world.beat(first, isFinal: true)
        world.stop(first)
        world.expiresOthers = true
        for _ in 0..<2 {
            gap()
            try outlastKeep(second)
            let named = try BackupLocation(world.store).timelines().map { FormerHistories.Selection.named([$0.name]) }
            for selection in named + [.before(.max)] { try? plan(selection).remove { _, _ in } }
            #expect(try world.restore(.newest, named: name) == former)
        }
        #expect(try BackupLocation(world.store).timelines().count == 3)
    }

    /// The cluster goes back under its own ID, and has overtaken its old revision when the second host comes.
    @Test(arguments: [0, 5]) func pruneByNameKeepsTheHistoryThatShowsAFormerCluster(restoredPuts: Int) throws {
        let former = world.cluster.state
        let first = try goBack(toPuts: restoredPuts)
        let witness = first.history
        try world.beat(first, isFinal: true)
        world.stop(first)
        world.wait(2 * Heartbeat.timeout)
        for _ in 0..<20 {
            world.changeUsers()
            world.put()
        }
        world.compact()
        let second = try world.boot()
        try world.write(1, with: second)

        #expect(try plan(.named([witness])).doubts.map { $0.contains(name) } == [true])
        #expect(try plan(.named([witness], force: true)).histories.map(\.name) == [witness])
        try plan(.named([witness])).remove { _, _ in }
        try outlastKeep(second)
        #expect(try world.restore(.newest, named: name) == former)

        try plan(.named([name], force: true)).remove { _, _ in }
        #expect(try plan(.named([witness])).histories.map(\.name) == [witness])
    }

    @Test func pruneByAgeKeepsTheReplicaThatSuppliesTheUsers() throws {
        try world.record(host, snapshot: true)
        try world.keepHouse(host)
        world.changeUsers()
        let other = try world.boot()
        try world.record(other)
        try world.write(1, with: other)
        try world.beat(other, isFinal: true)
        world.put()
        try world.record(host, hasSpace: false)
        try plan(.before(.max)).remove { _, _ in }
        #expect(try world.restore(.newest) == world.cluster.state)
    }

    @Test func pruneByAgeWorksBeyondTheKeepOfTheRunningBackup() throws {
        world.expiresOthers = false
        let (end, moved) = (world.now, try world.boot())
        try outlastKeep(moved)
        #expect(try plan(.before(end - 1000)).histories.isEmpty)
        #expect(try plan(.before(end + 1000)).histories.map(\.name) == [name])
    }
}
