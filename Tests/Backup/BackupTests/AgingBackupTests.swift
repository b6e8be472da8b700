import Base
import MartletBackupFormat
import MartletBackupRecording
import MartletBackupRestoring
import MartletBackupStores
import MartletStreams
import Synchronization
import TestSupport
import Testing

/// Backups that run for several times `keep`, in the model of `SharedStoreTests`. Their clocks are right and nothing is
/// reverted, so a refusal is a fault, too.
@Suite struct AgingBackupTests {
    private final class Run {
        let world: BackupWorld
        private(set) var faults: [String] = []
        private(set) var counts: (restored: Int, partialCopies: Int) = (0, 0)
        private var random: SeededGenerator
        private let hosts: [BackupWorld.Host]
        /// Gets the first host's files, and removes none.
        private let mirror: MemoryStore = MemoryStore()
        /// What all hosts had recorded at a time.
        private var states: [(time: Int64, state: BackupWorld.State)] = []

        init(seed: UInt64) throws {
            let world: BackupWorld = try BackupWorld()
            (self.world, random) = (world, SeededGenerator(seed: seed))
            hosts = try (0...seed % 3).map { _ in try world.boot() }
        }

        func play() throws {
            try rounds(3, trouble: .none)
            let troubles: [MemoryStore.Trouble] = [.slow(writes: 0), .refusing(salt: random.next()), .full(bytes: 0)]
            for trouble in troubles.shuffled(using: &random) {
                try rounds(14 + random.next(below: 14), trouble: trouble)
                if case .refusing = trouble { try checkThatOthersArrive() }
                world.store.contents.withLock { $0.trouble = .none }
                for _ in 0..<3 { for host in hosts { try world.keepHouse(host) } }
                try checkThatAllIsThere()
            }
        }

        private func rounds(_ count: Int, trouble: MemoryStore.Trouble) throws {
            world.store.contents.withLock { $0.trouble = trouble.limited(to: $0.bytes) }
            for _ in 0..<count {
                world.wait(Int64(1000 + random.next(below: 25_000)))
                for _ in 0..<random.next(below: 3) { world.put() }
                if random.chance(1, in: 5) { world.changeUsers() }
                for host in hosts {
                    if case .slow = trouble {
                        world.store.contents.withLock { $0.trouble = .slow(writes: random.next(below: 3)) }
                    }
                    try world.record(host, snapshot: random.chance(1, in: 4), usersOnly: random.chance(2, in: 3))
                    try world.keepHouse(host, listing: random.chance(1, in: 2))
                }
                let state: BackupWorld.State = .init(users: world.cluster.users.last ?? 0, puts: world.cluster.puts)
                states.append((world.now, state))
                if random.chance(1, in: 3) { try copyAndRemoveNothing(state) }
                try checkNewest(mayRefuse: !trouble.keepsOrder || hosts.count > 1)
            }
        }

        /// A store that lags gives an older state, but one that existed; if it only is slow, it always gives one.
        private func checkNewest(mayRefuse: Bool) throws {
            do {
                let state: BackupWorld.State = try world.restore(.newest)
                if !world.had(state) { faults.append("the newest state is \(state), which never existed") }
            } catch {
                // The keys after a change of users arrive before the mark with those users.
                if !mayRefuse, (try? world.restore(.newest, acceptingOlderUsers: true)) == nil {
                    faults.append("the newest state is refused: \(error)")
                }
            }
        }

        private func copyAndRemoveNothing(_ state: BackupWorld.State) throws {
            let source: DirectoryStore = DirectoryStore(hosts[0].directory)
            for path in try Set(source.list()).subtracting(mirror.list()) {
                try mirror.write(source.open(path), size: 0, to: path)
            }
            expect(state, at: .newest, in: mirror)
            counts.partialCopies += AgingBackupTests.partialCopies(in: mirror).count
        }

        private func checkThatOthersArrive() throws {
            for host in hosts {
                for _ in 0..<6 { try world.keepHouse(host) }
                let stored: Set<String> = Set(world.store.list())
                let lacking: [String] = try BackupLocation(directory: host.directory).timelines()
                    .flatMap { $0.chain.flatMap($0.storedPaths) }
                    .filter { path in !stored.contains(path) && !world.store.contents.withLock { $0.refuses(path) } }
                if !lacking.isEmpty { faults.append("refused objects hold up \(lacking)") }
            }
        }

        private func checkThatAllIsThere() throws {
            let local: Set<String> = Set(try hosts.flatMap { try DirectoryStore($0.directory).list() })
            let differing: Set<String> = local.symmetricDifference(world.store.list()).filter {
                Heartbeat(path: $0) == nil
            }
            if !differing.isEmpty { faults.append("the store and the directories differ in \(differing.sorted())") }
            faults += try BackupListing(of: BackupLocation(world.store), verifying: true).problems
            states.removeAll { world.now - $0.time >= BackupWorld.keep }
            for (time, state) in states.shuffled(using: &random).prefix(8) {
                expect(state, at: .time(time), in: world.store)
                // The first host records a few milliseconds before the others, and refuses a time after its own end.
                let directory: DirectoryStore = DirectoryStore(hosts[0].directory)
                expect(state, at: .time(min(time, try end(of: directory))), in: directory)
                if try end(of: mirror) >= time { expect(state, at: .time(time), in: mirror) }
            }
            if let last = states.last { expect(last.state, at: .newest, in: world.store) }
        }

        private func end(of store: any FileStore) throws -> Int64 {
            try BackupLocation(store).timelines().last?.endTime ?? 0
        }

        private func expect(_ state: BackupWorld.State, at target: RestoreChoice.Target, in store: any FileStore) {
            counts.restored += 1
            let found: Result<BackupWorld.State, any Error> = Result { try world.restore(target, from: store) }
            if (try? found.get()) != state { faults.append("\(target) in \(store.name) gives \(found), not \(state)") }
            faults += world.warnings.filter { $0.contains("users") }
        }
    }

    /// Their merged files, the newest first.
    private static func partialCopies(in store: MemoryStore) -> [BackupName] {
        var found: [BackupName] = []
        _ = Timeline.all(store.list(), at: BackupLocation(store)) { merged, _ in
            found += merged.chain
            return true
        }
        return found
    }

    @Test func everyMomentRestoresWithItsUsersAndEveryTroubleEnds() throws {
        let first: UInt64 = isSoak ? newSeed(for: "aging backups") : 0
        var total: (restored: Int, partialCopies: Int, thinned: Int, refusals: Int) = (0, 0, 0, 0)
        for seed in first..<first + (isSoak ? 200 : 4) {
            let run: Run = try Run(seed: seed)
            try run.play()
            #expect(run.faults.isEmpty, "seed \(seed): \(run.faults.prefix(5).joined(separator: "\n"))")
            total = (
                total.restored + run.counts.restored, total.partialCopies + run.counts.partialCopies,
                total.thinned + run.world.thinned, total.refusals + run.world.store.contents.withLock { $0.refusals }
            )
        }
        print("aging backup: \(total)")
        #expect(total.restored > 100 && total.partialCopies > 10 && total.thinned > 10 && total.refusals > 50)
    }

    /// The directory's oldest snapshot is one that the store has never taken.
    @Test func aFullStoreGetsRoomByExpiry() throws {
        let world: BackupWorld = try BackupWorld()
        let host: BackupWorld.Host = try world.boot()
        for _ in 0..<8 {
            try world.write(2, with: host)
            try world.record(host, snapshot: true)
        }
        try world.keepHouse(host)
        world.store.contents.withLock { $0.trouble = .full(bytes: $0.bytes) }
        world.put()
        try world.record(host, snapshot: true)
        world.wait(BackupWorld.keep + 1000)
        try world.keepHouse(host)
        #expect(try world.restore(.newest).puts == Array(world.cluster.puts.dropLast()))
        try world.keepHouse(host)
        #expect(try world.restore(.newest).puts == world.cluster.puts)
    }

    @Test(arguments: ["sound", "damaged changes", "damaged snapshot", "marks without users", "large changes"])
    func thinningKeepsWhatNothingStandsInFor(cause: String) throws {
        let world: BackupWorld = try BackupWorld()
        (world.marksHaveState, world.thins) = (cause != "marks without users", false)
        // Their file is small, but a restore would put all of them into the database.
        if cause == "large changes" { world.valueBytes[3] = 16 << 20 }
        let host: BackupWorld.Host = try world.boot()
        for _ in 0..<3 {
            world.changeUsers()
            try world.write(1, with: host)
        }
        let store: DirectoryStore = DirectoryStore(host.directory)
        let victim: String? = try store.list().first {
            $0.contains(cause == "damaged changes" ? "changes-000000000003" : "snapshot-")
        }
        if cause.hasPrefix("damaged"), let victim {
            try store.write(Pieces(Array(store.open(victim).all().dropLast())), size: 0, to: victim)
        }
        var thinning: Thinning = Thinning(keeping: 1, span: 60_000)
        let writer: BackupWriter = try #require(host.process?.writer)
        let (removed, damaged): (Int, [BackupDamage]) = try thinning.thin(writer.location.timelines(), in: writer)
        #expect(removed == (cause == "sound" ? 1 : 0) && damaged.count == (cause.hasPrefix("damaged") ? 1 : 0))
    }

    /// The watch lags, so the snapshot arrives before its last change.
    @Test func aMarkGivesTheStateOfItsSnapshot() throws {
        let world: BackupWorld = try BackupWorld()
        let host: BackupWorld.Host = try world.boot()
        try world.write(2, with: host)
        world.changeUsers()
        world.put()
        let time: Int64 = world.now
        world.wait(500)
        try world.record(host, usersOnly: true, receivedAt: time)
        #expect(try world.restore(.time(time)) == .init(users: world.cluster.users[1], puts: world.cluster.puts))
        #expect(try world.restore(.time(time - 1)) == .init(users: 0, puts: world.cluster.puts.dropLast()))
    }

    /// As if each run of the copy came in the middle of a minute.
    private func copyAllButSecondParts(from source: DirectoryStore, to mirror: MemoryStore) throws {
        let known: Set<String> = Set(mirror.list())
        for path in try source.list() where !known.contains(path) {
            guard let file = BackupName.file(of: path) else { continue }
            if file.kind == .changes, file.firstRevision == file.revision, file.revision % 2 == 1 { continue }
            try mirror.write(source.open(path), size: 0, to: path)
        }
    }

    /// Counts instead of times: a restore opens as many files in a copy of any age, and frequent work sees as many.
    @Test func workFollowsTheDataAndNotTheAge() throws {
        let world: BackupWorld = try BackupWorld()
        let (host, mirror): (BackupWorld.Host, MemoryStore) = (try world.boot(), MemoryStore())
        let source: DirectoryStore = DirectoryStore(host.directory)
        try world.record(host, sending: false)
        var counts: [(opened: Int, recent: Int)] = []
        for _ in 0..<2 {
            for _ in 0..<70 {
                // Two puts in each minute of run time.
                for pause: Int64 in [20_000, 20_000] {
                    world.wait(pause - 3)
                    world.put()
                    try world.record(host, sending: false)
                }
                world.wait(20_000)
                try world.merge(host)
                try copyAllButSecondParts(from: source, to: mirror)
            }
            try world.record(host, snapshot: true, sending: false)
            try copyAllButSecondParts(from: source, to: mirror)
            mirror.contents.withLock { $0.opened = 0 }
            #expect(try world.restore(.newest, from: mirror).puts == world.cluster.puts)
            let recent: [Timeline] = try #require(host.process?.writer).recentLines()
            counts.append((mirror.contents.withLock { $0.opened }, recent.flatMap(\.files).count))
        }
        let lines: [Timeline] = Timeline.all(mirror.list(), at: BackupLocation(mirror))
        #expect(lines.count == 1 && Self.partialCopies(in: mirror).count > 120)
        #expect(counts.allSatisfy { $0.opened < 70 && $0.recent < 80 }, "\(counts)")

        // As under a lost key: the newest offshoots may be forks, and so may the one that has the target.
        mirror.contents.withLock { $0.isDenying = true }
        let (location, oldest) = (BackupLocation(mirror), Self.partialCopies(in: mirror).last)
        #expect(try location.timelines().count == 33)
        #expect(try location.timelines { $0 == oldest }.count == 34)
    }
}
