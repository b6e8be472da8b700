import Base
import Foundation
import MartletBackupFormat
import MartletBackupRecording
import MartletBackupRestoring
import Synchronization
import TestSupport
import Testing

/// Several writers, and images of them, on one store.
@Suite struct SharedStoreTests {
    /// Up to three hosts, while they and the cluster are reverted, restored and cloned.
    private final class Run {
        let world: BackupWorld
        private(set) var faults: [String] = []
        private(set) var counts: (restored: Int, refused: Int, claims: Int) = (0, 0, 0)
        private var random: SeededGenerator
        private let stepsClocks: Bool
        private let harmsStore: Bool
        private let troublesStore: Bool
        /// The reader gets files without links, as in version 2.
        private let isLinkless: Bool
        /// Seeds from 2⁴⁰ on play 20 rounds with more faults, and check nearly each. From 2⁴⁸ on, a reverted
        /// cluster reuses its auth revisions, and snapshots fail.
        private let isHarsh: Bool
        private var hosts: [BackupWorld.Host]
        private var images: [BackupWorld.Image] = []
        private var claims: [(time: Int64, history: Int64, puts: [Int])] = []

        init(seed: UInt64, isLinkless: Bool = false) throws {
            let world: BackupWorld = try BackupWorld()
            (self.world, random, self.isLinkless) = (world, SeededGenerator(seed: seed), isLinkless)
            (stepsClocks, harmsStore) = (seed % 4 == 2 || seed % 8 == 7, seed % 4 == 3)
            troublesStore = seed % 8 == 1 || seed % 8 == 6
            isHarsh = seed >= 1 << 40
            world.countsAuthRevisions = seed >= 1 << 48
            hosts = [try world.boot()]
        }

        func play(rounds: Int) throws {
            for round in 1...(isHarsh ? 20 : rounds) {
                world.wait(Int64(1000 + random.next(below: 25_000)))
                if random.chance(1, in: 3) { try disturb() }
                if isHarsh {
                    if random.chance(1, in: 3) { try disturb() }
                    if harmsStore, random.chance(1, in: 2) { harm() }
                    if random.chance(1, in: 6) { world.changeUsers() }
                }
                if world.countsAuthRevisions, random.chance(1, in: 6) { try revertUsers() }
                for _ in 0..<random.next(below: 3) { world.put() }
                if random.chance(1, in: 12) { world.changeUsers() }
                if troublesStore, random.chance(1, in: 6) { trouble() }
                for host in hosts where random.chance(5, in: 6) {
                    try world.record(
                        host, snapshot: random.chance(1, in: 10), usersOnly: round % 2 == 0,
                        sending: random.chance(5, in: 6), hasSpace: hasSpace())
                    // It has just recorded, so what it claims is the cluster's state.
                    if random.chance(1, in: 2) { try keepHouse(host) }
                }
                if isHarsh, round > 5 { try check() }
                guard round % 10 == 0 else { continue }
                try check()
                if !faults.isEmpty, !isLinkless {
                    return faults.append("at \(world.now):\n" + (try listing()))
                }
            }
            faults += world.store.contents.withLock { $0.replaced }.map { "\($0) was replaced" }
        }

        /// The store's files, with what their headers say about the users.
        private func listing() throws -> String {
            var notes: [String: String] = [:]
            for line in try BackupLocation(world.store).timelines() {
                for file in line.files {
                    let users = try line.header(file).map { "\($0.position.users.revision) \($0.position.usersCheck)" }
                    for path in line.storedPaths(of: file) { notes[path] = users }
                }
            }
            let damaged = world.store.contents.withLock { $0.damaged }
            return world.store.list().map { "\($0) \(notes[$0] ?? "")\(damaged.contains($0) ? " damaged" : "")" }
                .joined(separator: "\n")
        }

        private func keepHouse(_ host: BackupWorld.Host) throws {
            let reach: CopyState.RestorableState? = try world.keepHouse(host, listing: random.chance(2, in: 3))
            let (isUnsound, removed): (Bool, [String]) = world.store.contents.withLock { all in
                defer { all.removed = [] }
                return (all.isLate || !all.damaged.isEmpty, all.removed)
            }
            // A clone with a wrong clock expires the files that it shares with its original.
            if stepsClocks, hosts.count > 1 {
                claims.removeAll { claim in removed.contains { BackupName.history(of: $0) == claim.history } }
            }
            guard let reach, !isUnsound, reach.revision == world.cluster.head.revision else { return }
            claims.append((world.now, reach.history, world.cluster.puts))
        }

        private func disturb() throws {
            let index: Int = random.next(below: hosts.count)
            let (host, image): (BackupWorld.Host, BackupWorld.Image?) = (hosts[index], images.last)
            switch random.next(below: 12) {
            case 0: world.stop(host)
            case 1: try world.start(host)
            case 2, 3: images.append(try world.image(of: host, withMemory: random.chance(2, in: 3)))
            case 4, 5, 6:
                guard let image else { return }
                world.stop(host)
                if random.chance(3, in: 4) { world.become(image.cluster) }
                hosts[index] = try world.boot(image)
            case 7:
                if hosts.count == 3 { world.stop(hosts.removeFirst()) }
                hosts.append(try world.boot(random.chance(1, in: 2) ? image : nil))
            case 8:
                var restored: BackupWorld.Cluster = world.timeline[random.next(below: world.timeline.count)].cluster
                if random.chance(1, in: 2) { (restored.id, restored.raftIndex) = (random.next(), 1) }
                world.become(restored)
            default:
                if stepsClocks {
                    host.clockOffset = [0, 0, -30_000, 45_000, -86_400_000, 86_400_000][random.next(below: 6)]
                }
                if harmsStore { harm() }
            }
        }

        private func hasSpace() -> Bool { !world.countsAuthRevisions || random.chance(4, in: 5) }

        /// The revert undoes no write, so the keys do not show it.
        private func revertUsers() throws {
            let before = world.cluster
            world.changeUsers()
            for host in hosts where random.chance(2, in: 3) {
                try world.record(host, usersOnly: random.chance(1, in: 2), hasSpace: hasSpace())
                if random.chance(1, in: 2) { try keepHouse(host) }
            }
            world.wait(Int64(1000 + random.next(below: 40_000)))
            world.become(before)
            if random.chance(3, in: 4) { world.changeUsers() }
        }

        private func trouble() {
            let kinds: [MemoryStore.Trouble] = [
                .none, .none, .none, .slow(writes: 5), .full(bytes: 0), .refusing(salt: random.next()),
            ]
            let kind: MemoryStore.Trouble = kinds[random.next(below: kinds.count)]
            world.store.contents.withLock { $0.trouble = kind.limited(to: $0.bytes) }
        }

        private func harm() {
            let (kind, pick): (Int, Int) = (random.next(below: 4), random.next(below: 1 << 20))
            claims = []
            world.store.contents.withLock { all in
                (all.isLate, all.hidden, all.ghosts) = (kind == 0, [], [:])
                guard kind > 1, !all.objects.isEmpty else { return }
                let path: String = all.objects.keys.sorted()[pick % all.objects.count]
                if kind == 2 {
                    all.objects[path] = nil
                    all.damaged.remove(path)
                } else {
                    _ = all.objects[path]?.popLast()
                    all.damaged.insert(path)
                }
            }
        }

        private func check() throws {
            let store: MemoryStore = isLinkless ? try world.store.withoutLinks(checksums: false) : world.store
            var targets: [RestoreChoice.Target] = [.newest]
            for _ in 0..<4 {
                targets.append(.revision(Int64(max(1, world.cluster.puts.count + 3 - random.next(below: 20)))))
                targets.append(.time(world.now - Int64(random.next(below: Int(BackupWorld.keep) / 2))))
            }
            for target in targets {
                guard let state = try? world.restore(target, from: store) else {
                    counts.refused += 1
                    continue
                }
                counts.restored += 1
                judge(state, of: target)
            }
            guard !isLinkless else { return }
            claims.removeAll { world.now - $0.time > BackupWorld.keep / 2 }
            let lines: [Timeline] = try BackupLocation(store).timelines()
            for claim in claims.prefix(1) + claims.suffix(2) {
                counts.claims += 1
                let target: RestoreChoice.Target = .revision(Int64(claim.puts.count + 1))
                let names: [String] = lines.filter { $0.start == claim.history }.map(\.name)
                let results: [Result<[Int], any Error>] = names.map { name in
                    Result { try world.restore(target, named: name, acceptingOlderUsers: true).puts }
                }
                if results.contains(where: { (try? $0.get()) == claim.puts }) { continue }
                faults.append("\(target) of \(names) was called restorable at \(claim.time), and gives \(results)")
            }
        }

        private func judge(_ state: BackupWorld.State, of target: RestoreChoice.Target) {
            guard world.had(state) else { return faults.append("\(target) gives \(state), which never existed") }
            var time: Int64 = world.now
            switch target {
            case .revision(let revision):
                if state.puts.count + 1 != revision { faults.append("\(target) gives \(state)") }
                return
            case .time(let wanted): time = wanted
            case .newest: break
            }
            guard !stepsClocks else { return }
            // Lost files at the end look like a backup that has stopped.
            let seen: Int64 = harmsStore ? 0 : world.copied.map(\.time).filter { $0 <= time }.max() ?? 0
            if !world.had(state, from: seen, to: time) {
                faults.append("\(target) gives \(state), which is stale or later; copied at \(seen)")
            }
        }
    }

    /// `BACKUP_SEEDS=FIRST-LAST` repeats or extends a run.
    private static func namedSeeds() throws -> [UInt64]? {
        guard let text = ProcessInfo.processInfo.environment["BACKUP_SEEDS"] else { return nil }
        let bounds = try text.split(separator: "-").map { try #require(UInt64($0)) }
        return try Array(#require(bounds.min())...#require(bounds.max()))
    }

    @Test func aRestoreGivesAStateThatExistedOrRefuses() throws {
        let first: UInt64 = isSoak ? newSeed(for: "faults of a shared store") : 0
        var total: (restored: Int, refused: Int, claims: Int) = (0, 0, 0)
        let known: [UInt64] = [
            2_053_894_877, 2_053_894_893,  // A shorter line ends later than a longer one with the same revisions.
            2_521_434_559,  // The clock steps back on the line that a revert then loses.
            674_423_937,  // A reverted host has sent only its clock's step.
            674_424_003, 674_424_172,  // A revert undoes a change of users, and no write.
            3_632_259_659,  // The files in which a history differs from two lost forks are damaged.
            6_000_000_000_345,  // A new history lacks its first file, and begins at the last revision of a lost one.
            6_000_000_000_555,  // A replica has lost a step of its clock.
            281_474_976_710_709,  // A replica's reverted auth revision selects the users of a later mark.
            281_474_976_710_717,  // A history begins with a lower auth revision, and reaches the reverted one again.
            281_474_976_710_764,  // A replica has missed the revert of its users, and their next change.
            281_474_976_712_355,  // A replica's snapshot gets the mark before a lost one.
            281_474_976_713_882,  // A replica's clock is ahead, so its reverted users seem the later ones.
            281_474_976_721_050,  // A replica doubts its users at its next write.
            281_474_976_730_899,  // The mark that would show other users is lost, and its snapshot is there.
            281_474_976_730_921,  // A replica confirms other users than those of a writer that catches up.
            281_474_983_810_940,  // A merge hides when a history began, and its replica lags.
            281_474_983_811_055, 281_474_983_811_139,  // An older snapshot stands in after a revert, without its mark.
        ]
        let harsh = (first..<first + (isSoak ? 200 : 0)).flatMap { [$0 + 1 << 40, $0 + 1 << 48] }
        for seed in try Self.namedSeeds() ?? Array(first..<first + (isSoak ? 400 : 8)) + harsh + known {
            let run: Run = try Run(seed: seed)
            try run.play(rounds: 60)
            #expect(run.faults.isEmpty, "seed \(seed): \(run.faults.joined(separator: "\n"))")
            // With several reverts in each run, most targets are rightly in doubt.
            if run.world.countsAuthRevisions { continue }
            total = (
                total.restored + run.counts.restored, total.refused + run.counts.refused,
                total.claims + run.counts.claims
            )
        }
        print("shared store: \(total)")
        guard try Self.namedSeeds() == nil else { return }
        // Reverts leave lasting doubts here. The next test allows no refusal.
        #expect(total.restored * 2 > total.refused && total.claims > 100)
    }

    /// One cluster with whole files. Its writers stop, move, die, have gaps and get new keys, and it is restored.
    private final class OrdinaryRun {
        private let world: BackupWorld
        private let seed: UInt64
        private var random: SeededGenerator
        private var hosts: [BackupWorld.Host]
        /// A former cluster's writer, which retries in vain.
        private var leftOver: BackupWorld.Host?
        private var states: [(time: Int64, state: BackupWorld.State)] = []
        /// A revision that two clusters have had needs the name of a history.
        private var repeated = 0
        private var keyTime: Int64 = 0
        /// The ends of the rounds that a history has recorded whole. Only these count for `--keep`.
        private var recorded: [Int64] = []
        /// The number of rounds in which the store was checked for histories that should have expired.
        private(set) var expiryChecks = 0

        init(seed: UInt64) throws {
            let world = try BackupWorld()
            (self.world, self.seed, random) = (world, seed, SeededGenerator(seed: seed))
            (world.isEncrypted, world.alwaysReviews) = (seed % 2 == 1, true)
            hosts = try (0...seed % 3).map { _ in try world.boot() }
        }

        func play(rounds: Int) throws {
            for round in 0..<rounds {
                let histories = Set(hosts.map(\.history))
                try disturb(round < 3 ? .max : random.next(below: 16))
                if let leftOver { try world.beat(leftOver) }
                for _ in 0..<random.next(below: 3) * random.next(below: 4) { world.put() }
                for host in hosts {
                    try world.record(host, snapshot: round % 3 == 0)
                    try world.keepHouse(host)
                }
                if !histories.isDisjoint(with: hosts.map(\.history)) { recorded.append(world.now) }
                try check("seed \(seed), round \(round)")
            }
        }

        private func disturb(_ event: Int) throws {
            let index = random.next(below: hosts.count)
            if event < 5, random.chance(1, in: 2) { try world.beat(hosts[index], isFinal: true) }
            world.wait(2 * Heartbeat.timeout + Int64(random.next(below: 10_000)))
            if random.chance(1, in: 4) { leftOver = nil }
            switch event {
            case 0, 1: try world.start(hosts[index])
            case 2...4: hosts[index] = try world.boot()
            case 5...7:
                for _ in 0..<random.next(below: 3) { world.put() }
                world.compact()
            case 8 where world.isEncrypted:
                keyTime = world.now
                for host in hosts { host.memory?.recording = nil }
            case 9 where seed % 4 >= 2:
                repeated = max(repeated, world.cluster.puts.count)
                let source = states[random.next(below: states.count)].state
                world.become(.init(id: random.next(), raftIndex: 1, puts: source.puts, users: [source.users]))
                if random.chance(1, in: 2) { (leftOver, hosts[index]) = (hosts[index], try world.boot()) }
            default: if random.chance(1, in: 3) { world.changeUsers() }
            }
        }

        private func check(_ context: String) throws {
            let state = world.cluster.state
            states = states.filter { world.now - $0.time < BackupWorld.keep } + [(world.now, state)]
            var targets: [(RestoreChoice.Target, BackupWorld.State, key: Int64)] = [(.newest, state, keyTime)]
            if let past = states.randomElement(using: &random) {
                targets.append((.time(past.time), past.state, past.time > keyTime ? keyTime : 0))
            }
            if state.puts.count > repeated { targets.append((.revision(world.cluster.head.revision), state, keyTime)) }
            for (target, wanted, key) in targets {
                let found = Result { try world.store.locked(before: key) { try world.restore(target, now: world.now) } }
                #expect((try? found.get()) == wanted, "\(context), \(target): \(found)")
            }
            #expect(try world.review(by: hosts[hosts.count - 1])?.conflicts.map(\.name) == [], "\(context)")
            // A writer can count only the rounds whose files have not expired. After many gaps these make up less than
            // `--keep`, and a former host's files stay until more has been recorded.
            let lines = Timeline.all(world.store.list(), at: BackupLocation(world.store))
            // A round lasts at least twice the heartbeat's timeout.
            let middles = recorded.suffix(9).map { $0 - Heartbeat.timeout }
            let stored = middles.count { middle in lines.contains { $0.firstTime < middle && middle < $0.lastContact } }
            guard Int64(stored) * 2 * Heartbeat.timeout > BackupWorld.keep else { return }
            expiryChecks += 1
            // Nine rounds exceed `--keep`, and a former host had kept up to twice that. Beside former clusters, only
            // the history that shows the restore may be older.
            let limit = (recorded.dropLast(9).last ?? 0) - 2 * BackupWorld.keep
            let old = lines.filter {
                $0.heartbeats.last?.position.clusterID == world.cluster.id
                    && $0.firstTime < limit
            }
            #expect(old.count <= (world.cluster.id == 1 ? 0 : 1), "\(context): \(old.map(\.name)) at \(world.now)")
        }
    }

    @Test func oneClusterNeedsNoFlagAndItsStorageIsBounded() throws {
        let first: UInt64 = isSoak ? newSeed(for: "ordinary use of a shared store") : 0
        // With this seed, gaps leave too little of the recorded time in the store.
        let known: UInt64 = 3_238_096_669
        var expiryChecks = 0
        for seed in try Self.namedSeeds() ?? (isSoak ? Array(first..<first + 60) + [known] : [1, 3]) {
            let run = try OrdinaryRun(seed: seed)
            try run.play(rounds: isSoak ? 60 : 36)
            expiryChecks += run.expiryChecks
        }
        #expect(expiryChecks > 0, "no round has checked the expiry")
    }

    /// The control: a reader that takes files for a line because their revisions fit, and histories by their names.
    @Test func withoutLinksItFindsMixedAndStaleStates() throws {
        var missing: Set<String> = ["never existed", "stale"]
        for seed: UInt64 in 0..<40 where !missing.isEmpty {
            let run: Run = try Run(seed: seed * 4, isLinkless: true)
            try run.play(rounds: 60)
            missing = missing.filter { word in !run.faults.contains { $0.contains(word) } }
        }
        #expect(missing.isEmpty)
    }
}
