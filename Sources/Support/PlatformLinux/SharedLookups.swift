internal import Dispatch
internal import Synchronization

/// Runs one kind of blocking lookup, each name's on a thread of its own. See docs/internals/network.md, "Names".
///
/// Invariants:
/// 1. No name waits for another while threads can be made. Those who ask for one name at a time share a lookup.
/// 2. Everyone gets a reply by the deadline. The next one to ask then starts a new lookup.
/// 3. An answer is kept for twice the time that it took: a quick one is never stale, and a slow one serves the next try
///    of whoever gave up on it. Once would not do, since both ends of a connection need their answers at the same time.
package final class SharedLookups<Answer: Sendable>: Sendable {
    package typealias Reply = @Sendable (Result<Answer, NameServiceError>) -> Void

    private struct Entry {
        var waiting: [Reply] = []
        /// Counts the lookups; `waiting` belongs to the last.
        var attempt: Int = 0
        var running: Int = 0
        var kept: (answer: Answer, until: ContinuousClock.Instant)?
    }

    private enum Step { case wait, start(attempt: Int), reply(Result<Answer, NameServiceError>) }

    /// For one name, since a module of nsswitch.conf may never return.
    private static var mostThreads: Int { 4 }

    private let deadline: Duration
    private let lookUp: @Sendable (String) -> Result<Answer, NameServiceError>
    private let entries: Mutex<[String: Entry]> = Mutex([:])
    private let timers: DispatchQueue = DispatchQueue(label: "lookups")

    package init(
        deadline: Duration = .seconds(30), _ lookUp: @escaping @Sendable (String) -> Result<Answer, NameServiceError>
    ) {
        (self.deadline, self.lookUp) = (deadline, lookUp)
    }

    /// - Parameter reply: called once, on any thread.
    package func ask(_ name: String, _ reply: @escaping Reply) {
        let step: Step = entries.withLock { entries in
            entries = entries.filter { $1.running > 0 || $1.kept.map { $0.until > .now } == true }
            var entry: Entry = entries[name] ?? Entry()
            defer { entries[name] = entry }
            if let kept = entry.kept, kept.until > .now { return .reply(.success(kept.answer)) }
            if entry.waiting.isEmpty, entry.running == Self.mostThreads { return .reply(.failure(.timeout(name))) }
            entry.waiting.append(reply)
            guard entry.waiting.count == 1 else { return .wait }
            (entry.attempt, entry.running) = (entry.attempt + 1, entry.running + 1)
            return .start(attempt: entry.attempt)
        }
        switch step {
        case .wait: break
        case .start(let attempt): start(name, attempt)
        case .reply(let result): reply(result)
        }
    }

    /// Blocks.
    package func wait(for name: String) throws(NameServiceError) -> Answer {
        let result: Mutex<Result<Answer, NameServiceError>> = Mutex(.failure(.timeout(name)))
        let done: DispatchSemaphore = DispatchSemaphore(value: 0)
        ask(name) { reply in
            result.withLock { $0 = reply }
            done.signal()
        }
        done.wait()
        return try result.withLock { $0 }.get()
    }

    private func start(_ name: String, _ attempt: Int, began: ContinuousClock.Instant = .now) {
        do {
            _ = try spawnThread(named: "lookup") { [self] in
                let connection: ResolverConnection = ResolverConnection()
                watch(connection, name, attempt, until: began + deadline)
                let result: Result<Answer, NameServiceError> = lookUp(name)
                connection.detach()
                finish(name, attempt, result, after: .now - began)
            }
        } catch  where .now < began + deadline {
            // At the limit of threads, one becomes free when another lookup ends.
            timers.asyncAfter(deadline: .now() + .milliseconds(100)) { [self] in start(name, attempt, began: began) }
        } catch {
            finish(name, attempt, .failure(NameServiceError(name: name, reason: "\(error)")), after: .zero)
        }
    }

    private func watch(
        _ connection: ResolverConnection, _ name: String, _ attempt: Int, until end: ContinuousClock.Instant
    ) {
        timers.asyncAfter(deadline: .now() + .milliseconds(500)) { [self] in
            guard connection.endIfSilent() else { return }
            let overdue: [Reply] = entries.withLock { entries in
                guard end <= .now, entries[name]?.attempt == attempt else { return [] }
                return exchange(&entries[name, default: Entry()].waiting, with: [])
            }
            for reply in overdue { reply(.failure(.timeout(name))) }
            watch(connection, name, attempt, until: end)
        }
    }

    private func finish(
        _ name: String, _ attempt: Int, _ result: Result<Answer, NameServiceError>, after time: Duration
    ) {
        let waiting: [Reply] = entries.withLock { entries in
            var entry: Entry = entries[name] ?? Entry()
            defer { entries[name] = entry }
            entry.running -= 1
            switch result {
            case .success(let answer): entry.kept = (answer, .now + min(time, deadline) * 2)
            case .failure: if entry.attempt != attempt { return [] }
            }
            return exchange(&entry.waiting, with: [])
        }
        for reply in waiting { reply(result) }
    }
}
