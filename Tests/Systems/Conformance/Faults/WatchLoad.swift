import Checkers
import Foundation
import MartletEtcdProto
import Synchronization
import TestSupport

/// Clients that change a few keys, and others that watch them, through all members whatever happens to these. What they
/// are told goes to a `WatchChecker`.
///
/// Some of those who watch read slowly, and all of them change their member now and then.
final class WatchLoad: Sendable {
    struct Settings: Sendable {
        var writers = 4
        /// Clients with a stream each.
        var watchers = 6
        /// How many of these read slowly.
        var slow = 2
        var writerPause = Duration.milliseconds(1)
        /// How long a client stays with a member at most, in milliseconds.
        var longestStay = 1_500
        /// Revisions that compactions leave.
        var history: Int64 = 100
    }

    struct Counts: Sendable {
        var events = 0
        var streams = 0
        var compactions = 0
        /// Writes without an answer.
        var doubtful = 0
        /// Watches that came too late for their history.
        var cancelled = 0
    }

    struct Client {
        /// Places of its watches among the traces, by their IDs on the stream.
        var watches: [Int64: Int] = [:]
        /// Tells the stream that is open from those before it.
        var stream = 0
        var isOpen = false
    }

    struct State {
        var checker = WatchChecker()
        var traces: [WatchTrace] = []
        var clients: [Client]
        var counts = Counts()
        var lastValue = 0
        /// The newest that a writer was told.
        var revision: Int64 = 1
        var compacted: Int64 = 1
        var hasEndedWriting = false
        var endedWriters = 0
        var isOver = false

        mutating func watch(_ subject: ObservedSubject, from start: Int64?, client: Int) {
            let name = "watch \(traces.count) of client \(client), \(subject.key) to \(subject.end ?? "itself")"
            clients[client].watches[Int64(traces.count + 1)] = traces.count
            traces.append(WatchTrace(name, subject, from: start))
        }
    }

    static let keys = (0..<12).map { "w/" + String($0, radix: 16) }

    let servers: [TestServer.Options]
    let settings: Settings
    let seed: UInt64
    let state: Mutex<State>

    init(_ servers: [TestServer.Options], _ settings: Settings = Settings(), seed: UInt64) {
        self.servers = servers
        self.settings = settings
        self.seed = seed
        var state = State(clients: .init(repeating: Client(), count: settings.watchers))
        for client in 0..<settings.watchers {
            for subject in Self.subjects(of: client) { state.watch(subject, from: nil, client: client) }
        }
        self.state = Mutex(state)
    }

    /// All keys, with and without puts or deletions, some, and one.
    private static func subjects(of client: Int) -> [ObservedSubject] {
        var all = ObservedSubject("w/", to: "w0")
        all.hasPrevious = client % 2 == 0
        var deletions = all
        deletions.omitsPuts = true
        var puts = ObservedSubject(keys[client % 6], to: "\0")
        puts.omitsDeletions = true
        return [all, deletions, puts, ObservedSubject(keys[client]), ObservedSubject(keys[3], to: keys[4 + client])]
    }

    var counts: Counts { state.withLock { $0.counts } }

    /// Runs all clients until `finish()` has returned.
    func run() async {
        await withTaskGroup(of: Void.self) { group in
            for writer in 0..<settings.writers { group.addTask { await self.write(writer) } }
            for client in 0..<settings.watchers { group.addTask { await self.watch(client) } }
        }
    }

    /// Changes every key a last time, and waits until all watches have heard of it.
    /// - Returns: what is wrong, or nil.
    func finish() async throws -> WatchChecker.Violation? {
        state.withLock { $0.hasEndedWriting = true }
        defer { state.withLock { $0.isOver = true } }
        let (put, deleted) = try await writeLast()
        // The checker names a watch that stays behind.
        _ = await becomesTrue {
            state.withLock { state in
                state.endedWriters == settings.writers
                    && state.traces.allSatisfy {
                        $0.isOver || ($0.lastEvent?.revision ?? 0) >= ($0.subject.omitsDeletions ? put : deleted)
                    }
            }
        }
        return state.withLock { $0.checker.violation(of: $0.traces, through: deleted) }
    }
}
