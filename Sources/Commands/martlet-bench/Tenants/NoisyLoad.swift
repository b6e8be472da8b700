internal import Foundation
internal import MartletHTTP2
internal import NIOCore
internal import Synchronization

/// The load of the noisy tenant. `run(_:)` sends as fast as the server answers, and goes on after errors.
final class NoisyLoad: Sendable {
    private struct Counts {
        var sent: Int = 0
        var answered: Int = 0
        var responseBytes: Int = 0
        var watches: Int = 0
        var events: Int = 0
        var errors: Int = 0
        var firstError: String?

        mutating func countError(_ reason: String) {
            errors += 1
            firstError = firstError ?? reason
        }
    }

    private static let smallBytes: Int = 256
    private static let largeBytes: Int = 100 << 10
    /// The number of keys that a flood rewrites. With large values they stay below the tenant's limit.
    private static let floodedKeys: Int = 256
    private static let listedBytes: Int = 1 << 30
    private static let watches: Int = 100_000
    private static let watchedKeys: Int = 1000
    /// The pause between a failed call and the next one in its place.
    private static let backoff: TimeAmount = .milliseconds(100)

    private let tenant: NumberedTenant
    private let token: String
    private let connections: [GRPCClientConnection]
    private let seconds: Double
    private let counts: Mutex<Counts> = Mutex(Counts())

    init(_ tenant: NumberedTenant, token: String, on connections: [GRPCClientConnection], seconds: Double) {
        self.tenant = tenant
        self.token = token
        self.connections = connections
        self.seconds = seconds
    }

    /// Runs a phase, and returns a summary for the table. The load goes on until the process exits.
    func run(_ phase: TenantPhase) async throws -> String {
        let summary: String =
            switch phase {
            case .quiet: try await idle()
            case .smallWrites: try await flood(bytes: Self.smallBytes, streams: 4)
            case .largeWrites: try await flood(bytes: Self.largeBytes, streams: 1)
            case .lists: try await list()
            case .watches: try await watch()
            case .space: try await fill()
            }
        let end: Counts = counts.withLock { $0 }
        return summary + (end.firstError.map { "; \(end.errors) errors, first: \($0)" } ?? "")
    }

    // MARK: Phases

    private func idle() async throws -> String {
        try await Task.sleep(for: .seconds(seconds))
        return "idle"
    }

    private func flood(bytes: Int, streams: Int) async throws -> String {
        put(keys: Self.floodedKeys, bytes: bytes, streams: streams)
        let (end, elapsed): (Counts, Double) = try await wait()
        let rate: Double = Double(end.answered) / elapsed
        return String(format: "%.0f puts/s, %.1f MiB/s", rate, rate * Self.mebibytes(bytes))
    }

    private func list() async throws -> String {
        let request: Request = .range(tenant.prefix, to: tenant.end)
        for connection in connections { keepSending(on: connection) { _ in request } }
        let (end, elapsed): (Counts, Double) = try await wait { $0.responseBytes >= Self.listedBytes }
        let size: Double = Self.mebibytes(end.responseBytes)
        return String(format: "%.0f MiB in %.1f s, %.0f MiB/s", size, elapsed, size / elapsed)
    }

    private func watch() async throws -> String {
        let began: ContinuousClock.Instant = .now
        let streams: [GRPCClientStream] = connections.map { $0.openWatchStream(token: token) { self.receive($0) } }
        for number in 0..<Self.watches {
            // Each stream watches every key once.
            let subject: Watchers.Subject = .init(key: tenant.key(number / streams.count), revision: 0)
            streams[number % streams.count].send(subject.request(id: number + 1))
        }
        let (opened, opening): (Counts, Double) = try await wait(since: began) {
            $0.watches + $0.errors >= Self.watches
        }
        put(keys: Self.watchedKeys, bytes: Self.smallBytes, streams: 1)
        let (end, elapsed): (Counts, Double) = try await wait()
        return "\(opened.watches) watches"
            + String(
                format: " in %.1f s, %.0f puts/s, %.0f events/s", opening, Double(end.answered) / elapsed,
                Double(end.events) / elapsed)
    }

    private func fill() async throws -> String {
        put(keys: .max, bytes: Self.largeBytes, streams: 1)
        let (end, _): (Counts, Double) = try await wait()
        return String(format: "%.0f MiB stored", Self.mebibytes(end.answered * Self.largeBytes))
            + (end.errors == 0 ? ", never refused" : "")
    }

    // MARK: Requests

    /// Starts to put `keys` keys in turn, with `streams` calls in flight on each connection.
    private func put(keys: Int, bytes: Int, streams: Int) {
        let value: [UInt8] = WatchMessages.value(0, size: bytes)
        for connection in connections {
            for _ in 0..<streams { keepSending(on: connection) { .put(self.tenant.key($0 % keys), value[...]) } }
        }
    }

    /// Keeps one call in flight. `make` builds a request from the number of all earlier ones.
    private func keepSending(on connection: GRPCClientConnection, _ make: @escaping @Sendable (Int) -> Request) {
        let number: Int = counts.withLock { counts in
            defer { counts.sent += 1 }
            return counts.sent
        }
        connection.call(make(number).with(token: token)).whenComplete { [self] result in
            switch result {
            case .success(let response):
                counts.withLock { counts in
                    counts.answered += 1
                    counts.responseBytes += response.count
                }
                keepSending(on: connection, make)
            case .failure(let error):
                counts.withLock { $0.countError("\(error)") }
                connection.eventLoop.scheduleTask(in: Self.backoff) { self.keepSending(on: connection, make) }
            }
        }
    }

    private func receive(_ news: WatchNews) {
        counts.withLock { counts in
            switch news {
            case .created: counts.watches += 1
            case .events(let numbers): counts.events += numbers.count
            case .failed(let reason): counts.countError(reason)
            }
        }
    }

    /// Waits until `isDone` holds or the phase's time has passed. Returns the counts then, and the seconds waited.
    private func wait(
        since began: ContinuousClock.Instant = .now, until isDone: (Counts) -> Bool = { _ in false }
    ) async throws -> (Counts, Double) {
        while true {
            try await Task.sleep(for: .milliseconds(20))
            let now: Counts = counts.withLock { $0 }
            let elapsed: Double = (.now - began) / .seconds(1)
            if elapsed >= seconds || isDone(now) { return (now, elapsed) }
        }
    }

    private static func mebibytes(_ bytes: Int) -> Double { Double(bytes) / Double(1 << 20) }
}
