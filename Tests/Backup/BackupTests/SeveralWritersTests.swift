import Foundation
import MartletBackupFormat
import MartletBackupRecording
import MartletBackupRestoring
import MartletBackupStores
import MartletOperations
import MartletStreams
import Synchronization
import TestSupport
import Testing

/// Histories of several hosts in one store, side by side and one after the other, in the model of `SharedStoreTests`.
@Suite(.needsOwnProcess) struct SeveralWritersTests {
    private func write(_ count: Int, in world: BackupWorld, with hosts: [BackupWorld.Host], each: Int64 = 1000) throws {
        for _ in 0..<count {
            world.wait(each)
            world.put()
            for host in hosts {
                try world.record(host)
                try world.keepHouse(host)
            }
        }
    }

    /// - Parameter isWhollyGone: the history of that time has expired as a whole, and a later one has lost its
    ///   beginning.
    @Test(arguments: [false, true]) func anExpiredTimeIsRefusedBesideAFormerHistory(isWhollyGone: Bool) throws {
        let world: BackupWorld = try BackupWorld()
        world.expiresOthers = false
        let former: BackupWorld.Host = try world.boot()
        try world.write(3, with: former)
        let (name, old): (String, [Int]) = (former.history, world.cluster.puts)
        world.stop(former)
        let host: BackupWorld.Host = try world.boot()
        try world.write(5, with: host)
        let time: Int64 = world.now
        #expect(try world.restore(.time(time)).puts == world.cluster.puts, "the control")
        if isWhollyGone {
            var restored: BackupWorld.Cluster = world.cluster
            restored.id = 2
            world.become(restored)
        }
        for _ in 0..<3 {
            try world.write(2, with: host, each: BackupWorld.keep / 2)
            try world.record(host, snapshot: true)
        }
        try world.keepHouse(host)
        if isWhollyGone {
            for path in world.store.list() where !path.hasPrefix(name) && !path.hasPrefix(host.history) {
                try world.store.remove(path)
            }
        }
        let refusal = #expect(throws: RestoreRefusal.self) { try world.restore(.time(time)) }
        #expect(refusal?.description.contains("has expired") == true)
        let stopped = #expect(throws: RestoreRefusal.self) { try world.restore(.time(time), named: name) }
        #expect(stopped?.reason.hasSuffix("was not running then") == true)
        #expect(try world.restore(.newest, named: name).puts == old)
    }

    @Test func aTimeLongPastTheEndIsRefused() throws {
        let world: BackupWorld = try BackupWorld()
        let host: BackupWorld.Host = try world.boot()
        try world.write(3, with: host)
        let end: Int64 = world.now
        #expect(try world.restore(.time(end)).puts == world.cluster.puts && world.warnings.isEmpty)
        #expect(throws: RestoreRefusal.self, "nothing shows that it ran") { try world.restore(.time(end + 1)) }
        // The backup runs on without its cluster.
        host.isDisconnected = true
        world.wait(2 * Heartbeat.timeout)
        try world.beat(host)
        #expect(try world.restore(.time(end + Heartbeat.timeout - 1)).puts == world.cluster.puts)
        #expect(world.warnings.count == 1 && world.warnings.allSatisfy { $0.contains("the backup ends at") })
        let refusal = #expect(throws: RestoreRefusal.self) { try world.restore(.time(end + Heartbeat.timeout)) }
        #expect(refusal?.reason.hasPrefix("the backup ends at") == true && refusal?.candidates.count == 1)
    }

    /// - Parameter lead: the puts, a second apart, that only the history with the gap has.
    @Test(arguments: [0, 1], [0, 2, 20]) func aGapHidesNoWholeHistory(broken: Int, lead: Int) throws {
        let world: BackupWorld = try BackupWorld()
        let hosts: [BackupWorld.Host] = [try world.boot(), try world.boot()]
        try write(3, in: world, with: hosts)
        let early: (time: Int64, puts: [Int]) = (world.now, world.cluster.puts)
        try write(1, in: world, with: hosts)
        let inGap: (time: Int64, puts: [Int]) = (world.now, world.cluster.puts)
        try write(3, in: world, with: hosts)
        try write(lead, in: world, with: [hosts[broken]])
        try world.store.remove(
            try #require(world.store.list().first { $0.hasPrefix(hosts[broken].history + "/changes-000000000005") }))
        #expect(try world.restore(.time(inGap.time)).puts == inGap.puts)
        #expect(try world.restore(.revision(5)).puts == inGap.puts)
        #expect(try world.restore(.time(early.time)).puts == early.puts)
        #expect(try world.restore(.newest) == world.cluster.state)
    }

    @Test func aRevisionComesFromTheSameFilesWhoeverIsAhead() throws {
        let world: BackupWorld = try BackupWorld()
        let hosts: [BackupWorld.Host] = [try world.boot(), try world.boot(), try world.boot()]
        try write(4, in: world, with: hosts)
        var chosen: Set<String> = []
        for host in hosts {
            try write(1, in: world, with: [host], each: 100)
            chosen.insert(
                try RestoreChoice.make(.revision(4), named: nil, at: BackupLocation(world.store)) { _ in }.choice
                    .sources[0].line
                    .name)
        }
        #expect(chosen.count == 1)
    }

    /// - Parameter kind: what the healthy writer stores for the change of users.
    @Test(arguments: [0, 1], ["snapshot", "mark", "snapshot of 0.2.0"])
    func aWriterWithoutSnapshotsGetsTheUsersOfAnother(sick: Int, kind: String) throws {
        let world = try BackupWorld()
        world.marksHaveState = kind != "snapshot of 0.2.0"
        let hosts = [try world.boot(), try world.boot()]
        try write(3, in: world, with: hosts)
        try world.record(hosts[1 - sick], snapshot: true)
        try world.keepHouse(hosts[1 - sick])
        let before = world.now
        world.wait(1000)
        world.changeUsers()
        try world.record(hosts[1 - sick], usersOnly: kind == "mark")
        try world.keepHouse(hosts[1 - sick])
        // Without a later write the other's users might have been reverted.
        try world.write(1, with: hosts[1 - sick])
        for _ in 0..<2 {
            world.wait(1000)
            world.put()
            try world.record(hosts[sick], hasSpace: false)
            try world.keepHouse(hosts[sick])
        }
        for target in [RestoreChoice.Target.newest, .time(world.now), .revision(world.cluster.head.revision)] {
            #expect(try world.restore(target) == world.cluster.state, "\(target)")
            let named = try? world.restore(target, named: hosts[sick].history)
            #expect(named == (world.marksHaveState ? world.cluster.state : nil))
        }
        #expect(try world.restore(.newest, named: hosts[1 - sick].history).users == world.cluster.users[1])
        #expect(world.warnings.isEmpty)
        for target in [RestoreChoice.Target.time(before), .revision(3)] {
            #expect(try world.restore(target, named: hosts[sick].history).users == 0 && world.warnings.isEmpty)
        }
    }

    /// - Parameter puts: the stranger's, beside 3 of the quiet cluster.
    @Test(arguments: [2, 3, 9]) func aStrangerAfterAQuietClusterIsRefused(puts: Int) throws {
        let world = try BackupWorld()
        let (host, stray) = (try world.boot(), try world.boot())
        try world.write(3, with: host)
        let own = world.cluster.puts
        world.become(BackupWorld.Cluster(id: 9))
        try world.write(puts, with: stray)
        let targets: [RestoreChoice.Target] = [.newest, .time(world.now)] + (puts > 3 ? [.revision(8)] : [])
        for target in targets {
            #expect(throws: RestoreRefusal.self) { try world.restore(target) }
        }
        #expect(try world.restore(.newest, named: host.history).puts == own && world.warnings.isEmpty)
        // Time does not make it the successor.
        for _ in 0..<3 {
            try world.write(2, with: stray, each: BackupWorld.keep / 2)
            try world.record(stray, snapshot: true)
        }
        try world.keepHouse(stray)
        #expect(throws: RestoreRefusal.self) { try world.restore(.newest) }
    }

    /// - Parameter pause: so long the writers go on before the nth file is opened; they merge, or let all expire.
    @Test(arguments: [1, 3, 6, 12], [70_000, 3 * BackupWorld.keep])
    func aLongVerificationRaisesNoAlarm(nth: Int, pause: Int64) throws {
        let world: BackupWorld = try BackupWorld()
        let hosts: [BackupWorld.Host] = [try world.boot(), try world.boot()]
        try write(6, in: world, with: hosts)
        let slow: PausedStore = PausedStore(world.store, before: nth) {
            for _ in 0..<6 {
                for host in hosts { try world.record(host, snapshot: pause > 70_000) }
                try write(1, in: world, with: hosts, each: pause / 4)
            }
        }
        #expect(try BackupListing(of: BackupLocation(slow), verifying: true).problems == [] && slow.hasPaused)
    }

    /// - Parameter isReadable: without that, as with encryption, only the names show one.
    private func strangers(of host: BackupWorld.Host, in world: BackupWorld, isReadable: Bool) throws -> [String] {
        try world.keepHouse(host)
        world.isEncrypted = !isReadable
        return try #require(try world.review(by: host)).conflicts.map(\.history)
    }

    /// - Parameter puts: the other cluster's, beside 6 of this one. Its ID is the same.
    @Test(arguments: [(5, true), (6, true), (7, true), (5, false), (7, false), (40, false)])
    func aTwinOfTheClusterIsFound(puts: Int, isReadable: Bool) throws {
        let world: BackupWorld = try BackupWorld()
        let (host, twin): (BackupWorld.Host, BackupWorld.Host) = (try world.boot(), try world.boot())
        try world.write(5, with: host)
        let own: BackupWorld.Cluster = world.cluster
        world.become(BackupWorld.Cluster())
        for _ in 1..<puts { world.put() }
        try world.write(1, with: twin)
        world.become(own)
        try world.write(1, with: host)
        #expect(try strangers(of: host, in: world, isReadable: isReadable) == [twin.history])
        #expect((try? world.restore(.newest)) == nil)
    }

    @Test(arguments: [true, false]) func aWriterThatIsAheadOrBehindIsNoStranger(isReadable: Bool) throws {
        let world: BackupWorld = try BackupWorld()
        let hosts: [BackupWorld.Host] = [try world.boot(), try world.boot()]
        try write(3, in: world, with: hosts)
        try write(3, in: world, with: [hosts[1]])
        for host in hosts.reversed() {
            try world.record(host)
            #expect(try strangers(of: host, in: world, isReadable: isReadable).isEmpty)
        }
    }

    @Test(arguments: [true, false], [1, 9]) func anotherClusterInTheStoreIsFound(isReadable: Bool, id: UInt64) throws {
        let world: BackupWorld = try BackupWorld()
        let hosts: [BackupWorld.Host] = [try world.boot(), try world.boot()]
        try write(5, in: world, with: hosts, each: 50_000)
        func strangers() throws -> [String] { try self.strangers(of: hosts[0], in: world, isReadable: isReadable) }
        #expect(try strangers().isEmpty)
        let (own, stray): (BackupWorld.Cluster, BackupWorld.Host) = (world.cluster, try world.boot())
        world.become(BackupWorld.Cluster(id: id))
        try world.write(1, with: stray)
        world.become(own)
        try write(1, in: world, with: hosts)
        #expect(try strangers() == [stray.history] && (try? world.restore(.newest)) == nil)

        let location: BackupLocation = BackupLocation(world.store)
        #expect(throws: OperationError.self) {
            try FormerHistories(.before(world.now), at: location, now: world.now + Heartbeat.timeout)
        }
        try FormerHistories(.named([stray.history], force: true), at: location, now: world.now + Heartbeat.timeout)
            .remove { _, _ in }
        #expect(try strangers().isEmpty && world.restore(.newest).puts == own.puts + world.cluster.puts.suffix(1))
    }

    @Test func onlyHistoriesThatNoRestoreNeedsAreRemoved() async throws {
        let world: BackupWorld = try BackupWorld()
        var (names, ends): ([String], [Int64]) = ([], [])
        for _ in 0..<3 {
            let host: BackupWorld.Host = try world.boot()
            try world.write(3, with: host)
            try world.beat(host, isFinal: true)
            (names, ends) = (names + [host.history], ends + [world.now])
        }
        let location: BackupLocation = BackupLocation(world.store)
        func plan(_ selection: FormerHistories.Selection) throws -> [String] {
            try FormerHistories(selection, at: location, now: world.now + Heartbeat.timeout).histories.map(\.name)
        }
        // The first has the state until the second's snapshot.
        #expect(try plan(.before(ends[0] + 500)) == [] && plan(.before(ends[1])) == [names[0]])
        #expect(try plan(.before(.max)) == Array(names.prefix(2)) && plan(.named([names[1]])) == [names[1]])
        #expect(try plan(.named([names[2]])) == [])
        for refused in [names, ["history-x"], [names[0] + "/"]] {
            #expect(throws: OperationError.self) { try plan(.named(refused)) }
        }

        try await withDirectory { path in
            let store: DirectoryStore = DirectoryStore(path)
            for file in world.store.list() { try store.write(world.store.open(file), size: 0, to: file) }
            func prune(_ flags: String) async throws -> Subprocess.Result {
                try await shell("martletctl backup prune \(path) \(flags) </dev/null")
            }
            #expect(try await prune("--keep 1h --dry-run").succeeded().contains("Would remove"))
            let forced = try await prune("--history \(names[2]) --force --dry-run")
            #expect(try forced.succeeded().contains("Would remove") && forced.errorText.contains("has revision 10"))
            for flags in [
                "--keep 1h", "--yes", "--yes --keep 1h --history \(names[0])", "--yes --keep 1h --force",
                "--yes --history \(names[0]),\(names[2])",
            ] {
                #expect(try await prune(flags).status != 0, "\(flags)")
            }
            let last: String = try #require(world.store.list().last { $0.contains("changes") })
            try store.write(Pieces([1]), size: 0, to: last)
            #expect(try await prune("--keep 1h --yes").errorText.contains("do not restore"))
            #expect(try store.list().sorted() == world.store.list())
            try store.write(world.store.open(last), size: 0, to: last)
            try await prune("--keep 1h --yes").succeeded()
            #expect(try FileManager.default.contentsOfDirectory(atPath: path) == [names[2]])
            #expect(try world.restore(.newest, from: store).puts == world.cluster.puts)
        }
    }
}

/// A store whose reader is held up once.
// SAFETY: one test's thread alone uses it.
private final class PausedStore: FileStore, @unchecked Sendable {
    private let store: MemoryStore
    private let pause: () throws -> Void
    private var left: Int

    var name: String { store.name }
    var hasPaused: Bool { left <= 0 }

    init(_ store: MemoryStore, before nth: Int, pause: @escaping () throws -> Void) {
        (self.store, left, self.pause) = (store, nth, pause)
    }

    func open(_ path: String) throws -> any ByteSource {
        left -= 1
        if left == 0 { try pause() }
        return try store.open(path)
    }

    func list() -> [String] { store.list() }
    func sizes() -> [String: Int64] { store.sizes() }
    func write(_ source: any ByteSource, size: Int64, to path: String) throws {
        try store.write(source, size: size, to: path)
    }
    func remove(_ path: String) throws { try store.remove(path) }
}
