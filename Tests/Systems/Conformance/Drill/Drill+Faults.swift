import Foundation
import TestSupport
import Testing

// How each fault begins, lasts and ends.
extension Drill {
    private var sick: TestServer { get throws { try #require(cluster.members[Self.victim].server) } }
    private var isTraced: Bool { row.isEtcd || row.isCompared }

    /// Of those members that run.
    func servers(_ members: [Int]) -> [TestServer] { members.compactMap { cluster.members[$0].server } }

    func suffer(for length: Duration) async throws {
        let end = ContinuousClock.now + length
        try await begin()
        let doctor = row.isEtcd ? nil : DrillDoctor(self).examine(after: length / 2)
        defer { doctor?.cancel() }
        try await persist(until: end)
        guard let doctor else { return }
        try await doctor.value
        if let line = expectedLine, try !sick.log.contains(line) {
            throw Failed(description: "the sick member has not logged \"\(line)\"")
        }
        for name in expectedMetrics {
            try await cluster.wait("\(name) above 0", atMost: .seconds(5)) { try await metric(name) ?? 0 > 0 }
        }
        if row.fault == .hangingDisk { try await expectAliveButUnhealthy() }
        if row.fault == .fullDisk { try await expectNoOldSnapshot() }
    }

    /// A member whose log hangs counts for no quorum, and a restart would not help it.
    private func expectAliveButUnhealthy() async throws {
        let alive = ["/livez"] + (row.outcome == .served ? ["/health?serializable=true"] : [])
        for (path, status) in alive.map({ ($0, 200) }) + [("/readyz", 503), ("/health", 503)] {
            try await cluster.wait("status \(status) of \(path) at the sick member", atMost: .seconds(5)) {
                try await DrillProbe.status(of: path, at: sick) == status
            }
        }
        let result = try await askSick(["endpoint", "health"])
        guard result.status != 0, result.errorText.contains("is unhealthy") else {
            throw Failed(description: "endpoint health at the sick member: \(result.text)\(result.errorText)")
        }
    }

    /// The sick member's snapshot has the put that it has just answered, or the call fails.
    private func expectNoOldSnapshot() async throws {
        func revision(in result: Subprocess.Result) throws -> Int64 {
            guard let number = result.text.firstMatch(of: /"revision":\s*(\d+)/).flatMap({ Int64($0.1) }) else {
                throw Failed(description: "no revision: \(result.text)\(result.errorText)")
            }
            return number
        }
        let put = try await revision(in: askSick(["put", "snapshot", "due", "-w", "json", "--command-timeout=20s"]))
        let path = directory + "/snapshot"
        guard try await askSick(["snapshot", "save", path, "--command-timeout=5s"]).status == 0 else { return }
        let saved = try await revision(
            in: Subprocess.run(tools + "/martletutl", ["snapshot", "status", path, "-w", "json"]))
        guard saved >= put else { throw Failed(description: "a snapshot has revision \(saved), after a put at \(put)") }
    }

    private func askSick(_ arguments: [String]) async throws -> Subprocess.Result {
        let command = ctl(arguments, at: [Self.victim])
        return try await Subprocess.run(command[0], Array(command.dropFirst()))
    }

    func expectDoctorToFindNoError() async throws {
        let doctor = DrillDoctor(self)
        try await cluster.wait("the doctor to find no error", atMost: .seconds(30)) {
            try await !doctor.findings().contains { $0.severity == "error" }
        }
    }

    /// `martletctl` as root, beside a member that is not sick.
    func ctl(_ arguments: [String], at members: [Int] = [0, 1, 2]) -> [String] {
        let endpoints = members.map { cluster.members[$0].options }.map { "https://\($0.host):\($0.clientPort)" }
        return peers.wrapper(Self.victim + 1) + [
            "\(tools)/martletctl", "--endpoints", endpoints.joined(separator: ","),
        ]
            + security.clientArguments + arguments
    }

    private var expectedMetrics: [String] {
        let refusal = row.outcome == .refused ? ["martlet_disk_refusing_clients"] : []
        return switch row.fault {
        case .hangingDisk: ["martlet_disk_stall_seconds", "martlet_disk_backlog_bytes"] + refusal
        case .fullDataDisk: ["martlet_disk_full"] + refusal
        case .starved: row.part == .leader ? ["martlet_server_slow_leader_transfers_total"] : []
        default: []
        }
    }

    private func metric(_ name: String) async throws -> Double? {
        let command =
            try sick.options.wrapper + ["curl", "-sf", "--noproxy", "*", "-m", "2", Self.metricsURL + "/metrics"]
        let lines = try await Subprocess.run(command[0], Array(command.dropFirst())).text.split(separator: "\n")
        return lines.first { $0.hasPrefix(name + " ") }.flatMap { Double($0.dropFirst(name.count + 1)) }
    }

    /// Shows that the fault has happened, and that the member says so.
    private var expectedLine: String? {
        switch row.fault {
        case .hangingDisk: "the disk does not finish"
        case .fullDisk, .fullDataDisk: "the disk is full"
        case .starved: "it waits for the processor"
        case .steppingClock: "clock drift"
        case .replacedCertificates: "reloaded TLS files"
        case .frozen, .silent, .slowLink, .slowDisk, .pausingDisk, .pausing, .pausingLinks, .unevenDisk, .unevenLinks,
            .nearlyFullDisk, .restored, .slowClients, .nameServers, .flippedBytes, .killsBesideTenant:
            nil
        }
    }

    func begin() async throws {
        switch row.fault {
        case .frozen: try sick.pause()
        case .silent: try await faulty.isolate(Self.victim)
        case .slowLink:
            for member in row.sick where try await faulty.network.slowDown(member) == nil {
                throw Failed(description: "no netem or tbf")
            }
        case .slowDisk where isTraced: try await tracedStall.begin(servers(row.sick), delay: row.delay)
        case .hangingDisk where isTraced: try await tracedStall.begin(servers(row.sick), delay: TracedStall.forever)
        case .slowDisk: try #require(faulty.stall).begin(sick.options, milliseconds: Int(row.delay / .milliseconds(1)))
        case .hangingDisk: try #require(faulty.stall).begin(sick.options)
        case .nearlyFullDisk: for member in row.sick { try await leaveLittleSpace(at: member) }
        case .nameServers: if row.nameService.fails { try peers.silenceNameServers() }
        case .pausing, .pausingLinks, .unevenDisk, .unevenLinks, .slowClients, .flippedBytes, .killsBesideTenant: break
        case .pausingDisk, .fullDisk, .fullDataDisk, .starved, .steppingClock, .replacedCertificates, .restored: break
        }
    }

    func persist(until end: ContinuousClock.Instant) async throws {
        var round = 0
        while ContinuousClock.now < end {
            try await persist(round)
            round += 1
        }
    }

    /// Takes about half a second, or one period of a pausing disk, or one restart.
    private func persist(_ round: Int) async throws {
        switch row.fault {
        case .fullDisk, .fullDataDisk: try disk.fill()
        case .starved:
            for server in servers(row.sick) { server.pause() }
            try await Task.sleep(for: row.delay)
            for server in servers(row.sick) { server.resume() }
            return try await Task.sleep(for: .milliseconds(50))
        case .pausingDisk:
            try await tracedStall.begin(servers(row.sick), delay: TracedStall.forever)
            try await Task.sleep(for: .seconds(3))
            try await tracedStall.end(servers(row.sick))
            return try await Task.sleep(for: .seconds(2))
        case .unevenDisk:
            try await tracedStall.begin(servers(row.sick), delay: DrillRow.unevenDelay(in: round))
            try await Task.sleep(for: .milliseconds(400) + DrillRow.unevenDelay(in: round))
            return try await tracedStall.end(servers(row.sick))
        case .unevenLinks:
            for member in row.sick { try await faulty.isolate(member) }
            try await Task.sleep(for: DrillRow.unevenDelay(in: round))
            try await faulty.network.heal()
        case .steppingClock: try clock.set(sick.options, ahead: round / 12 % 2 == 0 ? 3_600 : -3_600)
        case .slowClients: try await sendSlowly()
        case .replacedCertificates: try await replaceCertificates(round)
        case .killsBesideTenant: if Self.killingRounds.contains(round) { try await killBesideTenant(Self.victim) }
        case .frozen, .silent, .slowLink, .slowDisk, .hangingDisk, .pausing, .pausingLinks,
            .nearlyFullDisk, .restored, .nameServers, .flippedBytes:
            break
        }
        try await Task.sleep(for: .milliseconds(500))
    }

    func heal() async throws {
        switch row.fault {
        case .frozen: try sick.resume()
        case .silent: try await faulty.network.heal()
        case .slowLink: for member in row.sick { try await faulty.network.endSlowness(member) }
        case .slowDisk, .hangingDisk, .pausingDisk, .unevenDisk:
            guard isTraced else { return try #require(faulty.stall).end(sick.options) }
            try await tracedStall.end(servers(row.sick))
            guard tracedStall.hasDelayedSync else { throw Failed(description: "strace has delayed no sync") }
        case .fullDisk, .fullDataDisk: try disk.free()
        case .nearlyFullDisk: for member in row.sick { try await resizeDisk(of: member, toLeave: 256 << 20) }
        case .steppingClock: try clock.set(sick.options, ahead: 0)
        case .nameServers: try peers.publishNames()
        case .killsBesideTenant: try await DrillTenant(self).cleanUp()
        case .starved, .pausing, .pausingLinks, .unevenLinks, .replacedCertificates, .restored, .slowClients,
            .flippedBytes:
            break
        }
    }

    private func leaveLittleSpace(at member: Int) async throws {
        let segmentBytes = 64_000_000
        // Again, if the member has just freed or taken a segment.
        try await cluster.wait("a nearly full disk", atMost: .seconds(5)) {
            guard (try? await resizeDisk(of: member, toLeave: 40 << 20)) != nil else { return false }
            return try space(.systemFreeSize, of: member) < segmentBytes
        }
    }

    private func resizeDisk(of member: Int, toLeave free: Int) async throws {
        let size = try space(.systemSize, of: member) - space(.systemFreeSize, of: member) + free
        let result = try await Subprocess.run("/bin/mount", ["-o", "remount,size=\(size)", disks[member].directory])
        guard result.status == 0 else { throw Failed(description: "mount: \(result.errorText)") }
    }

    private func space(_ key: FileAttributeKey, of member: Int) throws -> Int {
        let attributes = try FileManager.default.attributesOfFileSystem(forPath: disks[member].directory)
        return try #require(attributes[key] as? NSNumber).intValue
    }

    /// A certificate comes before its key, and a client is revoked by a second list in the file.
    private func replaceCertificates(_ round: Int) async throws {
        func replace(_ path: String, by sources: String...) throws {
            try Data(sources.map { try Data(contentsOf: URL(fileURLWithPath: $0)) }.joined())
                .write(to: URL(fileURLWithPath: path), options: .atomic)
        }
        let member = row.isEtcd ? Self.victim : row.martlets[round % row.martlets.count]
        let next = try await authority.issue("next", commonName: "member", names: DrillNetwork.certifiedNames(in: row))
        try replace(security.server.certificate, by: next.certificate)
        // etcd serves no new connection between the two, and reads one list.
        if !row.isEtcd { try await cluster.put("between", "the files", at: member) }
        try replace(security.server.key, by: next.key)
        if row.isEtcd { return }
        var options = cluster.members[member].options
        let leaving = try await authority.issue("leaving", commonName: "root")
        options.security?.client = leaving
        func isServed() async -> Bool {
            guard let client = try? await UnaryClient.connect(to: options) else { return false }
            let answer = try? await client.call("/etcdserverpb.Maintenance/Status", [])
            await client.close()
            return if case .message? = answer { true } else { false }
        }
        guard await isServed() else { throw Failed(description: "a new client is refused") }
        try await replace(
            revocationList, by: authority.revoke([], file: "first"), authority.revoke([leaving], file: "second"))
        if await isServed() { throw Failed(description: "a revoked client is served") }
    }

    /// All members are lost, and come back from a snapshot.
    func restore(under programs: DrillClients) async throws {
        func run(_ tool: String, _ arguments: [String]) async throws {
            let command = peers.wrapper(0) + ["\(tools)/\(tool)"] + arguments
            let result = try await Subprocess.run(command[0], Array(command.dropFirst()))
            guard result.status == 0 else { throw Failed(description: "\(tool): \(result.errorText)") }
        }
        let snapshot = disk.directory + "/snapshot"
        // Without a bump, a backup knows a restore only if the snapshot has more revisions than the clients' logins and
        // grants take raft entries afterwards; see `AncestryTests.aRestoreShowsByItsRaftIndex`.
        try await cluster.fill(300, bytes: 1, at: 0)
        try await cluster.put("restored", "kept", at: 0)
        try await run(
            "martletctl", ["--endpoints", sick.endpoint] + security.clientArguments + ["snapshot", "save", snapshot])
        try await cluster.put("restored", "lost", at: 0)
        try await cluster.put("client/lost", "", at: 0)
        try await Task.sleep(for: .seconds(2))
        for i in cluster.running { await cluster.crash(i) }
        // As the manual demands: a holder that the snapshot does not know gives up within its time to live.
        try await Task.sleep(for: DrillClients.timeToLive)
        programs.forgetTicks()
        for (member, options) in cluster.members.map(\.options).enumerated() {
            if row.surroundings.hasNewAddresses { try await peers.move(member) }
            try FileManager.default.removeItem(atPath: options.dataDirectory)
            try await run(
                "martletutl",
                [
                    "snapshot", "restore", snapshot, "--data-dir", options.dataDirectory, "--name", options.name,
                    "--initial-cluster", options.initialCluster ?? "",
                    "--initial-advertise-peer-urls", peers.peerURL(of: member), "--bump-revision=0",
                ])
        }
        try await cluster.startAll()
        for i in cluster.running where try await cluster.get("restored", at: i) != "kept" {
            throw Failed(description: "\(cluster.members[i]) does not have the snapshot's value")
        }
    }
}
