import Foundation
import MartletMemberCore
import MartletMemberRuntime
import PlatformSim
import Synchronization
import TestSupport
import Testing

/// Data directories of Martlet and etcd, damaged at random: the member and `martletutl check` open them, or end with an
/// error that names the file. They never trap, hang or take memory without limit.
///
/// Each block of seeds runs in a process of its own, where a trap is a failure of this test and not the end of all. The
/// failure tells source and seed; `MARTLET_FUZZ=SOURCE:SEED`, or `SOURCE:FIRST-LAST`, runs them in this process.
@Suite(.serialized, .needsOwnProcess) struct DirectoryFuzzTests {
    static let isSoak = CrashTests.isSoak

    static let sources: [DirectorySource] =
        [
            .martletUnsealed, .martlet(stopped: true), .martlet(stopped: false),
            .etcd(version: "3.5.1", archive: "single", member: ""),
            .etcd(version: "3.7.1", archive: "crash", member: ""),
        ]
        + (isSoak
            ? [
                .etcd(version: "3.4.23", archive: "single", member: ""),
                .etcd(version: "3.4.23", archive: "restored", member: ""),
                .etcd(version: "3.5.1", archive: "crash", member: ""),
                .etcd(version: "3.5.1", archive: "cluster", member: "m1"),
                .etcd(version: "3.6.14", archive: "single", member: ""),
                .etcd(version: "3.6.14", archive: "cluster", member: "m4"),
                .etcd(version: "3.7.1", archive: "single", member: ""),
                .etcd(version: "3.7.1", archive: "restored", member: ""),
            ] : [])

    /// Mutations of each directory that are the same in each run.
    static let count: UInt64 = isSoak ? 200 : 10
    /// How long those are tried that are new in each run: all directories together 20 s, in the long form 5 min.
    private static let time = Duration.seconds(
        (ProcessInfo.processInfo.environment["DIRECTORY_SOAK_SECONDS"].flatMap { Int($0) } ?? (isSoak ? 300 : 20))
            / sources.count)

    /// The seeds from 0 on, and then new ones.
    @Test(arguments: sources.indices) func damagedDirectories(source: Int) async throws {
        let new = newSeed(for: "damages of \(Self.sources[source])")
        print(
            "directory fuzz: \(Self.sources[source]), MARTLET_FUZZ=\(source):0-\(Self.count - 1) and from \(source):\(new) on"
        )
        let directory = try PackageFiles.temporaryDirectory("fuzz")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let progress = directory + "/progress"
        let result = await #expect(processExitsWith: .success) {
            [source = source as Int, new = new as UInt64, progress = progress as String] in
            let watchdog = Watchdog(notes: progress)
            let end = ContinuousClock.now + DirectoryFuzzTests.time
            let tried = try DirectoryFuzzTests.run(source, 0..<DirectoryFuzzTests.count, watchdog) { false }
            let more = try DirectoryFuzzTests.run(source, new..<UInt64.max, watchdog) { ContinuousClock.now >= end }
            print("directory fuzz: \(tried + more) damages of \(DirectoryFuzzTests.sources[source])")
        }
        if result == nil, let last = try? String(contentsOfFile: progress, encoding: .utf8) {
            Issue.record("the last was MARTLET_FUZZ=\(source):\(last)")
        }
    }

    /// What earlier runs have found: errors that named no file.
    @Test(arguments: [(4, 728_925_153), (0, 704_174_803)] as [(Int, UInt64)])
    func earlierFindings(source: Int, seed: UInt64) throws { _ = try Self.run(source, seed..<seed + 1, nil) { false } }

    @Test func namedSeeds() throws {
        guard let text = ProcessInfo.processInfo.environment["MARTLET_FUZZ"] else {
            return Skip.test("named damages of directories (MARTLET_FUZZ is not set)")
        }
        let parts = text.split(separator: ":")
        let seeds = parts[1].split(separator: "-").compactMap { UInt64($0) }
        _ = try Self.run(try #require(Int(parts[0])), seeds[0]..<seeds[seeds.count - 1] + 1, nil) { false }
    }

    /// - Parameter isOver: asked before each seed.
    /// - Returns: how many were tried.
    private static func run(
        _ number: Int, _ seeds: Range<UInt64>, _ watchdog: Watchdog?, until isOver: () -> Bool
    ) throws -> Int {
        let source = sources[number]
        guard let image = try DirectoryImage(source) else { return 0 }
        var isPart = false
        if case .etcd(_, _, let member) = source { isPart = !member.isEmpty }
        let sound = try DirectoryTrial(image.disk.crash(.keepUnsynced), forcesNewCluster: isPart)
        #expect(sound.outcome == .served, "\(source): \(sound.errors)")
        #expect(!sound.check.hasProblems, "\(source): \(sound.check.findings)")
        var outcomes: [DirectoryTrial.Outcome: Int] = [:]
        var tried = 0
        for seed in seeds {
            if isOver() { break }
            tried += 1
            watchdog?.begin(seed)
            let damage = try DirectoryDamage(image, seed: seed)
            if watchdog == nil { print("seed \(seed): \(damage.notes)") }
            let trial = try DirectoryTrial(damage.disk, forcesNewCluster: isPart)
            outcomes[trial.outcome, default: 0] += 1
            if watchdog == nil { print("  \(trial.outcome) \(trial.errors)") }
            for error in trial.errors {
                #expect(namesFile(error), "MARTLET_FUZZ=\(number):\(seed), \(damage.notes): \(error)")
            }
        }
        if tried > 20 { #expect(outcomes[.served] ?? 0 > 0 && outcomes[.refused] ?? 0 > 0, "\(outcomes)") }
        return tried
    }

    private static func namesFile(_ error: String) -> Bool {
        ["data/member/", ".wal", ".snap"].contains { error.contains($0) }
    }
}

/// Ends the process when one run takes too long or the process too much memory.
private final class Watchdog: Sendable {
    private static let longest: Duration = patience
    private static let mostBytes = 2 << 30

    private let current = Mutex<(seed: UInt64, since: ContinuousClock.Instant)>((0, .now))
    private let notes: String

    /// - Parameter notes: the file that names the last seed that was begun, and why it was ended.
    init(notes: String) {
        self.notes = notes
        Thread.detachNewThread {
            while true {
                Thread.sleep(forTimeInterval: 0.1)
                let (seed, since) = self.current.withLock { $0 }
                if ContinuousClock.now - since > Self.longest { self.end("\(seed), which took over \(Self.longest)") }
                if Self.residentBytes > Self.mostBytes { self.end("\(seed), which took over \(Self.mostBytes) bytes") }
            }
        }
    }

    func begin(_ seed: UInt64) {
        current.withLock { $0 = (seed, .now) }
        note("\(seed)")
    }

    private func note(_ text: String) { try? Data(text.utf8).write(to: URL(fileURLWithPath: notes)) }

    private func end(_ reason: String) {
        note(reason)
        exit(1)
    }

    private static var residentBytes: Int {
        let fields = (try? String(contentsOfFile: "/proc/self/statm", encoding: .utf8))?.split(separator: " ") ?? []
        return fields.count > 1 ? (Int(fields[1]) ?? 0) * 4096 : 0
    }
}
