import Base
import Foundation
import Logging
import MartletClient
import NIOCore
import Synchronization
import TestSupport

/// Programs on `MartletClient` with its default times: holders of a lock, candidates of an election, and mirrors. One
/// of each knows the sick member alone, and the others know all three. One more of each is behind each gateway and
/// each proxy.
final class DrillClients: Sendable {
    private typealias Instant = ContinuousClock.Instant

    private struct Seat {
        var holders = 0
        var fence: Int64 = 0
        /// When clients of all members have taken it.
        var turns: [Instant] = []
    }

    private struct State {
        var seats: [String: Seat] = [:]
        /// The numbers that were put, and when that was acknowledged.
        var ticks: [(number: Int, revision: Int64, time: Instant)] = []
        var mirrors: [Int: MirrorState] = [:]
        /// The longest that a mirror has been behind without saying so, and that one of all members has been at all.
        var (silence, lag) = (Duration.zero, Duration.zero)
        var hasSignalled = false
        var violations: [String] = []
    }

    static let timeToLive = Duration.seconds(5)
    /// What the manual promises, and a loaded machine's share.
    private static let statedTime = Duration.seconds(15 + 2)
    /// So many that one of them is nearly always at the sick member.
    private static let mirrors = 7
    private static let keys = KeyRange.prefix("client/")

    private let row: DrillRow
    private let state = Mutex(State())
    /// The first one knows the sick member alone.
    private let clients: [EtcdClient]
    private let writer: EtcdClient
    private let fronts: DrillFronts?

    init(
        _ row: DrillRow, endpoints: [String], _ security: TestSecurity, fronts: DrillFronts?, on loop: any EventLoop
    ) throws {
        func client(_ endpoints: [String]) throws -> EtcdClient {
            var settings = EtcdClient.Configuration(endpoints: endpoints)
            settings.tls = .init(
                trustedAuthoritiesFile: security.authority, certificateFile: security.client.certificate,
                keyFile: security.client.key)
            if fronts?.proxies.contains(endpoints[0]) == true {
                (settings.tls, settings.credentials) = (nil, .password(user: "root", password: "root"))
            }
            settings.eventLoopGroup = loop
            return try EtcdClient(settings, logger: Logger(label: "drill") { _ in SwiftLogNoOpLogHandler() })
        }
        (self.row, self.fronts) = (row, fronts)
        let sick = endpoints[Drill.victim]
        clients =
            try (0..<Self.mirrors).map { try client($0 == 0 ? [sick] : endpoints) }
            + (fronts.map { try ($0.gateways + $0.proxies).map { try client([$0]) } } ?? [])
        writer = try client(endpoints.filter { $0 != sick })
    }

    /// Until it is cancelled.
    func run(seed: UInt64) async {
        await withDiscardingTaskGroup { group in
            for client in clients + [writer] { group.addTask { await client.run() } }
            group.addTask { try? await self.tick() }
            group.addTask { try? await self.sample() }
            for number in clients.indices { group.addTask { await self.mirror(number) } }
            for number in clients.indices where number < 3 || number >= Self.mirrors {
                for seat in ["lock", "election"] { group.addTask { await self.compete(number, for: seat, seed) } }
            }
        }
    }

    private func tick() async throws {
        for number in 1... {
            try await Task.sleep(for: .milliseconds(250))
            guard let revision = try? await writer.withTimeout(.seconds(2)).put("client/tick", "\(number)") else {
                continue
            }
            state.withLock { $0.ticks.append((number, revision, .now)) }
        }
    }

    private func mirror(_ number: Int) async {
        do {
            for try await now in clients[number].mirror(Self.keys, reportsLostContact: true) {
                state.withLock { state in
                    state.mirrors[number] = now
                    if number == 0, now.lostContact != nil { state.hasSignalled = true }
                }
            }
        } catch {
            if !Task.isCancelled { violated("mirror \(number) has ended: \(error)") }
        }
    }

    private func sample() async throws {
        while true {
            try await Task.sleep(for: .milliseconds(250))
            state.withLock { state in
                for number in clients.indices {
                    let mirror = state.mirrors[number]
                    let seen = mirror?.entries["client/tick"].flatMap { Int("\($0.value)") } ?? 0
                    // A put that has timed out at a frozen leader may be applied after its thaw, with its old number.
                    let reached = row.fault == .restored ? 0 : mirror?.entries["client/tick"]?.modRevision ?? 0
                    guard let missed = state.ticks.first(where: { $0.number > seen && $0.revision > reached }) else {
                        continue
                    }
                    if mirror?.lostContact == nil { state.silence = max(state.silence, .now - missed.time) }
                    // A connection with TLS through a gateway stays at a member that refuses its calls.
                    let isBound =
                        number == 0 || number == Self.mirrors && row.outcome == .refused
                        || number == Self.mirrors + 1 && row.fault == .silent && fronts != nil
                    if !isBound { state.lag = max(state.lag, .now - missed.time) }
                }
            }
        }
    }

    private func compete(_ number: Int, for seat: String, _ seed: UInt64) async {
        var random = SeededGenerator(seed: seed + UInt64(number))
        while !Task.isCancelled {
            // Some terms are longer than the lease, so that only renewals keep others out.
            let isLong = seat == "election" && number == 0
            let term = isLong ? Self.timeToLive * 3 : .milliseconds(Int.random(in: 0...1_000, using: &random))
            let hold: @Sendable (Ownership) async -> Void = { [self] own in
                enter(seat, own, isOfAllMembers: number > 0)
                try? await Task.sleep(for: term)
                state.withLock { $0.seats[seat]?.holders -= 1 }
            }
            let client = clients[number]
            do {
                if seat == "lock" {
                    try await client.withLock("lock", timeToLive: Self.timeToLive, hold)
                } else {
                    try await client.withLeadership(of: "office", as: "\(number)", timeToLive: Self.timeToLive, hold)
                }
            } catch let error as ClientError
                where ![.lost, .timedOut, .unavailable, .leaseNotFound].contains(error.code)
            {
                if !Task.isCancelled { violated("a client of the \(seat) has failed: \(error)") }
                try? await Task.sleep(for: .seconds(1))
            } catch {}
        }
    }

    private func enter(_ name: String, _ own: Ownership, isOfAllMembers: Bool) {
        state.withLock { state in
            var seat = state.seats[name] ?? Seat()
            if seat.holders > 0 { state.violations.append("the \(name) has two holders") }
            // A restore without a bump takes revisions back.
            if own.fencingRevision <= seat.fence, row.fault != .restored {
                state.violations.append("the fence of the \(name) goes from \(seat.fence) to \(own.fencingRevision)")
            }
            (seat.holders, seat.fence) = (seat.holders + 1, own.fencingRevision)
            if isOfAllMembers { seat.turns.append(.now) }
            state.seats[name] = seat
        }
    }

    /// A restore has undone some.
    func forgetTicks() { state.withLock { $0.ticks = [] } }

    private func violated(_ text: String) { state.withLock { $0.violations.append(text) } }

    /// Each mirror has contact, and the newest tick and no other key.
    var areMirrorsCurrent: Bool {
        state.withLock { state in
            let recent = state.ticks.suffix(4).filter { .now - $0.time < .seconds(2) }.map {
                ByteString("\($0.number)")
            }
            return clients.indices.allSatisfy { number in
                guard let mirror = state.mirrors[number], mirror.lostContact == nil else { return false }
                return mirror.entries.count == 1 && recent.contains { $0 == mirror.entries["client/tick"]?.value }
            }
        }
    }

    /// - Parameter isCutOff: the sick member cannot have served its own clients.
    /// - Returns: the figures of the run.
    func judge(during period: Range<ContinuousClock.Instant>, isCutOff: Bool) throws -> String {
        let state = state.withLock { $0 }
        var violations = Array(Set(state.violations)).sorted()
        func text(_ time: Duration) -> String { String(format: "%.1f s", time / .seconds(1)) }
        if state.silence > Self.statedTime { violations.append("a mirror is silently \(text(state.silence)) behind") }
        // After that it connects elsewhere.
        if state.lag > Self.statedTime + .seconds(5) { violations.append("a mirror stays \(text(state.lag)) behind") }
        if isCutOff, !state.hasSignalled { violations.append("the sick member's mirror has reported no lost contact") }
        if state.ticks.count(where: { period.contains($0.time) }) < 10 { violations.append("too few puts to judge") }
        // A waiter may have to leave a member, and then wait for a lease to expire.
        let turns = (state.seats["lock"]?.turns ?? []).filter(period.contains)
        let times = [period.lowerBound] + turns + [period.upperBound]
        let gap = zip(times, times.dropFirst()).map { $1 - $0 }.max() ?? .zero
        if turns.isEmpty || gap > Self.statedTime + Self.timeToLive { violations.append("no holder for \(text(gap))") }
        if state.seats["election"]?.turns.contains(where: { $0 > period.lowerBound }) != true {
            violations.append("the leadership does not pass on")
        }
        guard violations.isEmpty else { throw Drill.Failed(description: violations.joined(separator: "; ")) }
        return "Swift clients: \(turns.count) locks, at most \(text(gap)) apart; mirrors at most \(text(state.lag))"
            + " behind, \(text(state.silence)) without a signal"
    }
}
