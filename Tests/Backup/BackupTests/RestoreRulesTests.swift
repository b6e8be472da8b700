import Base
import MartletBackupFormat
import MartletBackupRecording
import MartletBackupRestoring
import MartletBackupStores
import Synchronization
import TestSupport
import Testing

/// Production's backups beside rehearsals, twins, `prune`, full disks and lost files, in the model of
/// `SharedStoreTests`. The oracle knows production's keys and users at each moment.
@Suite struct RestoreRulesTests {
    private final class Run {
        let world: BackupWorld
        var counts: [String: Int] = [:]
        private let seed: UInt64
        private var random: SeededGenerator
        private var hosts: [BackupWorld.Host]
        private var stray: (host: BackupWorld.Host, cluster: BackupWorld.Cluster)?
        private var states: [(time: Int64, state: BackupWorld.State, hasUsers: Bool)] = []

        init(seed: UInt64) throws {
            let world = try BackupWorld()
            (self.world, self.seed, random) = (world, seed, SeededGenerator(seed: seed))
            hosts = try (0...seed % 2).map { _ in try world.boot() }
        }

        func play() throws {
            var hasSpace = true
            for round in 0..<20 {
                world.wait(Int64(1000 + random.next(below: 15_000)))
                if random.chance(1, in: 4) { world.changeUsers() }
                for _ in 0..<(round == 0 ? 3 : random.next(below: 3)) { world.put() }
                if round > 0, random.chance(1, in: 5) { hasSpace.toggle() }
                if round > 0, hasSpace, random.chance(1, in: 6) {
                    try world.beat(hosts[0], isFinal: true)
                    hosts[0] = try world.boot()
                }
                for host in hosts {
                    try world.record(
                        host, snapshot: random.chance(1, in: 3), usersOnly: round % 2 == 0,
                        hasSpace: hasSpace || host !== hosts[0])
                    try world.keepHouse(host)
                }
                states.append((world.now, world.cluster.state, hasSpace || hosts.count > 1))
                if round == 11 { try loseEachFile() }
                if round > 12 { try runStray() }
                if random.chance(1, in: 3) { try prune() }
                check(mayRefuse: stray != nil, "round \(round)")
            }
        }

        /// A rehearsal's copy or a twin, with production's cluster ID or another, behind production or ahead.
        private func runStray() throws {
            if stray == nil {
                var cluster = seed / 2 % 2 == 0 ? world.cluster : BackupWorld.Cluster()
                if seed / 2 % 2 == 0 { cluster.raftIndex = 1 }
                cluster.id += seed / 4 % 2
                stray = (try world.boot(), cluster)
            }
            guard var (host, cluster) = stray else { return }
            try world.elsewhere(&cluster) {
                for _ in 0..<random.next(below: 30) { world.put() }
                try world.write(1, with: host)
            }
            if random.chance(1, in: 4) { host = try world.boot() }
            stray = (host, cluster)
        }

        private func prune() throws {
            let location = BackupLocation(world.store)
            let living = (hosts + [stray?.host].compactMap(\.self)).map(\.history)
            let sent = world.store.list().filter { living.contains(where: $0.hasPrefix) }
            let named = try location.timelines().map { FormerHistories.Selection.named([$0.history]) }
            for selection in named + [.before(.max)] {
                // The clock of the host that prunes is a day ahead.
                guard let plan = try? FormerHistories(selection, at: location, now: world.now + 86_400_000) else {
                    continue
                }
                try plan.remove { _, _ in }
                if plan.histories.isEmpty { continue }
                counts["pruned", default: 0] += 1
                states = states.suffix(1)
            }
            #expect(Set(world.store.list()).isSuperset(of: sent), "seed \(seed)")
        }

        private func loseEachFile() throws {
            for host in hosts { try world.beat(host) }
            let sound = world.store.contents.withLock { $0.objects }
            for path in sound.keys.sorted() {
                let left = [nil, [1], sound[path].map { Array($0.dropLast()) }][random.next(below: 3)]
                world.store.contents.withLock { $0.objects[path] = left }
                // The loss of a file matters most to the moment that it records.
                let own = BackupName.parse(path: path).flatMap { _, file in states.firstIndex { $0.time >= file.time } }
                let moment = random.chance(2, in: 3) ? own : nil
                check(mayRefuse: true, at: moment, "\(left?.count ?? 0) bytes of \(path)")
                if hosts.count > 1 || path.contains("/mark-") || path.contains("/alive-") {
                    let found = Result { try world.restore(.newest, acceptingOlderUsers: true).puts }
                    #expect(
                        (try? found.get()) == world.cluster.puts,
                        "seed \(seed), \(left?.count ?? 0) bytes of \(path): \(found)")
                }
                world.store.contents.withLock { $0.objects = sound }
            }
        }

        private func check(mayRefuse: Bool, at index: Int? = nil, _ context: String) {
            let (last, past) = (states[states.count - 1], states[index ?? random.next(below: states.count)])
            let atRevision = states.filter { $0.state.puts == past.state.puts }
            let revision = RestoreChoice.Target.revision(Int64(past.state.puts.count + 1))
            for (target, right) in [(.newest, [last]), (.time(past.time), [past]), (revision, atRevision)] {
                do {
                    let found = try world.restore(target, now: world.now)
                    #expect(right.map(\.state).contains(found), "seed \(seed), \(context), \(target)")
                    counts["restored", default: 0] += 1
                } catch {
                    let isExcused = mayRefuse || !right.allSatisfy(\.hasUsers)
                    #expect(error is RestoreRefusal && isExcused, "seed \(seed), \(context), \(target): \(error)")
                    counts["\(error)".hasPrefix("users") ? "old users" : "refused", default: 0] += 1
                }
            }
        }
    }

    @Test func aRestoreGivesProductionsKeysAndUsersOrRefuses() throws {
        let first: UInt64 = isSoak ? newSeed(for: "the rules of restores") : 0
        var counts: [String: Int] = [:]
        for seed in first..<first + (isSoak ? 200 : 8) {
            let run = try Run(seed: seed)
            try run.play()
            counts.merge(run.counts, uniquingKeysWith: +)
        }
        print("restore rules: \(counts)")
        #expect(counts.count == 4 && counts.values.allSatisfy { $0 > 2 })
    }

    @Test(arguments: [1, 2] as [UInt64], [false, true]) func aRestoredClusterNeedsNoFlag(id: UInt64, hasMoved: Bool)
        throws
    {
        let world = try BackupWorld()
        var host = try world.boot()
        try world.write(6, with: host)
        let earlier = world.cluster.puts
        try world.write(6, with: host)
        world.wait(Heartbeat.timeout)
        world.become(BackupWorld.Cluster(id: id, raftIndex: 3, puts: earlier))
        if hasMoved { host = try world.boot() }
        for _ in 0..<5 {
            try world.record(host, snapshot: true)
            try world.keepHouse(host)
            #expect(try world.restore(.newest, now: world.now) == world.cluster.state)
            try world.write(2, with: host, each: BackupWorld.keep / 2)
        }
    }

    @Test(arguments: [400, 5000] as [Int64]) func clocksThatDisagreeRefuseATime(skew: Int64) throws {
        let world = try BackupWorld()
        let (host, late) = (try world.boot(), try world.boot())
        late.clockOffset = -skew
        for _ in 0..<10 {
            try world.write(1, with: host)
            try world.record(late)
            try world.keepHouse(late)
        }
        #expect(((try? world.restore(.time(world.now - 7300))) == nil) == (skew > 500))
        #expect(try world.restore(.newest) == world.cluster.state)
    }

    @Test func aRehearsalWhoseClockIsAheadIsRefused() throws {
        let world = try BackupWorld()
        let (host, stray) = (try world.boot(), try world.boot())
        try world.write(3, with: host)
        var copy = BackupWorld.Cluster(id: 2, raftIndex: 1, puts: world.cluster.puts)
        stray.clockOffset = 86_400_000
        try world.elsewhere(&copy) { try world.write(1, with: stray) }
        try world.write(2, with: host)
        #expect(throws: RestoreRefusal.self) { try world.restore(.newest) }
    }

    @Test func theScrubReportsEachLossUntilItIsRepaired() throws {
        let world = try BackupWorld()
        let host = try world.boot()
        try world.record(host)
        for _ in 0..<4 {
            try world.write(2, with: host)
            try world.record(host, snapshot: true)
        }
        var scrub = Scrub()
        let location = BackupLocation(directory: host.directory)
        let line = try location.timelines()[0]
        for path in (line.snapshots.prefix(1) + line.chain.filter { $0.kind == .changes }).flatMap(line.storedPaths) {
            let sound = try location.store.open(path).all()
            try location.store.write(Pieces(Array(sound.dropLast())), size: 0, to: path)
            for _ in 0..<2 { #expect(try !scrub.round(at: location).isEmpty, "\(path)") }
            try location.store.remove(path)
            #expect(try !scrub.round(at: location).isEmpty, "\(path)")
            try location.store.write(Pieces(sound), size: 0, to: path)
            #expect(try scrub.round(at: location) == [])
        }
    }

    @Test(arguments: [false, true]) func anOutageHidesNoChangeOfUsers(hasChanged: Bool) throws {
        let world = try BackupWorld()
        let host = try world.boot()
        try world.write(3, with: host)
        let before = world.now
        if hasChanged { world.changeUsers() }
        world.wait(60_000)
        host.memory?.recording?.rewind(for: world.cluster.head, confirmed: before)
        try world.record(host)
        try world.keepHouse(host)
        let during = try? world.restore(.time(before + 30_000))
        #expect((during == nil) == hasChanged)
        #expect(try world.restore(.time(before)).users == 0)
        #expect(try world.restore(.time(world.now)) == world.cluster.state)
    }

    @Test(arguments: [nil, [1]] as [[UInt8]?], [0, 1]) func aFormerHostDoesNotStandInForALaterChangeOfUsers(
        left: [UInt8]?, laterPuts: Int
    ) throws {
        let world = try BackupWorld()
        let former = try world.boot()
        try world.write(3, with: former)
        try world.beat(former, isFinal: true)
        let host = try world.boot()
        try world.write(2, with: host)
        world.changeUsers()
        try world.record(host, hasSpace: false)
        let (time, mark) = (world.now, try #require(world.store.list().last { $0.contains("/mark-") }))
        for _ in 0..<laterPuts { world.put() }
        try world.record(host, hasSpace: false)
        world.store.contents.withLock { $0.objects[mark] = left }
        #expect(throws: RestoreRefusal.self) { try world.restore(.time(time)) }
        #expect(try world.restore(.time(time), acceptingOlderUsers: true).puts.count == 5)
    }

    @Test func theScrubReportsTheLostSnapshotOfAnEarlierHistory() throws {
        let world = try BackupWorld()
        let host = try world.boot()
        try world.write(2, with: host)
        let end = world.now
        host.memory?.recording = nil
        try world.write(2, with: host)
        var scrub = Scrub()
        let location = BackupLocation(directory: host.directory)
        let lines = try location.timelines()
        try location.store.remove(lines[0].storedPaths(of: lines[0].snapshots[0])[0])
        for horizon in [end - 1, end] {
            let problems = try scrub.round(at: location, horizon: horizon)
            #expect(problems.isEmpty == (horizon == end))
        }
    }

    @Test func aHeartbeatAloneShowsThatLaterWritesAreLost() throws {
        let world = try BackupWorld()
        try world.write(3, with: world.boot())
        let moved = try world.boot()
        try world.write(3, with: moved)
        try world.beat(moved, isFinal: true)
        for path in world.store.list() where path.hasPrefix(moved.history) && !path.contains("/alive-") {
            try world.store.remove(path)
        }
        #expect(throws: RestoreRefusal.self) { try world.restore(.newest) }
        #expect(try world.restore(.revision(4)).puts.count == 3)
    }

    @Test(arguments: [false, true]) func silenceAboutUsersIsRefusedUntilAnAnswerClearsIt(hasChanged: Bool) throws {
        let world = try BackupWorld()
        let host = try world.boot()
        try world.write(3, with: host)
        world.answersAboutUsers = false
        if hasChanged { world.changeUsers() }
        world.put()
        try world.record(host, hasSpace: false)
        #expect(try world.restore(.newest).puts == world.cluster.puts, "the last file of a lost cluster")
        host.memory?.recording?.missUsers(isClusterUp: true, at: world.now)
        try world.record(host, hasSpace: false)
        #expect(throws: RestoreRefusal.self) { try world.restore(.newest) }
        #expect(try world.restore(.newest, acceptingOlderUsers: true).puts == world.cluster.puts)
        world.answersAboutUsers = true
        try world.write(1, with: host)
        #expect(((try? world.restore(.revision(5))) == nil) == hasChanged)
        #expect(try world.restore(.revision(4)).users == 0 && world.restore(.newest) == world.cluster.state)
    }

    @Test func namesShowTheLostFilesOfAFormerHost() throws {
        let world = try BackupWorld()
        let host = try world.boot()
        for _ in 0..<5 {
            try world.record(host, snapshot: true)
            try world.write(2, with: host, each: BackupWorld.keep / 5)
        }
        try world.beat(host, isFinal: true)
        func losses(without path: String, horizon: Int64 = 0) -> [String] {
            let lines = Timeline.all(world.store.list().filter { $0 != path }, at: BackupLocation(world.store))
            return BackupListing.missingFiles(in: lines, horizon: horizon)
        }
        let line = try BackupLocation(world.store).timelines()[0]
        #expect(line.snapshots[0].revision > 1 && losses(without: "").isEmpty, "expiry is no loss")
        for path in (line.snapshots.prefix(1) + line.chain.filter { $0.kind == .changes }).flatMap(line.storedPaths) {
            #expect(losses(without: path).count == 1 && losses(without: path, horizon: world.now).isEmpty, "\(path)")
        }
    }

    /// No reader can tell the two apart, until the next heartbeat names the file.
    @Test func losingTheLastFileEqualsAKillBeforeItsUpload() throws {
        let world = try BackupWorld()
        let host = try world.boot()
        try world.write(3, with: host)
        let (before, state) = (world.store.contents.withLock { $0.objects }, world.cluster.state)
        world.put()
        try world.record(host, sending: false)
        let (writer, copier) = try #require(host.process)
        try copier.sendContinuation(writer.recentLines())
        try world.store.remove(#require(world.store.list().last { $0.contains("changes-") }))
        #expect(try world.store.contents.withLock { $0.objects } == before && world.restore(.newest) == state)
        try world.beat(host)
        #expect(throws: RestoreRefusal.self) { try world.restore(.newest) }
    }
}
