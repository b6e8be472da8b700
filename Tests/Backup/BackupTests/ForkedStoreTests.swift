import MartletBackupFormat
import MartletBackupRecording
import MartletBackupRestoring
import MartletBackupStores
import Synchronization
import Testing

/// Single cases of reverts, stand-ins and lost objects, in the model of `SharedStoreTests`.
@Suite struct ForkedStoreTests {
    /// - Returns: the puts of the future that is lost.
    private func revert(_ world: BackupWorld, clockToo: Bool = false) throws -> (lost: [Int], host: BackupWorld.Host) {
        let host: BackupWorld.Host = try world.boot()
        try world.write(5, with: host)
        let (image, time): (BackupWorld.Image, Int64) = (try world.image(of: host, withMemory: true), world.now)
        try world.write(8, with: host)
        world.stop(host)
        let lost: [Int] = world.cluster.puts
        world.become(image.cluster)
        let reverted: BackupWorld.Host = try world.boot(image)
        if clockToo { reverted.clockOffset = time - world.now }
        return (lost, reverted)
    }

    @Test(arguments: [3, 12]) func afterARevertTheLineThatWentOnIsRestored(puts: Int) throws {
        let world: BackupWorld = try BackupWorld()
        let (lost, host): ([Int], BackupWorld.Host) = try revert(world)
        let before: Int64 = world.now - 500
        try world.write(puts, with: host)
        #expect(try world.restore(.newest).puts == world.cluster.puts)
        #expect(try world.restore(.time(before)).puts == Array(lost.dropLast()))
        #expect(try world.restore(.revision(4)).puts == Array(lost.prefix(3)))
        #expect(throws: RestoreRefusal.self) { try world.restore(.revision(8)) }
        let listing: BackupListing = try BackupListing(of: BackupLocation(world.store), verifying: true)
        let named: [[Int]] = try listing.stretches.map { try world.restore(.newest, named: $0.history).puts }
        #expect(Set(named) == [lost, world.cluster.puts] && listing.problems.isEmpty)

        // The lost line is the only copy of its writes, and stays until it is pruned.
        for _ in 0..<3 {
            try world.record(host, snapshot: true)
            try world.write(3, with: host, each: BackupWorld.keep / 2)
        }
        let location = BackupLocation(world.store)
        let name = try #require(location.timelines().first).name
        #expect(try world.restore(.newest, named: name).puts == lost)
        #expect(try world.restore(.newest).puts == world.cluster.puts)
        #expect(try BackupListing(of: location, verifying: true).problems == [])
        try FormerHistories(.named([name], force: true), at: location, now: world.now).remove { _, _ in }
        #expect(
            try BackupLocation(world.store).timelines().count == 1 && world.restore(.newest).puts == world.cluster.puts)
    }

    @Test func aRevertedHostThatIsCatchingUpDoesNotPassForTheNewest() throws {
        let world = try BackupWorld()
        let host = try world.boot()
        try world.write(5, with: host)
        let image = try world.image(of: host, withMemory: false)
        try world.write(3, with: host)
        var received = world.cluster
        try world.write(3, with: host)
        world.stop(host)
        world.wait(60_000)
        let reverted = try world.boot(image)
        try world.elsewhere(&received) { try world.record(reverted, sending: false) }
        let (writer, copier) = try #require(reverted.process)
        try copier.sendContinuation(writer.recentLines())
        #expect(throws: RestoreRefusal.self) { try world.restore(.newest) }
        try world.record(reverted)
        #expect(try world.restore(.newest) == world.cluster.state)
    }

    /// - Parameter later: the writes in the next file. With 40 its header lacks the damaged one's checksums.
    @Test(arguments: [1, 40]) func aLostForkDoesNotStandInForADamagedFile(later: Int) throws {
        let world = try BackupWorld()
        let (host, other) = (try world.boot(), try world.boot())
        try world.write(5, with: host)
        let before = world.cluster
        try world.write(1, with: other)
        world.stop(other)
        world.become(before)
        try world.write(1, with: host)
        let path = try #require(world.store.list().last { $0.hasPrefix("\(host.history)/changes-") })
        for _ in 0..<later { world.put() }
        try world.record(host)
        world.store.contents.withLock { $0.objects[path] = [1] }
        #expect(throws: RestoreRefusal.self) { try world.restore(.newest) }
        #expect(throws: RestoreRefusal.self) { try world.restore(.newest, named: host.history) }
        #expect(try world.restore(.revision(6), named: host.history) == before.state)
    }

    @Test func replicasThatContradictEachOtherAreRefused() throws {
        let world = try BackupWorld()
        let (host, right, lost) = (try world.boot(), try world.boot(), try world.boot())
        try world.write(5, with: host)
        try world.record(right)
        let before = world.cluster
        try world.write(1, with: lost)
        world.become(before)
        try world.write(1, with: right)
        let state = world.cluster.state
        try world.write(1, with: host)
        let path = try #require(world.store.list().last { $0.hasPrefix("\(host.history)/changes-") })
        world.store.contents.withLock { $0.objects[path] = [1] }
        #expect(throws: RestoreRefusal.self) { try world.restore(.revision(7)) }
        #expect(throws: RestoreRefusal.self) { try world.restore(.revision(7), named: host.history) }
        #expect(try world.restore(.revision(7), named: right.history) == state)
    }

    /// - Parameter losesChanges: the second fork loses its copy of a write that both have; otherwise a mark.
    @Test(arguments: [false, true]) func aLostFileDoesNotJoinTwoForks(losesChanges: Bool) throws {
        let world = try BackupWorld()
        let host = try world.boot()
        try world.write(5, with: host)
        let image = try world.image(of: host, withMemory: false)
        if losesChanges { try world.write(1, with: host) }
        let before = world.cluster
        world.changeUsers()
        try world.record(host, usersOnly: true)
        world.stop(host)
        world.become(before)
        world.wait(20_000)
        let (reverted, old) = (try world.boot(image), world.store.list())
        try world.record(reverted, snapshot: !losesChanges)
        let lost = Set(world.store.list()).subtracting(old)
        world.put()
        try world.record(reverted)
        world.store.contents.withLock { for path in lost { $0.objects[path] = nil } }
        #expect(throws: RestoreRefusal.self) { try world.restore(.newest) }
    }

    @Test(arguments: [false, true], [false, true])
    func aClockThatIsAheadBringsBackNoRevertedUsers(usersOnly: Bool, isDamaged: Bool) throws {
        let world = try BackupWorld()
        let (host, ahead) = (try world.boot(), try world.boot())
        ahead.clockOffset = 45_000
        try world.write(3, with: host)
        try world.record(ahead)
        let before = world.cluster
        world.changeUsers()
        try world.record(ahead, usersOnly: usersOnly)
        try world.keepHouse(ahead)
        world.become(before)
        try world.write(3, with: host, each: 20_000)
        if isDamaged { try world.record(host, snapshot: true) }
        let (time, state) = (world.now, world.cluster.state)
        world.changeUsers()
        try world.write(1, with: host)
        for path in world.store.list() where isDamaged && BackupName.parse(path: path)?.1.holds(5) == true {
            world.store.contents.withLock { $0.objects[path] = [1] }
        }
        #expect((try? world.restore(.time(time))) ?? state == state)
        #expect(try world.restore(.time(time), named: host.history) == state)
    }

    @Test func aRevisionThatTheClusterHasLostRestores() throws {
        let world: BackupWorld = try BackupWorld()
        let (lost, host): ([Int], BackupWorld.Host) = try revert(world)
        try world.write(2, with: host)
        #expect(try world.restore(.revision(4)).puts == Array(lost.prefix(3)) && world.warnings.isEmpty)
        #expect(try world.restore(.revision(14)).puts == lost)
    }

    /// - Parameter puts: with 9 the new history has other changes at the revision, before its first snapshot.
    @Test(arguments: [0, 9]) func aRevertThatBeginsAHistoryNeedsItsName(puts: Int) throws {
        let world: BackupWorld = try BackupWorld()
        let host: BackupWorld.Host = try world.boot()
        try world.write(5, with: host)
        let earlier: BackupWorld.Cluster = world.cluster
        try world.write(8, with: host)
        let lost: [Int] = world.cluster.puts
        let name = host.history
        world.become(earlier)
        for _ in 0..<puts { world.put() }
        try world.write(1, with: host)
        #expect(throws: RestoreRefusal.self) { try world.restore(.revision(14)) }
        #expect(try world.restore(.revision(14), named: name).puts == lost)
    }

    @Test func aRevisionBehindAnUndecidedForkNeedsTheNameOfItsLine() throws {
        let world: BackupWorld = try BackupWorld()
        let (lost, host): ([Int], BackupWorld.Host) = try revert(world, clockToo: true)
        try world.write(4, with: host)
        let refusal: RestoreRefusal? = #expect(throws: RestoreRefusal.self) { try world.restore(.revision(14)) }
        let name: String = try #require(BackupLocation(world.store).timelines().last).name
        #expect(refusal?.description.contains(name + " --revision") == true)
        #expect(try world.restore(.revision(14), named: name).puts == lost)
        #expect(try world.restore(.revision(4)).puts == Array(lost.prefix(3)))
    }

    @Test(arguments: ["keys", "merged keys", "users", "stand-in"]) func aQuietLineIsRightOrRefusedUntilItsSnapshot(
        by cause: String
    )
        throws
    {
        let world: BackupWorld = try BackupWorld()
        let first: BackupWorld.Host = try world.boot()
        try world.write(5, with: first)
        let image: BackupWorld.Image = try world.image(of: first, withMemory: false)
        let other: BackupWorld.Host = cause == "stand-in" ? try world.boot() : first
        if cause == "users" { world.changeUsers() }
        try world.write(cause.hasSuffix("keys") ? 8 : 0, with: other, each: cause == "keys" ? 1000 : 20_000)
        try world.record(other)
        try world.keepHouse(other)
        world.become(image.cluster)
        let host: BackupWorld.Host = try world.boot(image)
        for isHidden in [true, false] {
            world.wait(1000)
            try world.record(host, snapshot: !isHidden)
            try world.keepHouse(host)
            #expect((try? world.restore(.newest)) ?? world.cluster.state == world.cluster.state)
        }
        #expect(try world.restore(.newest) == BackupWorld.State(users: 0, puts: world.cluster.puts))
    }

    @Test func aLostLineThatHasMergedTheSharedFilesIsPassedOver() throws {
        let world: BackupWorld = try BackupWorld()
        let host: BackupWorld.Host = try world.boot()
        try world.write(5, with: host)
        let image: BackupWorld.Image = try world.image(of: host, withMemory: true)
        try world.write(8, with: host, each: 20_000)
        world.stop(host)
        world.become(image.cluster)
        try world.write(2, with: world.boot(image))
        #expect(try world.restore(.newest).puts == world.cluster.puts)
    }

    @Test func linesOfTheSameTimeAreRefusedWithTheirNames() throws {
        let world: BackupWorld = try BackupWorld()
        try world.write(4, with: revert(world, clockToo: true).host)
        let refusal: RestoreRefusal? = #expect(throws: RestoreRefusal.self) { try world.restore(.newest) }
        let listing: BackupListing = try BackupListing(of: BackupLocation(world.store), verifying: true)
        #expect(listing.stretches.count == 2 && listing.problems.count == 1)
        #expect(listing.stretches.allSatisfy { refusal?.description.contains($0.history + " --revision") == true })
    }

    @Test func filesWithoutLinksAreCheckedByTheirHeaders() throws {
        let world: BackupWorld = try BackupWorld()
        try world.write(12, with: revert(world).host)
        let (unchecked, checked): (MemoryStore, MemoryStore) = (
            try world.store.withoutLinks(checksums: false), try world.store.withoutLinks(checksums: true)
        )
        // The first file behind the fork is that of the lost line.
        let lost: String = try #require(world.store.list().first { $0.contains("changes-000000000007") })
        let one: MemoryStore = MemoryStore()
        try one.write(world.store.open(lost), size: 0, to: lost)
        for (store, checksums) in [(unchecked, false), (checked, true)] {
            let older: MemoryStore = try one.withoutLinks(checksums: checksums)
            for path in older.list() { try store.write(older.open(path), size: 0, to: path) }
        }
        #expect(try !world.had(world.restore(.newest, from: unchecked)), "the control")
        let refusal = #expect(throws: RestoreRefusal.self) { try world.restore(.newest, from: checked) }
        #expect(refusal?.reason.contains("does not continue") == true)
    }

    @Test func aHostThatReturnsAfterAStandInIsRestored() throws {
        let world: BackupWorld = try BackupWorld()
        let first: BackupWorld.Host = try world.boot()
        try world.write(5, with: first)
        world.stop(first)
        let standIn: BackupWorld.Host = try world.boot()
        try world.write(5, with: standIn)
        world.stop(standIn)
        let (time, puts): (Int64, [Int]) = (world.now, world.cluster.puts)
        try world.start(first)
        for each: Int64 in [1000, 30_000] {
            try world.write(4, with: first, each: each)
            #expect(try world.restore(.newest).puts == world.cluster.puts)
            #expect(try world.restore(.time(world.now)).puts == world.cluster.puts)
            #expect(try world.restore(.time(time)).puts == puts && world.restore(.revision(11)).puts == puts)
            #expect(try world.restore(.revision(14)).puts.count == 13 && world.warnings.isEmpty)
        }
    }

    @Test(arguments: ["cut", "changed"]) func aDamagedObjectIsFoundAndSentAgain(damage: String) throws {
        let world: BackupWorld = try BackupWorld()
        let host: BackupWorld.Host = try world.boot()
        try world.write(3, with: host)
        // The checksums outlast the process.
        try world.start(host)
        let copier: Copier = try #require(host.process?.copier)
        #expect(try copier.readBack(copier.localTimelines()) == [])
        for path in world.store.files {
            world.store.contents.withLock { all in
                if damage == "cut" { all.objects[path]?.removeLast(1) } else { all.objects[path]?[20] ^= 1 }
            }
            let found: [String]? = damage == "cut" ? try copier.list() : try copier.readBack(copier.localTimelines())
            #expect(found == [path] && !copier.state.has(path))
            try world.keepHouse(host)
            #expect(
                try copier.readBack(copier.localTimelines()) == [] && world.restore(.newest).puts == world.cluster.puts)
        }
    }

    /// The remote age counts from the last state that the copy's reach includes.
    @Test func aCopyWithoutTheSnapshotOfChangedUsersLacksThatState() throws {
        let world: BackupWorld = try BackupWorld()
        let host: BackupWorld.Host = try world.boot()
        try world.write(3, with: host)
        world.changeUsers()
        try world.record(host)
        let before: CopyState.RestorableState = try #require(host.process?.copier.state.reach)
        let snapshot: BackupName = try #require(host.memory?.snapshot?.name)
        let wanted: CopyState.RestorableState = CopyState.RestorableState(
            history: before.history, revision: 4, snapshot: snapshot)
        #expect(before.revision == 4 && !before.includes(wanted))
        #expect(try world.keepHouse(host)?.includes(wanted) == true)
    }

    @Test func verificationFailsWithoutTheNewestSnapshot() throws {
        let world: BackupWorld = try BackupWorld()
        for _ in 0..<2 { try world.write(3, with: world.boot()) }
        #expect(try BackupListing(of: BackupLocation(world.store), verifying: true).problems.isEmpty)
        try world.store.remove(#require(world.store.list().last { $0.contains("snapshot") }))
        #expect(try BackupListing(of: BackupLocation(world.store), verifying: true).problems.count == 2)
    }

    @Test func aMarkWithoutItsSnapshotIsReportedAndMended() throws {
        let world: BackupWorld = try BackupWorld()
        world.marksHaveState = false
        let host: BackupWorld.Host = try world.boot()
        try world.write(3, with: host)
        world.changeUsers()
        try world.write(2, with: host)
        #expect(try world.restore(.newest).users == world.cluster.users.last && world.warnings.isEmpty)
        let snapshot: String = try #require(world.store.list().last { $0.contains("snapshot") })
        try world.store.remove(snapshot)
        #expect(try world.restore(.revision(4)).users == 0 && world.warnings.isEmpty)
        #expect(throws: RestoreRefusal.self) { try world.restore(.newest) }
        #expect(try world.restore(.newest, acceptingOlderUsers: true).users == 0 && world.warnings.count == 1)
        let problems: [String] = try BackupListing(of: BackupLocation(world.store), verifying: true).problems
        #expect(problems.count == 1 && problems.allSatisfy { $0.contains("snapshot of revision 5") })

        // As after a kill between the mark and its snapshot.
        try BackupLocation(directory: host.directory).store.remove(snapshot)
        try world.start(host)
        #expect(host.memory?.snapshot == nil)
        try world.write(1, with: host)
        #expect(try BackupListing(of: BackupLocation(world.store), verifying: true).problems.isEmpty)
    }

    @Test func verificationReadsEveryFile() throws {
        let world: BackupWorld = try BackupWorld()
        let host: BackupWorld.Host = try world.boot()
        try world.write(2, with: host)
        host.clockOffset = 45_000
        try world.write(2, with: host)
        let sound: [String: [UInt8]] = world.store.contents.withLock { $0.objects }
        #expect(Set(sound.keys.compactMap { BackupName.file(of: $0)?.kind }).count == 4)
        for path in world.store.files {
            world.store.contents.withLock { all in
                all.objects = sound
                all.objects[path]?.removeLast(1)
            }
            let problems: [String] = try BackupListing(of: BackupLocation(world.store), verifying: true).problems
            #expect(problems.contains { $0.contains(path) }, "\(path)")
        }
    }
}
