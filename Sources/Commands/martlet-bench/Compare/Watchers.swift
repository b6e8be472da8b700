internal import MartletEtcdProto
internal import MartletHTTP2
internal import NIOCore
internal import Synchronization

/// Creates a set of watches and counts their events. Use `wait(for:)` to wait until all expected events have arrived.
final class Watchers: Sendable {
    struct Subject: Sendable {
        var key: [UInt8]
        /// The end of the watched range; empty for a single key.
        var end: [UInt8] = []
        var revision: Int64
        var hasPrevious: Bool = false
        /// The schedule of the writes to the watched keys, if known. The watch's lag is measured against it.
        var dueTimes: Traffic.DueTimes?

        /// Encodes the `WatchRequest` that creates the watch.
        func request(id: Int) -> [UInt8] {
            var create: [UInt8] = []
            Wire.appendBytesField(1, key, to: &create)
            if !end.isEmpty { Wire.appendBytesField(2, end, to: &create) }
            Wire.appendVarintField(3, UInt64(revision), to: &create)
            if hasPrevious { Wire.appendVarintField(6, 1, to: &create) }
            Wire.appendVarintField(7, UInt64(id), to: &create)
            var message: [UInt8] = []
            Wire.appendBytesField(1, create, to: &message)
            return message
        }
    }

    private struct State {
        var events: Int = 0
        /// The time at which each watch's next event is due, by watch ID.
        var dueTimes: [Int: Traffic.DueTimes] = [:]
        var longestLag: Duration = .zero
        var failure: (any Error)?
    }

    /// If no event arrives for this long, the remaining events count as lost.
    private static let eventTimeout: Duration = .seconds(120)

    private let state: Mutex<State> = Mutex(State())
    private let began: ContinuousClock.Instant = .now

    /// The longest delay between the scheduled time of a write and the arrival of its event. The schedule starts when
    /// the watches are created.
    var longestLag: Duration { state.withLock { $0.longestLag } }

    /// Spreads the watches over the connections, with one stream on each.
    init(_ subjects: [Subject], on connections: [GRPCClientConnection]) {
        let streams: [GRPCClientStream] = connections.map { connection in
            connection.open(path: "/etcdserverpb.Watch/Watch") { [weak self] in self?.receive($0) }
        }
        for (number, subject) in subjects.enumerated() {
            state.withLock { $0.dueTimes[number + 1] = subject.dueTimes }
            streams[number % streams.count].send(subject.request(id: number + 1))
        }
    }

    private func receive(_ event: GRPCClientStream.Event) {
        state.withLock { state in
            if case .ended(let status) = event { state.failure = status }
            guard case .message(let bytes) = event else { return }
            do throws(WireError) {
                let response: WireMessage = try WireMessage(bytes)
                if try response.bool(4) {
                    state.failure =
                        try response.signed(5) > 0
                        ? GRPCStatus(code: GRPCCode.outOfRange.rawValue, message: "a compaction has overtaken a watch")
                        : LoadFailure(description: "the server has cancelled a watch")
                }
                let id = Int(try response.signed(2))
                let count = try response.contents(11).count
                state.events += count
                guard count > 0, var due = state.dueTimes[id] else { return }
                state.longestLag = max(state.longestLag, .now - began - .seconds(due.seconds))
                for _ in 0..<count { due.advance() }
                state.dueTimes[id] = due
            } catch {
                state.failure = LoadFailure(description: "the server has sent no WatchResponse: \(error)")
            }
        }
    }

    /// Returns when exactly this many events have arrived.
    func wait(for count: Int) async throws {
        var progress: (events: Int, at: ContinuousClock.Instant) = (0, .now)
        while true {
            let now: State = state.withLock { $0 }
            if let failure = now.failure { throw failure }
            if now.events == count { return }
            if now.events > progress.events { progress = (now.events, .now) }
            guard now.events < count, .now - progress.at < Self.eventTimeout else {
                throw LoadFailure(description: "\(now.events) events have arrived instead of \(count)")
            }
            try await Task.sleep(for: .milliseconds(5))
        }
    }
}
