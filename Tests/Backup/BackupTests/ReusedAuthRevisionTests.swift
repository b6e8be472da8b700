import MartletBackupFormat
import MartletBackupRecording
import MartletBackupRestoring
import Synchronization
import Testing

/// A revert undoes a change of users, and another change gets the same auth revision. The keys do not differ.
@Suite struct ReusedAuthRevisionTests {
    enum Writer: CaseIterable { case reverted, revertedBeforeAWrite, new }

    /// - Returns: the files with which the second writer has recorded the users.
    private func play(in world: BackupWorld, _ writer: Writer, reverts: Bool, writesOn: Bool) throws -> [String] {
        let host = try world.boot()
        try world.write(5, with: host)
        let image = try world.image(of: host, withMemory: false)
        if writer == .revertedBeforeAWrite { try world.write(1, with: host) }
        let before = world.cluster
        world.countsAuthRevisions = true
        world.changeUsers()
        try world.record(host)
        try world.keepHouse(host)
        world.stop(host)
        if reverts {
            world.become(before)
            world.changeUsers()
        }
        world.wait(40_000)
        let (second, old) = (try world.boot(writer == .new ? nil : image), world.store.list())
        try world.record(second)
        try world.keepHouse(second)
        let files = world.store.list().filter { !old.contains($0) && Heartbeat(path: $0) == nil }
        if writesOn { try world.write(1, with: second) }
        return files
    }

    @Test(arguments: Writer.allCases, [false, true])
    func noLossBringsBackTheRevertedUsers(writer: Writer, writesOn: Bool) throws {
        let world = try BackupWorld()
        let files = try play(in: world, writer, reverts: true, writesOn: writesOn)
        let (whole, state) = (world.store.contents.withLock { $0.objects }, world.cluster.state)
        #expect(try world.restore(.newest) == state)
        #expect(files.contains { $0.contains("/snapshot-") })
        for subset in 1..<1 << files.count {
            let lost = files.indices.filter { subset >> $0 & 1 == 1 }.map { files[$0] }
            for damage: [UInt8]? in [nil, [1]] {
                world.store.contents.withLock {
                    $0.objects = whole
                    for path in lost { $0.objects[path] = damage }
                }
                for target: RestoreChoice.Target in [.newest, .time(world.now - 1)] {
                    let found = try? world.restore(target)
                    #expect(found?.users ?? state.users == state.users, "\(target), \(damage ?? []) in \(lost)")
                }
                if lost.allSatisfy({ $0.contains("/snapshot-") }) { #expect(try world.restore(.newest) == state) }
            }
        }
    }

    @Test(arguments: [false, true]) func aWriterThatContinuesReadsTheUsersAgain(reverts: Bool) throws {
        let world = try BackupWorld()
        let host = try world.boot()
        try world.write(5, with: host)
        let before = world.cluster
        world.countsAuthRevisions = true
        world.changeUsers()
        try world.record(host)
        world.stop(host)
        if reverts {
            world.become(before)
            world.changeUsers()
        }
        world.put()
        let state = world.cluster.state
        try world.start(host)
        try world.record(host, hasSpace: false)
        #expect(throws: RestoreRefusal.self) { try world.restore(.newest) }
        try world.start(host)
        try world.write(1, with: host)
        #expect(try world.restore(.newest) == world.cluster.state)
        #expect((try? world.restore(.revision(7))) == (reverts ? nil : state))
    }

    /// Both writers have the same keys, and `other` alone has recorded a change of users that a revert has undone.
    private func revertBehindOneWriter(in world: BackupWorld) throws -> (
        host: BackupWorld.Host, other: BackupWorld.Host
    ) {
        let (host, other) = (try world.boot(), try world.boot())
        world.countsAuthRevisions = true
        world.changeUsers()
        try world.write(3, with: host)
        let before = world.cluster
        try world.record(other)
        world.changeUsers()
        try world.record(other)
        try world.keepHouse(other)
        world.wait(40_000)
        world.become(before)
        return (host, other)
    }

    @Test func aReplicaThatIsInDoubtLendsNoUsers() throws {
        let world = try BackupWorld()
        let (host, other) = try revertBehindOneWriter(in: world)
        world.changeUsers()
        world.put()
        world.put()
        try world.record(other)
        try world.write(1, with: host)
        #expect(throws: RestoreRefusal.self) { try world.restore(.revision(5)) }
        #expect(try world.restore(.newest) == world.cluster.state)
    }

    @Test func aReplicaThatEndsBeforeTheRevertLendsNoUsers() throws {
        let world = try BackupWorld()
        let host = try revertBehindOneWriter(in: world).host
        world.changeUsers()
        world.put()
        try world.record(host, hasSpace: false)
        #expect(throws: RestoreRefusal.self) { try world.restore(.newest) }
        try world.write(1, with: host)
        #expect(try world.restore(.newest) == world.cluster.state)
    }

    /// - Parameter goesOn: the other writer returns, and its later users hide the revert at the end of its line.
    @Test(arguments: [false, true]) func aLaterWriteShowsThatAReplicasUsersWereUndone(goesOn: Bool) throws {
        let world = try BackupWorld()
        let (host, other) = try revertBehindOneWriter(in: world)
        // After this mark the host doubts its own users when it reconnects.
        try world.record(host, snapshot: true)
        try world.start(host)
        try world.write(1, with: host)
        let (time, state) = (world.now, world.cluster.state)
        world.wait(10_000)
        world.changeUsers()
        try world.write(1, with: host)
        if goesOn {
            try world.record(other)
            try world.keepHouse(other)
        }
        #expect((try? world.restore(.time(time))) ?? state == state)
        #expect(try world.restore(.time(time), named: host.history) == state)
    }

    /// - Parameter wasInDoubt: the writer has reconnected before, and has had no snapshot since.
    @Test(arguments: [false, true]) func aSnapshotAfterARevertDoesNotStandInForOneThatFailed(wasInDoubt: Bool) throws {
        let world = try BackupWorld()
        let host = try world.boot()
        world.countsAuthRevisions = true
        try world.write(3, with: host)
        let before = world.cluster
        world.changeUsers()
        try world.record(host, hasSpace: false)
        if wasInDoubt {
            try world.start(host)
            try world.record(host, hasSpace: false)
        }
        world.become(before)
        for _ in 0..<2 { world.put() }
        world.changeUsers()
        try world.record(host)
        #expect(throws: RestoreRefusal.self) { try world.restore(.revision(5)) }
        #expect(try world.restore(.newest) == world.cluster.state)
    }

    @Test(arguments: [false, true]) func aReplicaThatKeptRunningEndsTheDoubt(isIdle: Bool) throws {
        let world = try BackupWorld()
        let (host, other) = (try world.boot(), try world.boot())
        world.changeUsers()
        world.put()
        for each in [host, other] {
            try world.record(each)
            try world.keepHouse(each)
        }
        try world.start(host)
        try world.record(host, hasSpace: false)
        #expect(throws: RestoreRefusal.self) { try world.restore(.newest) }
        try world.record(other)
        if !isIdle {
            try world.write(1, with: other)
            world.put()
        }
        try world.record(host, hasSpace: false)
        #expect(try world.restore(.newest) == world.cluster.state && world.warnings.isEmpty)
    }

    @Test(arguments: [false, true]) func aTimeWhileAnIdleClusterWasUnreachableRestores(reverts: Bool) throws {
        let world = try BackupWorld()
        let host = try world.boot()
        world.countsAuthRevisions = true
        try world.write(2, with: host)
        let before = world.cluster
        world.changeUsers()
        try world.record(host)
        let (time, state) = (world.now + 3000, world.cluster.state)
        try world.start(host)
        if reverts {
            world.become(before)
            world.changeUsers()
        }
        world.wait(6000)
        try world.record(host)
        world.changeUsers()
        try world.record(host)
        #expect((try? world.restore(.time(time))) == (reverts ? nil : state))
    }

    @Test func aWriterThatCatchesUpHidesNoUsersOfAReplica() throws {
        let world = try BackupWorld()
        let (host, other) = (try world.boot(), try world.boot())
        world.changeUsers()
        try world.write(2, with: host)
        try world.start(host)
        try world.write(2, with: other)
        let state = world.cluster.state
        world.changeUsers()
        try world.write(1, with: other)
        try world.write(1, with: host)
        #expect(try world.restore(.revision(5)) == state && world.warnings.isEmpty)
    }

    @Test func anotherMembersSaltCausesNoRefusal() throws {
        let world = try BackupWorld()
        let host = try world.boot()
        try world.write(2, with: host)
        world.changeUsers()
        world.put()
        let state = world.cluster.state
        try world.record(host, hasSpace: false)
        try world.write(4, with: host)
        var other = world.cluster
        other.salt = 1
        world.become(other)
        try world.record(host, snapshot: true)
        #expect(try world.restore(.revision(4)) == state && world.warnings.isEmpty)
    }

    @Test func aMovedHostThatReadsAnotherMembersSaltNeedsNoFlag() throws {
        let world = try BackupWorld()
        let former = try world.boot()
        world.changeUsers()
        try world.write(2, with: former)
        try world.beat(former, isFinal: true)
        var other = world.cluster
        other.salt = 1
        world.become(other)
        for _ in 0..<10 { world.put() }
        try world.write(1, with: world.boot())
        #expect(try world.restore(.newest) == world.cluster.state)
    }

    @Test(arguments: [false, true]) func theFirstOfferHasAllKeysAndNamesTheUsers(writesOn: Bool) throws {
        let world = try BackupWorld()
        for path in try play(in: world, .new, reverts: true, writesOn: writesOn) {
            if !writesOn || !path.contains("/changes-") { world.store.contents.withLock { $0.objects[path] = nil } }
        }
        let revision = world.cluster.head.revision
        let refusal = #expect(throws: RestoreRefusal.self) { try world.restore(.newest) }
        let flags = try #require(refusal?.candidates.first?.flags)
        #expect(flags.hasSuffix("--revision \(revision) --accept-older-users"))
        let name = flags.firstMatch(of: /--history (\S+)/).map { String($0.1) }
        #expect(
            try world.restore(.revision(revision), named: name, acceptingOlderUsers: true).puts == world.cluster.puts)
        #expect(world.warnings.count == 1)
    }

    @Test func theSameUsersStandInForALostMarkAndSnapshot() throws {
        let world = try BackupWorld()
        for path in try play(in: world, .new, reverts: false, writesOn: true) where !path.contains("/changes-") {
            world.store.contents.withLock { $0.objects[path] = nil }
        }
        #expect(try world.restore(.newest) == world.cluster.state)
    }
}
