import ClusterSimulation
import Foundation
import MartletEtcdProto
import NIOCore
import SwiftProtobuf
import TestSupport
import Testing

/// One row of the drill, on a cluster of its own.
struct Drill {
    typealias Failed = ClusterUnderTest.Failed

    /// The member that falls sick, or the first of them.
    static let victim = 0
    /// In each member's own network namespace.
    static let metricsURL = "http://127.0.0.1:2381"
    /// How long a restore can keep a holder waiting: the members stay down for 5 s, and are then restored and started.
    private static let restoreOutage: Duration = .seconds(30)

    let row: DrillRow
    let faulty: FaultyCluster
    let peers: DrillNetwork
    let authority: TestAuthority
    let security: TestSecurity
    let revocationList: String
    /// One for each member of a compared row, so that only the fault slows its syncs. Else one, for the victim.
    let disks: [SmallFileSystem]
    let clock: ClockStep
    /// The folder of `martletctl` and `martletutl`.
    let tools: String
    let directory: String
    let tracedStall: TracedStall

    var cluster: ClusterUnderTest { faulty.cluster }
    var disk: SmallFileSystem { disks[Self.victim] }

    /// - Returns: the figures of the run.
    static func run(_ row: DrillRow, seed: UInt64) async throws -> String {
        if row.isCompared { return try await compare(row) }
        if let trouble = row.clientTrouble { return try await with(row) { try await $0.compareClients(trouble) } }
        if row.fault == .nameServers { return try await runWithSickNameServers(row) }
        if row.fault == .flippedBytes { return try await with(row) { try await $0.withstandFlippedBytes(seed: seed) } }
        return try await with(row) { drill in
            if row.fault == .killsBesideTenant { try await drill.fillTenantAndKillOthers() }
            return try await DrillHolders.with(drill.cluster, in: drill.faulty.network) {
                try await drill.run(seed: seed, beside: $0)
            }
        }
    }

    /// Runs `body` with a new cluster in which authentication is on.
    static func with<Figures>(_ row: DrillRow, _ body: (Drill) async throws -> Figures) async throws -> Figures {
        let directory = try PackageFiles.temporaryDirectory("drill")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        guard let martlet = Programs.martlet(for: "the drill"), let other = row.martlets.count < 3 ? etcd : martlet,
            let authority = try await TestAuthority.make(in: directory, for: "the drill"),
            let clock = try await ClockStep.make(in: directory, for: "the drill")
        else { throw Failed(description: "a program is missing") }
        let names = DrillNetwork.certifiedNames(in: row)
        let security = TestSecurity(
            authority: authority.certificate,
            server: try await authority.issue("member", commonName: "member", names: names),
            client: try await authority.issue("root", commonName: "root"))
        let list = try await authority.revoke([], file: "revoked")
        let programs = (0..<3).map { row.martlets.contains($0) ? martlet : other }
        let arguments = ["--listen-metrics-urls", metricsURL, "--bcrypt-cost", "4"]
        let budget: [String] = row.fault == .slowClients ? ["--client-memory-bytes=\(128 << 20)"] : []
        var figures: Figures?
        try await withDisks(row.isCompared ? 3 : 1) { disks in
            var peers: DrillNetwork?
            try await FaultyCluster.with(programs, arguments, security: security) { members in
                peers = try await DrillNetwork(row, &members, directory: directory)
                for i in row.martlets { members[i].arguments += ["--client-crl-file", list] + budget }
                if let i = row.etcdMember {
                    // etcd would serve no new connection while a row replaces the common certificate and its key.
                    members[i].security?.server = try await authority.issue("etcd", commonName: "member", names: names)
                }
                for i in members.indices where row.fault == .nameServers { members[i].readyWithin = formationLimit }
                if row.fault == .fullDataDisk { members[victim].arguments += ["--wal-dir", directory + "/wal"] }
                if row.isCompared || [.fullDisk, .fullDataDisk].contains(row.fault) {
                    for i in disks.indices { members[i].dataDirectory = disks[i].directory + "/data" }
                }
                for i in members.indices where row.fault == .flippedBytes { members[i].arguments += healingArguments }
                if row.fault == .steppingClock { clock.install(in: &members[victim]) }
            } _: { faulty in
                let drill = Drill(
                    row: row, faulty: faulty, peers: try #require(peers), authority: authority, security: security,
                    revocationList: list, disks: disks, clock: clock,
                    tools: URL(fileURLWithPath: martlet.path).deletingLastPathComponent().path,
                    directory: directory, tracedStall: TracedStall(directory: directory)
                )
                try await drill.enableAuthentication()
                try await drill.expectDistance()
                figures = try await body(drill)
            }
        }
        guard let figures else { throw Failed(description: "it needs root, for network namespaces and mounts") }
        return figures
    }

    private static func withDisks(_ count: Int, _ body: ([SmallFileSystem]) async throws -> Void) async throws {
        guard count > 0 else { return try await body([]) }
        try await SmallFileSystem.with(for: "the drill") { disk in
            try await withDisks(count - 1) { try await body([disk] + $0) }
        }
    }

    /// The newest at hand.
    private static var etcd: ServerProgram? {
        let hasReference = ProcessInfo.processInfo.environment["MARTLET_ETCD37"]?.isEmpty == false
        return hasReference ? Programs.etcd37(for: "the drill") : Programs.killableEtcd35(for: "the drill")
    }

    private func enableAuthentication() async throws {
        let root = try await AuthClient.connect(to: try #require(cluster.members[0].server))
        try await root.addUser("root", "root", roles: ["root"])
        try await root.expect(
            "Auth/AuthEnable", Etcdserverpb_AuthEnableRequest(), as: Etcdserverpb_AuthEnableResponse.self)
        await root.connection.close()
        try await faulty.waitUntilWhole()
    }

    private func expectDistance() async throws {
        let took = try await ContinuousClock().measure { try await cluster.put("distance", "", at: Self.victim) }
        guard took >= row.surroundings.roundTrip else { throw Failed(description: "a put has taken only \(took)") }
    }

    private func run(seed: UInt64, beside holders: DrillHolders) async throws -> String {
        let fronts: DrillFronts? = row.isEtcd ? nil : try await DrillFronts(self)
        let programs = try await DrillClients(
            row, endpoints: cluster.members.compactMap(\.server?.endpoint), security,
            fronts: fronts, on: NetworkLoops.loop(in: faulty.network))
        let backups = row.isEtcd ? nil : try await DrillBackups(self)
        let figures = try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { await programs.run(seed: seed) }
            defer { group.cancelAll() }
            try await cluster.wait("the Swift clients to begin") { programs.areMirrorsCurrent }
            try fronts?.openOtherMembers()
            try await holders.awaitRenewals()
            if row.fault == .restored {
                try await restore(under: programs)
                try await holders.awaitRenewals(since: .now)
                try holders.verdict.judge(row) { _ in Self.restoreOutage }
                holders.forgetLosses()
            }
            try await cluster.moveLeadership(to: row.leader)
            try await backups?.awaitHealth()
            if let backups { group.addTask { await backups.run() } }
            try await backups?.writeDue()
            let start = ContinuousClock.now
            let figures = row.isEtcd ? try await runAtEtcd() : try await runUnderLoad(seed: seed)
            try await cluster.wait("the mirrors to catch up", atMost: .seconds(30)) { programs.areMirrorsCurrent }
            try await backups?.writeDue()
            try fronts?.judge()
            let isCutOff = [.frozen, .silent].contains(row.fault) || row.isEtcd && row.fault == .hangingDisk
            let leases = holders.verdict
            try leases.judge(row, outage: row.outage(at:))
            return "\(figures)\(leases.figures); "
                + (try programs.judge(during: start..<start + .seconds(row.seconds), isCutOff: isCutOff))
        }
        guard let backups else { return figures }
        try await cluster.expectEqualHashes()
        return figures + (try await backups.judge())
    }

    private func runAtEtcd() async throws -> String {
        try await suffer(for: .seconds(row.seconds))
        try await heal()
        // A full disk ends it.
        if cluster.members[Self.victim].server?.isRunning == false {
            try await announceNextAddress(of: Self.victim)
            try await relaunch(Self.victim)
            try await faulty.waitUntilWhole()
        }
        return ""
    }

    private func runUnderLoad(seed: UInt64) async throws -> String {
        let clients = WorkloadClients.ofKeys(cluster, .martlet, seed: seed, pause: .milliseconds(100))
        // etcd 3.5.1's watches would fail the checkers. The probes and the holders call a member of etcd, too.
        clients.use(row.martlets, roundTrip: row.surroundings.roundTrip)
        clients.add("compactions", pause: .seconds(1)) { Compactions($0) }
        var figures = ""
        try await clients.work {
            // A probe calls from its member's host, where it also asks for `/readyz`. Otherwise only the calls would
            // cross a slow link, and the verdict would blame the member for the difference.
            var probes: [DrillProbe] = []
            for (i, member) in cluster.members.enumerated() {
                let loop = try await NetworkLoops.loop(in: faulty.network, beside: i)
                probes.append(DrillProbe(try #require(member.server), load: row.isHeavy ? .heavy : .normal, on: loop))
            }
            try await withThrowingTaskGroup(of: Void.self) { group in
                for probe in probes { group.addTask { try await probe.run() } }
                defer { group.cancelAll() }
                try await Task.sleep(for: .seconds(2))
                let start = ContinuousClock.now
                try await suffer(for: .seconds(row.seconds))
                let period = (start + DrillProbe.grace)..<ContinuousClock.now
                let seen = probes.map(\.record)
                try await heal()
                figures = try DrillVerdict(row, seen, during: period).judge()
            }
            try await awaitRecovery()
            try await expectDoctorToFindNoError()
        }
        return figures + "; "
    }

    /// Without a restart or an operator.
    func awaitRecovery() async throws {
        for (i, member) in cluster.members.enumerated() {
            let server = try #require(member.server)
            try await cluster.wait("the recovery of \(member)", atMost: .seconds(90)) {
                guard try await DrillProbe.isReady(server) else { return false }
                return (try? await cluster.put("recovered", "", at: i, timeout: .seconds(2))) != nil
            }
        }
    }
}
