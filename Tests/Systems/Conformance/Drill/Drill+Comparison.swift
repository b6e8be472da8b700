import Foundation
import MartletEtcdProto
import Synchronization
import TestSupport
import Testing

// A row that runs on Martlet and on etcd at the same time, so that a busy machine slows both alike.
extension Drill {
    private struct Side: Sendable {
        var figures: DrillComparison.Figures
        var hasRestarted: Bool
        var lastErrors: [String]
        var leases: LeaseVerdict
        var period: Range<ContinuousClock.Instant>
        /// Known only for Martlet's side.
        var hasElected: Bool = false
    }

    /// Lets the fault begin in both clusters together.
    private final class StartingLine: Sendable {
        private let arrivals: Atomic<Int> = Atomic(0)

        func arrive() { arrivals.add(1, ordering: .relaxed) }

        /// The other side arrives when it is ready, or has failed; all its waits are bounded.
        func arriveAndWait() async throws {
            arrive()
            while arrivals.load(ordering: .relaxed) < 2 { try await Task.sleep(for: .milliseconds(10)) }
        }
    }

    /// For a restarted member: far above the noise of a row without slow syncs.
    private static let downtime: Duration = .seconds(8)

    /// Votes can split any number of times, so no noise covers every run: a row fails if it fails twice in succession.
    /// - Returns: the figures of both sides.
    static func compare(_ row: DrillRow) async throws -> String {
        let first = try await compareOnce(row)
        guard let objection = first.objection else { return first.figures }
        let second = try await compareOnce(row)
        let both = "\(second.figures)\n  in a first run, \(objection): \(first.figures)"
        guard let again = second.objection else { return both }
        throw Failed(description: "\(again): \(both)")
    }

    private static func compareOnce(_ row: DrillRow) async throws -> (objection: String?, figures: String) {
        let line = StartingLine()
        async let first = side(row, isEtcd: false, line)
        async let second = side(row, isEtcd: true, line)
        // Both end before either throws, since a cancelled side would not finish its fault.
        let results = await [first, second]
        let (martlet, etcd) = (try results[0].get(), try results[1].get())
        let comparison = DrillComparison(
            martlet: martlet.figures, etcd: etcd.figures, delay: row.delay + row.surroundings.roundTrip,
            precision: row.hasFewPuts ? .seconds(DrillProbe.fewPutsSeconds) : .zero)
        var figures = "\(comparison.figures); Martlet: \(martlet.leases.figures); etcd: \(etcd.leases.figures)"
        if let broken = martlet.leases.brokenPromise { throw Failed(description: "\(broken): \(figures)") }
        let loss = martlet.leases.wrongLoss { member in
            let silence = etcd.leases.longestSilence(at: row.members(like: member), during: etcd.period)
            guard martlet.hasElected else { return silence + DrillHolder.interval }
            return silence + comparison.noise + (member == row.etcdMember ? LeaseVerdict.etcdForwardingTimeout : .zero)
        }
        if row.restart == .nextIfReady {
            figures += "; restarted: Martlet \(martlet.hasRestarted), etcd \(etcd.hasRestarted)"
        }
        if comparison.objection != nil { figures += "; Martlet's last errors: \(martlet.lastErrors)" }
        return (comparison.objection ?? loss, figures)
    }

    private static func side(_ row: DrillRow, isEtcd: Bool, _ line: StartingLine) async -> Result<Side, Failed> {
        var row = row
        row.isEtcd = isEtcd
        do {
            return .success(try await with(row) { try await $0.measure(from: line) })
        } catch {
            line.arrive()
            return .failure(Failed(description: "\(isEtcd ? "etcd" : "Martlet"): \(error)"))
        }
    }

    private func measure(from line: StartingLine) async throws -> Side {
        try await awaitRecovery()
        try await cluster.moveLeadership(to: row.leader)
        let term = try await cluster.status(of: row.leader).raftTerm
        var side = try await DrillHolders.with(cluster, in: faulty.network) {
            try await measure(from: line, beside: $0)
        }
        if let ended = cluster.members.first(where: { $0.server?.isRunning != true }) {
            throw Failed(description: "\(ended) has ended")
        }
        if !row.isEtcd {
            try await awaitRecovery()
            try await cluster.expectEqualHashes()
            side.hasElected = try await cluster.status(of: cluster.leader()).raftTerm > term
        }
        return side
    }

    private func measure(from line: StartingLine, beside holders: DrillHolders) async throws -> Side {
        let probes = try cluster.members.map {
            DrillProbe(try #require($0.server), load: .light, hasFewPuts: row.hasFewPuts)
        }
        var (period, hasRestarted) = (ContinuousClock.now..<ContinuousClock.now, false)
        var elections = 0
        // The group ends when the last call has ended.
        try await withThrowingTaskGroup(of: Void.self) { group in
            for probe in probes { group.addTask { try await probe.run() } }
            defer { group.cancelAll() }
            try await cluster.wait("calls at all members") {
                probes.allSatisfy { $0.record.calls.count { $0.outcome == .served } >= 10 }
            }
            try await holders.awaitRenewals()
            try await line.arriveAndWait()
            let start = ContinuousClock.now
            try await begin()
            hasRestarted = try await operate()
            if row.sweepsPauses { elections = try await sweepPauses() }
            try await persist(until: start + .seconds(row.seconds))
            try await heal()
            // A pause may outlast its cause.
            try await Task.sleep(for: .seconds(2))
            period = start..<ContinuousClock.now
        }
        let records = probes.map(\.record)
        var figures = DrillComparison.Figures(records.flatMap(\.calls), during: period, delay: row.delay)
        figures.elections = elections
        return Side(
            figures: figures, hasRestarted: hasRestarted, lastErrors: records.map(\.lastError), leases: holders.verdict,
            period: period)
    }

    /// Pauses whichever members have the row's part at that moment.
    /// - Returns: how many of the pauses have brought an election.
    private func sweepPauses() async throws -> Int {
        var elections = 0
        for length in DrillRow.pauses {
            let leader = try await cluster.leader()
            let term = try await cluster.status(of: leader).raftTerm
            let members = cluster.running.filter { row.part == .cluster || ($0 == leader) == (row.part == .leader) }
            if row.fault == .pausing {
                for server in servers(members) { server.pause() }
                try await Task.sleep(for: length)
                for server in servers(members) { server.resume() }
            } else {
                let end = ContinuousClock.now + length
                for member in members { try await faulty.isolate(member) }
                try await Task.sleep(until: end)
                try await faulty.network.heal()
            }
            // The rest between two pauses is part of the fault.
            try await Task.sleep(for: .seconds(2))
            // While TCP backs off, a deposed leader still names itself, and the election would count for no pause.
            try await awaitRecovery()
            if try await cluster.status(of: cluster.leader()).raftTerm > term { elections += 1 }
        }
        guard elections > 0 else { throw Failed(description: "not even the longest pause has brought an election") }
        return elections
    }

    /// - Returns: whether a member was restarted.
    private func operate() async throws -> Bool {
        switch row.restart {
        case nil: return false
        case .leaderKilled:
            try await persist(until: .now + .seconds(2))
            try await restart(row.leader, kills: true, after: Self.downtime)
        case .followers:
            for member in row.restarted {
                // After a clean stop etcd needs a new segment to start, and finds no room for it.
                try await restart(member, kills: true, after: .zero)
                try await persist(until: .now + .seconds(4))
            }
        case .nextIfReady:
            try await persist(until: .now + DrillProbe.grace + .seconds(2))
            for case let server? in cluster.members.map(\.server) {
                guard try await DrillProbe.isReady(server) else { return false }
            }
            try await restart(row.restarted[0], kills: false, after: Self.downtime)
        }
        return true
    }

    /// A sick member is sick again from its start.
    private func restart(_ member: Int, kills: Bool, after downtime: Duration) async throws {
        try await announceNextAddress(of: member)
        // strace would delay the end of the process.
        try await tracedStall.end(servers([member]))
        if kills { await cluster.crash(member) } else { await cluster.stop(member) }
        try await persist(until: .now + downtime)
        try await relaunch(member)
        if row.fault == .slowDisk, row.sick.contains(member) {
            try await tracedStall.begin(servers([member]), delay: row.delay)
        }
    }
}
