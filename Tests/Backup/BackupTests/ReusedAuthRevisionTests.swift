import MartletBackupFormat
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
        var before = world.cluster
        world.changeUsers()
        try world.record(host)
        try world.keepHouse(host)
        world.stop(host)
        if reverts {
            before.reusedVersion = world.cluster.usersVersion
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

    @Test func theSameUsersStandInForALostMarkAndSnapshot() throws {
        let world = try BackupWorld()
        for path in try play(in: world, .new, reverts: false, writesOn: true) where !path.contains("/changes-") {
            world.store.contents.withLock { $0.objects[path] = nil }
        }
        #expect(try world.restore(.newest) == world.cluster.state)
    }
}
