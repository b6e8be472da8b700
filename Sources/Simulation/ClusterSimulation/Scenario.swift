internal import Base
internal import Foundation
internal import MartletMemberCore
internal import Platform
internal import Yams

/// A kind of simulated client. The case names are the keys in scenario files, and ``about`` explains each.
package enum WorkloadKind: String, Codable, CodingKeyRepresentable, Sendable, CaseIterable {
    case registers, bank, lists, watches, locks, permissions
    case bulk, leaderMoves, compactions, versionChanges, replacements, recoveries, corruptions, strangers
    case sicknesses, delays, runaway, renewals, holders, priorities, pairs, flood, tenants
    case standbys, upgrades, rivals

    /// What the clients do and what is checked, in a sentence.
    package var about: String {
        switch self {
        case .registers: "Reads, puts, deletes and swaps of single keys: their history has a linear order."
        case .bank: "Transfers between accounts: every read of all accounts shows the same sum."
        case .lists: "Appends to lists: what was acknowledged stays, once, and reads only see the lists grow."
        case .watches: "Watches that change their member: they receive every event once and in order."
        case .locks: "Locks held by leases: each has one holder, and becomes free when that is gone."
        case .renewals: "Leases are renewed at the leader shortly before they end: each lasts while that member leads."
        case .holders:
            "Leases are renewed at members with unequal election timeouts: each lasts as long as its holder was told."
        case .priorities:
            "Members have random priorities: transfers are bounded, and fail no write; the number has no meaning."
        case .permissions: "A permission is granted and revoked: members accept and refuse changes accordingly."
        case .strangers: "Clients without credentials call every member: they get no key and change nothing."
        case .leaderMoves: "The leadership is moved; the number of clients has no meaning."
        case .compactions: "The history is compacted up to recent revisions; the number has no meaning."
        case .bulk: "Large values are written, deleted, and read while they are compacted; the number has no meaning."
        case .recoveries: "All members but one are lost, which forces a new cluster; the number has no meaning."
        case .corruptions: "One member gets a wrong value, and the cluster repairs it; the number has no meaning."
        case .sicknesses:
            "One member is sick for minutes: the others stay quick, and it is quick or refuses; the number has no meaning."
        case .delays:
            "Disks or links of several members are slow together, and the cluster goes on; the number has no meaning."
        case .runaway:
            "One client fills a store that has a reserve, and stops nobody else; the number has no meaning."
        case .flood:
            "Writes and grants never pause: history and expired leases stay bounded; the number has no meaning."
        case .tenants:
            "Tenants with random limits add keys: each stays within its size and its rate, and is refused alone."
        case .versionChanges:
            "The cluster's version is lowered, and raised by rolling restarts; the number has no meaning."
        case .upgrades:
            "Members change to and from a release without cluster identities, and get one; the number has no meaning."
        case .replacements: "Members are added, promoted and removed; the number has no meaning."
        case .standbys: "This many learners join and stay, and all other clients use them: reads there are current."
        case .rivals: "Operators add voters that never start, at the same time: no addition costs the quorum."
        case .pairs:
            "One of two voters is replaced, and members end just after each change; the number has no meaning."
        }
    }
}

/// One entry of a scenario file: the cluster size, clients and faults of a simulated run. The seed decides everything
/// else.
package struct Scenario: Codable, Sendable {
    package var name: String
    /// A description of what the scenario tests, in a sentence.
    package var about: String
    package var members = 3
    /// How long clients and faults are active, in virtual seconds.
    package var seconds = 20.0
    /// The number of clients of each kind.
    package var workloads: [WorkloadKind: Int]
    /// The mean time in seconds between two faults of each kind.
    package var faults: [FaultKind: Double] = [:]
    /// The shortest and the longest time that a fault lasts, in seconds.
    package var faultLength = [0.02, 4]
    package var settings = Settings.varied

    /// How the members are configured.
    package enum Settings: String, Codable, Sendable {
        /// The seed chooses short timers and small limits, so that many events happen in a short time.
        case varied
        /// The settings are those of `varied`, but with the most frequent snapshots and the smallest WAL segments.
        case dense
        /// The timers and limits are those of a server that is started without flags.
        case defaults
    }

    private enum CodingKeys: String, CodingKey, CaseIterable {
        case name, about, members, seconds, workloads, faults, faultLength, settings
    }

    package init(from decoder: any Decoder) throws {
        let values = try decoder.container(keyedBy: CodingKeys.self)
        name = try values.decode(String.self, forKey: .name)
        about = try values.decode(String.self, forKey: .about)
        try Self.checkKeys(of: decoder, against: CodingKeys.self)
        if values.contains(.workloads) {
            try Self.checkKeys(of: values.superDecoder(forKey: .workloads), against: WorkloadKind.self)
        }
        if values.contains(.faults) {
            try Self.checkKeys(of: values.superDecoder(forKey: .faults), against: FaultKind.self)
        }
        workloads = try values.decode([WorkloadKind: Int].self, forKey: .workloads)
        members = try values.decodeIfPresent(Int.self, forKey: .members) ?? members
        seconds = try values.decodeIfPresent(Double.self, forKey: .seconds) ?? seconds
        faults = try values.decodeIfPresent([FaultKind: Double].self, forKey: .faults) ?? faults
        faultLength = try values.decodeIfPresent([Double].self, forKey: .faultLength) ?? faultLength
        settings = try values.decodeIfPresent(Settings.self, forKey: .settings) ?? settings
        func check(_ holds: Bool, _ key: CodingKeys, _ text: String) throws {
            if holds { return }
            throw DecodingError.dataCorruptedError(forKey: key, in: values, debugDescription: "\(name): \(text)")
        }
        try check((1...7).contains(members), .members, "there can be 1 to 7 members")
        try check(workloads[.corruptions] == nil || members > 2, .members, "only a majority can repair corruptions")
        try check(
            workloads[.sicknesses] == nil || members > 2 && faults.isEmpty, .workloads,
            "`sicknesses` needs three members, and no other faults")
        try check(
            workloads[.delays] == nil || members > 2 && faults.isEmpty && workloads[.sicknesses] == nil, .workloads,
            "`delays` needs three members, and no other faults")
        try check(
            workloads[.delays] == nil || workloads[.priorities] == nil, .workloads, "`delays` allows no transfers")
        try check(workloads[.flood] == nil || faults.isEmpty, .workloads, "`flood` allows no faults")
        try check(
            workloads[.standbys] == nil || workloads[.replacements] == nil && workloads[.pairs] == nil, .workloads,
            "`replacements` and `pairs` would promote the `standbys`")
        try check(seconds > 0 && seconds <= 3_600, .seconds, "a run takes more than 0 and at most 3600 s")
        try check(workloads.values.allSatisfy { (1...100).contains($0) }, .workloads, "1 to 100 clients of a kind")
        try check(
            faults.values.allSatisfy { (0.1...86_400).contains($0) }, .faults,
            "between two faults of a kind there are 0.1 to 86400 s")
        try check(
            faultLength.count == 2 && faultLength[0] > 0 && faultLength[0] <= faultLength[1] && faultLength[1] <= 3_600,
            .faultLength, "two lengths of at most 3600 s, the shorter one first")
    }

    /// Rejects unknown keys. Otherwise a misspelt key could give a run that passes only because it has no faults.
    private static func checkKeys<Key: RawRepresentable<String> & CaseIterable>(
        of decoder: any Decoder, against _: Key.Type
    ) throws {
        for key in try [String: IgnoredValue](from: decoder).keys.sorted() where Key(rawValue: key) == nil {
            let known = Key.allCases.map(\.rawValue).joined(separator: ", ")
            throw DecodingError.dataCorrupted(
                .init(codingPath: decoder.codingPath, debugDescription: "unknown key `\(key)`; there are \(known)"))
        }
    }

    private struct IgnoredValue: Decodable { init(from decoder: any Decoder) {} }

    // MARK: Files

    /// Reads a scenario file: a list of scenarios in YAML.
    package static func read(_ text: String) throws -> [Scenario] {
        let scenarios = try YAMLDecoder().decode([Scenario].self, from: text)
        guard !scenarios.isEmpty, Set(scenarios.map(\.name)).count == scenarios.count else {
            throw DecodingError.dataCorrupted(
                .init(codingPath: [], debugDescription: "a file has one or more scenarios, with different names"))
        }
        return scenarios
    }

    /// The built-in scenarios, from `Scenarios.yaml`.
    package static let standard: [Scenario] = {
        do { return try read(String(decoding: PackageResources.Scenarios_yaml, as: UTF8.self)) } catch {
            preconditionFailure("the standard scenarios cannot be read: \(error)")
        }
    }()

    // MARK: Members

    func configure(_ configuration: inout MemberConfiguration, seed: UInt64) {
        if settings == .defaults {
            let defaults = MemberConfiguration()
            configuration.snapshotCount = defaults.snapshotCount
            configuration.snapshotCatchUpEntries = defaults.snapshotCatchUpEntries
            configuration.maxSnapshots = defaults.maxSnapshots
            configuration.maxWALs = defaults.maxWALs
        } else {
            vary(&configuration, seed: seed)
        }
        if workloads[.corruptions] != nil {
            configuration.corruptionCheckInterval = .seconds(1)
            configuration.resyncsCorruptMember = true
        }
        if workloads[.sicknesses] != nil {
            configuration.logBacklogBytes = DegradedMembers.backlogBounds[Int(seed % 2)]
            configuration.quotaBytes = DegradedMembers.quota
        }
        if workloads[.holders] != nil, settings != .defaults {
            let short: Duration = .milliseconds(seed % 3 == 0 ? 500 : 250)
            configuration.electionTimeout = configuration.name == "m1" ? Holders.longElectionTimeout : short
            // Enable lease checkpoints in only some runs, because a checkpointed lease is not renewed immediately.
            configuration.checkpointsLeases = seed % 4 == 0
        }
        if workloads[.priorities] != nil {
            var random = SeededGenerator(seed: configuration.peerURLs[0].utf8.reduce(seed) { $0 &* 131 &+ UInt64($1) })
            configuration.leaderPriority = [.min, -1, 0, 0, 1, .max][random.next(below: 6)]
            // Shorten the wait before a leadership transfer. With the default wait, few transfers would coincide with a
            // fault.
            if settings != .defaults { configuration.priorityWaitTimeouts = [1, 1, 2, 4][Int(seed % 4)] }
        }
        if let learners = workloads[.standbys] {
            configuration.learnerLimit = learners
            // The strict check would refuse the learners during the first five seconds of the run.
            configuration.strictReconfigurationCheck = false
        }
        if workloads[.rivals] != nil { configuration.strictReconfigurationCheck = true }
        if workloads[.flood] != nil { Flood.configure(&configuration) }
        if workloads[.runaway] != nil {
            configuration.quotaBytes = Runaway.quota
            configuration.smallestReserve = Runaway.reserve
            configuration.hasReserve = true
            configuration.shortestHistory = .seconds(3)
        }
    }

    private func vary(_ configuration: inout MemberConfiguration, seed: UInt64) {
        let isDense = settings == .dense
        var random = SeededGenerator(seed: seed)
        func any<T>(_ choices: [T]) -> T { choices[random.next(below: choices.count)] }
        configuration.heartbeatInterval = .milliseconds(50)
        configuration.electionTimeout = .milliseconds(500)
        configuration.snapshotCount = isDense ? 10 : any([20, 80, 400])
        configuration.snapshotCatchUpEntries = isDense ? 2 : any([2, 10, 100])
        configuration.snapshotLogRetention = .milliseconds(isDense ? 100 : any([100, 1_000, 30_000]))
        configuration.maxSnapshots = any([1, 2, 3])
        configuration.maxWALs = any([1, 2, 3])
        configuration.logSegmentBytes = isDense ? 20_000 : any([20_000, 100_000, 4_000_000])
        configuration.preVote = any([true, true, true, false])
        configuration.backendBatchInterval = .milliseconds(any([20, 100, 300]))
        configuration.checkpointsLeases = any([true, false])
        configuration.leaseCheckpointInterval = .seconds(1)
        configuration.compactionSlice = any([5, 1_000])
        configuration.corruptionCheckInterval = any([nil, .seconds(3)])
        configuration.appendMessageBytes = any([1, 1_000, 1 << 20])
        configuration.readSlice = any([2, configuration.readSlice])
        configuration.plannedRangeRows = 1
        configuration.applySlice = any([2, configuration.applySlice])
        configuration.strictReconfigurationCheck = any([true, false])
        configuration.defragmentationStepBytes = 20_000
        configuration.keptLogBytes = any([500, configuration.keptLogBytes])
        configuration.logBacklogBytes = any([20_000, configuration.logBacklogBytes])
        configuration.checkpointAge = any([.zero, .seconds(1), .seconds(30)])
        configuration.checkpointBytes = any([2_000, configuration.checkpointBytes])
        guard workloads[.bulk] != nil else { return }
        configuration.fetchesAllRows = any([true, false])
        configuration.writeBudgetBytes = any([1, configuration.writeBudgetBytes])
    }

    func makeWorkloads(_ world: World, seed: UInt64) -> [any Workload] {
        WorkloadKind.allCases.enumerated().compactMap { place, kind in
            guard let clients = workloads[kind] else { return nil }
            let seed = seed &* 101 &+ UInt64(place)
            func group(_ pause: Duration = .milliseconds(200)) -> ClientGroup {
                ClientGroup(world, seed: seed, pause: pause)
            }
            switch kind {
            case .registers: return Registers(group(), clients: clients)
            case .bank: return Bank(group(), clients: clients)
            case .lists: return AppendLists(group(), clients: clients)
            case .watches: return Watches(group(), clients: clients)
            case .locks: return Locks(group(), clients: clients)
            case .renewals: return LateRenewals(group(), world, clients: clients)
            case .holders: return Holders(group(), clients: clients)
            // The `sicknesses` workload requires fast responses, so when it runs too, no member gets a high-latency
            // link.
            case .priorities: return Priorities(group(), world, mayBeFar: workloads[.sicknesses] == nil)
            case .permissions: return Permissions(group(), clients: clients)
            case .strangers: return UnauthenticatedClients(group(.milliseconds(40)), world, clients: clients)
            case .leaderMoves: return LeaderMoves(group(.seconds(2)))
            case .compactions: return Compactions(group(.seconds(1)))
            case .bulk: return Bulk(group(.seconds(1)))
            case .recoveries: return Recoveries(group(.seconds(6)), world)
            case .corruptions: return Corruptions(group(.seconds(1)), world)
            case .sicknesses: return DegradedMembers(group(), world)
            case .delays: return SharedDelays(group(), world)
            case .runaway: return Runaway(group(.milliseconds(60)), world)
            case .flood: return Flood(group(.milliseconds(25)), world)
            case .tenants: return Tenants(group(.milliseconds(150)), world, clients: clients)
            case .versionChanges: return VersionChanges(group(.seconds(1)), world)
            case .upgrades: return Upgrades(group(.milliseconds(300)), world)
            case .replacements: return Replacements(group(.milliseconds(500)), world)
            case .standbys: return Standbys(group(), world, count: clients)
            case .rivals: return RivalOperators(group(), world, clients: clients)
            case .pairs: return Pairs(group(.milliseconds(200)), world)
            }
        }
    }
}
