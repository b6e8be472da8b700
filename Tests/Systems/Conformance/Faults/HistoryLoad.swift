import Base
import Checkers
import Foundation
import NIOCore
import Synchronization
import TestSupport

/// Clients that read, write, delete and swap a few keys through all members whatever happens to these, and write down
/// what they asked and what they were told.
final class HistoryLoad: Sendable {
    struct Settings: Sendable {
        var clients = 8
        /// Used at the same time; `nextKeys()` changes to others.
        var keys = 4
        /// In the short form a client extends the timeout each time that all members in a row have failed it.
        var callTimeout = TimeAmount.milliseconds(400)
        var pause = Duration.milliseconds(4)
        var pauseAfterFailure = Duration.milliseconds(20)
    }

    struct NoAnswer: Error, CustomStringConvertible {
        var description: String
    }

    private struct State {
        var history: [KeyOperation] = []
        /// When writes were acknowledged, ascending.
        var acknowledgements: [Int64] = []
        /// Key 0 is reserved for `readAll()`.
        var firstKey = 1
        var lastValue: UInt64 = 0
        var failures: [String: Int] = [:]
        var isStopped = false
    }

    private let state = Mutex(State())
    private let settings: Settings
    private let servers: [TestServer.Options]
    private let seed: UInt64
    private let start = ContinuousClock.now

    init(_ servers: [TestServer.Options], _ settings: Settings = Settings(), seed: UInt64) {
        self.servers = servers
        self.settings = settings
        self.seed = seed
    }

    var history: [KeyOperation] { state.withLock { $0.history } }
    /// How often clients were told what instead of an answer.
    var failures: [String: Int] { state.withLock { $0.failures } }
    func stop() { state.withLock { $0.isStopped = true } }
    func nextKeys() { state.withLock { $0.firstKey += settings.keys } }

    /// Nanoseconds since the load was made.
    var now: Int64 {
        let passed = (ContinuousClock.now - start).components
        return passed.seconds * 1_000_000_000 + passed.attoseconds / 1_000_000_000
    }

    /// The longest time without an acknowledged write between two moments.
    func longestGap(from first: Int64, to last: Int64) -> Duration {
        let moments = state.withLock { state in state.acknowledgements.filter { (first...last).contains($0) } }
        var gap: Int64 = 0
        for (a, b) in zip([first] + moments, moments + [last]) { gap = max(gap, b - a) }
        return .nanoseconds(gap)
    }

    func acknowledged(from first: Int64, to last: Int64) -> Int {
        state.withLock { state in state.acknowledgements.count { (first...last).contains($0) } }
    }

    func hasWrite(begunAfter moment: Int64) -> Bool {
        state.withLock { state in state.history.reversed().prefix { $0.call > moment }.contains { $0.changedKey } }
    }

    /// Runs all clients until `stop`.
    func run() async {
        await withTaskGroup(of: Void.self) { group in
            for client in 0..<settings.clients { group.addTask { await self.run(client) } }
        }
    }

    private func run(_ client: Int) async {
        var random = SeededGenerator(seed: seed &* 1_000 &+ UInt64(client))
        var server = client % servers.count
        var open: UnaryClient?
        var lastSeen: [Int: UInt64] = [:]
        var failedCalls = 0
        while !state.withLock({ $0.isStopped }) {
            if open == nil {
                do { open = try await UnaryClient.connect(to: servers[server]) } catch { note("\(type(of: error))") }
            }
            var answered = false
            if let connection = open {
                let number = begin(client, &random, lastSeen)
                let timeout = settings.callTimeout * (FaultTests.isSoak ? 1 : 1 + failedCalls / servers.count)
                answered = await call(number, on: connection, timeout: timeout)
                let operation = state.withLock { $0.history[number] }
                lastSeen[operation.key] = operation.valueAfter
                if operation.changedKey { failedCalls = 0 } else if !answered { failedCalls += 1 }
            }
            if !answered {
                if let connection = open { await connection.close() }
                open = nil
                server = (server + 1) % servers.count
            }
            try? await Task.sleep(for: answered ? settings.pause : settings.pauseAfterFailure)
        }
        await open?.close()
    }

    /// Chooses an operation and writes down that it begins.
    /// - Returns: its place in the history.
    private func begin(_ client: Int, _ random: inout SeededGenerator, _ lastSeen: [Int: UInt64]) -> Int {
        let (offset, kind) = (random.next(below: settings.keys), random.next(below: 20))
        return state.withLock { state in
            let key = state.firstKey + offset
            state.lastValue += 1
            let action: KeyOperation.Action =
                switch kind {
                case 0..<8: .get
                case 8..<14: .put(state.lastValue)
                case 14: .delete
                default: .compareAndSwap(expected: lastSeen[key], new: state.lastValue)
                }
            state.history.append(KeyOperation(client: client, key: key, action: action, call: now))
            return state.history.count - 1
        }
    }

    private func call(_ number: Int, on connection: UnaryClient, timeout: TimeAmount) async -> Bool {
        let operation = state.withLock { $0.history[number] }
        do {
            let answer = try await connection.call(operation.path, operation.message(), timeout: timeout)
            switch answer {
            case .message(let bytes):
                let completion = try operation.completion(at: now, bytes)
                state.withLock { state in
                    state.history[number].completion = completion
                    if state.history[number].changedKey { state.acknowledgements.append(completion.time) }
                }
                return true
            case .failure(_, let text): note(text)
            }
        } catch { note("\(type(of: error))") }
        return false
    }

    private func note(_ failure: String) { state.withLock { $0.failures[failure, default: 0] += 1 } }

    /// Reads every key that was ever used, through each of the members, into the history.
    func readAll() async throws {
        // One key has a certain value, even if each of the others has an unanswered deletion.
        try await complete(on: [0], at: 0) { .put($0) }
        let keys = Set(history.map(\.key)).sorted()
        for index in servers.indices { try await complete(on: keys, at: index) { _ in .get } }
    }

    /// Repeats an operation on each key until the member answers it: an election fails the calls that are under way.
    private func complete(on keys: [Int], at index: Int, _ action: (_ newValue: UInt64) -> KeyOperation.Action)
        async throws
    {
        let connection = try await UnaryClient.connect(to: servers[index])
        for key in keys {
            let isAnswered = await becomesTrue {
                let number = state.withLock { state in
                    state.lastValue += 1
                    state.history.append(
                        KeyOperation(
                            client: settings.clients + index, key: key, action: action(state.lastValue), call: now))
                    return state.history.count - 1
                }
                return await call(number, on: connection, timeout: TimeAmount(patience))
            }
            guard isAnswered else {
                throw NoAnswer(description: "no answer from \(servers[index].name) at the end: \(failures)")
            }
        }
        await connection.close()
    }
}

extension KeyOperation {
    fileprivate var path: String {
        switch action {
        case .get: "/etcdserverpb.KV/Range"
        case .put: "/etcdserverpb.KV/Put"
        case .delete: "/etcdserverpb.KV/DeleteRange"
        case .compareAndSwap: "/etcdserverpb.KV/Txn"
        }
    }
}
