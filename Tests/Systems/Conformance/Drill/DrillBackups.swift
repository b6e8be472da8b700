import Foundation
import Logging
import MartletClient
import NIOCore
import Synchronization
import TestSupport

/// Two runs of `martletctl backup run`: one knows the sick member alone and shares its disk and clock, the other knows
/// all. Their ages must be true, and what they call restorable must restore, with the times of its leases.
final class DrillBackups: Sendable {
    private typealias Instant = ContinuousClock.Instant
    private typealias Failed = ClusterUnderTest.Failed

    private struct Backup {
        var directory: String
        var child: ChildProcess
        var scrape: [String]
        var logPath: String

        var log: String { ((try? String(contentsOfFile: logPath, encoding: .utf8)) ?? "").suffix(1500).description }
    }

    private struct State {
        /// Each put has a new lease, whose seconds are its value. The entries are those at its revision.
        var writes: [(revision: Int64, acknowledged: Instant, entries: [KeyValue]?)] = []
        var claims: [(backup: Int, asked: Instant, age: Double, revision: Int64)] = []
        /// Of the writes that were made while all was well.
        var dueRevisions: [Int64] = []
        var nextSeconds: Int = 1000
    }

    private static let keys = KeyRange.prefix("backup/")
    /// Seconds for which the one that knows all members may lag: a hung member, an election, and perhaps a snapshot.
    private static let longestAge = 25.0

    private let backups: [Backup]
    private let client: EtcdClient
    private let tools: String
    private let directory: String
    private let state = Mutex(State())

    init(_ drill: Drill) async throws {
        let (tools, directory) = (drill.tools, drill.directory)
        (self.tools, self.directory) = (tools, directory)
        let sick = drill.cluster.members[Drill.victim].options
        // Two cores cannot carry the heavy load twice.
        backups = try (0..<(drill.row.isHeavy ? 1 : 2)).map { number in
            let place =
                (number == 1 && drill.row.fault == .fullDisk ? drill.disk.directory : directory) + "/backup\(number)"
            let (url, log) = ("http://127.0.0.1:239\(number)", "\(directory)/backup\(number).log")
            let command = drill.ctl(
                ["backup", "run", place, "--snapshot-interval=30s", "--listen-metrics-url", url],
                at: number == 0 ? [0, 1, 2] : [Drill.victim])
            let child = try ChildProcess(
                command[0], Array(command.dropFirst()), environment: drill.clock.environment(sick.dataDirectory),
                outputPath: log, errorPath: log)
            let scrape =
                drill.faulty.network.wrapper(Drill.victim + 1) + [
                    "curl", "-sf", "--noproxy", "*", "-m", "2", url + "/metrics",
                ]
            return Backup(directory: place, child: child, scrape: scrape, logPath: log)
        }
        var settings = EtcdClient.Configuration(
            endpoints: drill.cluster.members.dropFirst().compactMap(\.server?.endpoint))
        settings.tls = .init(
            trustedAuthoritiesFile: drill.security.authority, certificateFile: drill.security.client.certificate,
            keyFile: drill.security.client.key)
        (settings.eventLoopGroup, settings.timeout) = (
            try await NetworkLoops.loop(in: drill.faulty.network), .seconds(2)
        )
        client = try EtcdClient(settings, logger: Logger(label: "drill") { _ in SwiftLogNoOpLogHandler() })
    }

    deinit { for backup in backups { backup.child.signal(.kill) } }

    /// Until it is cancelled.
    func run() async {
        async let _ = client.run()
        while (try? await Task.sleep(for: .seconds(1))) != nil {
            _ = try? await write()
            for backup in backups.indices {
                let asked = Instant.now
                guard let (age, revision) = try? await claim(of: backup) else { continue }
                state.withLock { $0.claims.append((backup, asked, age, revision)) }
            }
        }
    }

    /// Makes two writes that every backup must be able to restore. Only while no member is sick and nobody compacts: a
    /// backup that falls behind a compaction has a gap, which may hold all the writes of ``run()``.
    func writeDue() async throws {
        try await awaitHealth()
        let start = Instant.now
        var revisions: [Int64] = []
        while revisions.count < 2 {
            guard .now - start < .seconds(30) else { throw Failed(description: "writes for the backups keep failing") }
            if let revision = try? await write(below: "backup/due \(state.withLock { $0.dueRevisions.count })/") {
                revisions.append(revision)
            } else {
                try await Task.sleep(for: .milliseconds(200))
            }
        }
        state.withLock { $0.dueRevisions += revisions }
        try await awaitHealth()
    }

    /// - Returns: its revision, if the entries at it are known.
    private func write(below prefix: String = "backup/") async throws -> Int64? {
        let seconds = state.withLock {
            $0.nextSeconds += 1
            return $0.nextSeconds
        }
        let lease = try await client.grantLease(timeToLive: .seconds(seconds)).id
        let revision = try await client.put(prefix + "\(seconds % 20)", "\(seconds)", lease: lease)
        let acknowledged = Instant.now
        let entries = try? await client.page(Self.keys, limit: 100, at: revision).entries
        state.withLock { $0.writes.append((revision, acknowledged, entries)) }
        return entries == nil ? nil : revision
    }

    private func claim(of backup: Int) async throws -> (age: Double, revision: Int64)? {
        let command = backups[backup].scrape
        let page = try await Subprocess.run(command[0], Array(command.dropFirst())).text
        guard let age = page.firstMatch(of: /\nmartlet_backup_age_seconds (\S+)/).flatMap({ Double($0.1) }),
            let revision = page.firstMatch(of: /\nmartlet_backup_revision (\S+)/).flatMap({ Int64($0.1) })
        else { return nil }
        return (age, revision)
    }

    /// Until all have what the cluster has now.
    func awaitHealth() async throws {
        let start = Instant.now
        for number in backups.indices {
            while try await claim(of: number).map({ $0.age >= (.now - start) / .seconds(1) }) ?? true {
                guard .now - start < .seconds(90) else {
                    throw Failed(description: "backup \(number) lags:\n\(backups[number].log)")
                }
                try await Task.sleep(for: .milliseconds(200))
            }
        }
    }

    /// After the fault, and ``writeDue()`` on both sides of it.
    /// - Returns: the figures.
    func judge() async throws -> String {
        try await awaitHealth()
        for backup in backups { backup.child.signal(.kill) }
        let (writes, claims, dueRevisions) = state.withLock { ($0.writes, $0.claims, $0.dueRevisions) }
        guard writes.count > 10, claims.count > 10 else { throw Failed(description: "too few samples of the backups") }
        for claim in claims where claim.age.isFinite {
            let due = writes.last { $0.acknowledged < claim.asked - .seconds(claim.age) }?.revision ?? 0
            guard claim.revision < due else { continue }
            throw Failed(
                description: "backup \(claim.backup) is \(claim.age) s old at revision \(claim.revision), not \(due)")
        }
        let oldest = claims.filter { $0.backup == 0 }.map(\.age).max() ?? .infinity
        guard oldest < Self.longestAge else {
            throw Failed(description: "the backup was \(oldest) s old:\n\(backups[0].log)")
        }
        var restores = 0
        for backup in backups {
            let listing = try await utl(["backup", "list", backup.directory, "--verify"])
            let stretches = listing.split(separator: "\n").map { $0.split(separator: ", ") }
            let restorable = writes.filter { $0.entries != nil }.compactMap { write in
                stretches.last { Int64($0[2]) ?? .max <= write.revision && write.revision <= Int64($0[3]) ?? 0 }
                    .map { (write, history: String($0[0])) }
            }
            let lost = Set(dueRevisions).subtracting(restorable.map(\.0.revision))
            guard lost.isEmpty else {
                throw Failed(description: "\(backup.directory) lacks the revisions \(lost):\n\(listing)\(backup.log)")
            }
            guard restorable.count > 2 else {
                throw Failed(description: "little can be restored:\n\(listing)\(backup.log)")
            }
            // One from the fault, and the last.
            for (write, history) in [restorable[restorable.count / 2], restorable[restorable.count - 1]] {
                try await restore(
                    backup, ["--revision=\(write.revision)", "--history", history], expecting: write.entries)
                restores += 1
            }
        }
        return "; backups: at most \(oldest) s old, \(restores) restores"
    }

    private func restore(_ backup: Backup, _ target: [String], expecting entries: [KeyValue]?) async throws {
        let options = TestServer.Options(
            dataDirectory: directory + "/restored", arguments: ["--heartbeat-interval=10", "--election-timeout=100"])
        defer { try? FileManager.default.removeItem(atPath: options.dataDirectory) }
        _ = try await utl(
            ["backup", "restore", backup.directory, "--data-dir", options.dataDirectory, "--name=m1"] + target
                + ["--initial-cluster=m1=\(options.peerURL)", "--initial-advertise-peer-urls", options.peerURL])
        let server = try await TestServer.start(.init(name: "martlet", path: tools + "/martlet"), options)
        var settings = EtcdClient.Configuration(endpoints: [server.endpoint])
        settings.credentials = .password(user: "root", password: "root")
        let client = try EtcdClient(settings)
        let running = Task { await client.run() }
        defer { running.cancel() }
        let found = try await client.page(Self.keys, limit: 100).entries
        guard found == entries else {
            throw Failed(description: "\(backup.directory) restores other keys at \(target)")
        }
        for entry in found {
            let seconds = try await client.status(of: entry.lease ?? .init(rawValue: 0))?.timeToLive.components.seconds
            guard entry.value != "\(seconds ?? 0)" else { continue }
            throw Failed(description: "a lease of \(entry.value) s has \(seconds ?? 0) at \(target):\n\(backup.log)")
        }
        await server.crash()
    }

    private func utl(_ arguments: [String]) async throws -> String {
        let result = try await Subprocess.run(tools + "/martletutl", arguments)
        guard result.status == 0 else { throw Failed(description: "martletutl \(arguments): \(result.errorText)") }
        return result.text
    }
}
