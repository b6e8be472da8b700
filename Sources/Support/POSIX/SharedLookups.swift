internal import Dispatch
internal import Synchronization

/// Runs one kind of blocking lookup, with a separate thread for each name, and shares each result among the callers.
/// Call `ask` with a callback, or `wait` to block. See docs/internals/network.md, "Names".
///
/// Invariants:
/// 1. No name waits for another name, as long as threads can be created. Concurrent callers for one name share one
///    lookup.
/// 2. Every caller gets a reply by the deadline. After the deadline, the next caller starts a new lookup.
/// 3. An answer is cached for twice the time that its lookup took, so that a slow answer serves the retry of a caller
///    that has timed out. Caching it only as long as the lookup took would be too short, because both ends of a
///    connection need their answers at the same time.
/// 4. A cached answer is used only if a new lookup is slow too, or fails. So one lost query does not hide a change of
///    the DNS record.
package final class SharedLookups<Answer: Sendable>: Sendable {
    package typealias Reply = @Sendable (Result<Answer, NameServiceError>) -> Void

    private struct Entry {
        var waiting: [Reply] = []
        /// The serial number of the latest lookup, which the callers in `waiting` wait for.
        var attempt: Int = 0
        /// When the last lookup began; nil once it has ended, or has passed its deadline.
        var began: ContinuousClock.Instant?
        var running: Int = 0
        var cached: (answer: Answer, until: ContinuousClock.Instant)?

        var cachedAnswer: Answer? { cached.flatMap { $0.until > .now ? $0.answer : nil } }
    }

    private enum Step { case wait, start(attempt: Int, fallback: Answer?), reply(Result<Answer, NameServiceError>) }

    /// The maximum number of lookup threads for one name. A limit is needed because an NSS module may never return.
    private static var threadLimit: Int { 4 }

    private let deadline: Duration
    private let staleAfter: Duration
    private let lookUp: @Sendable (String) -> Result<Answer, NameServiceError>
    private let entries: Mutex<[String: Entry]> = Mutex([:])
    /// The source of serial numbers for lookups. All names share it, because a lookup's timer may fire after the record
    /// for its name was removed.
    private let attempts: Atomic<Int> = Atomic(0)
    private let timers: DispatchQueue = DispatchQueue(label: "lookups")

    /// - Parameter staleAfter: how long a lookup may take before a cached answer is used instead. It should be far
    ///   below the dial timeout.
    package init(
        deadline: Duration = .seconds(30), staleAfter: Duration = .milliseconds(200),
        _ lookUp: @escaping @Sendable (String) -> Result<Answer, NameServiceError>
    ) {
        self.deadline = deadline
        self.staleAfter = staleAfter
        self.lookUp = lookUp
    }

    /// Looks up a name without blocking.
    /// - Parameter reply: called once, on any thread.
    package func ask(_ name: String, _ reply: @escaping Reply) {
        let step: Step = entries.withLock { entries in
            entries = entries.filter { $1.running > 0 || $1.cachedAnswer != nil }
            var entry: Entry = entries[name] ?? Entry()
            defer { entries[name] = entry }
            let cached: Answer? = entry.cachedAnswer
            if let began = entry.began {
                if let cached, began + staleAfter <= .now || entry.waiting.isEmpty { return .reply(.success(cached)) }
                entry.waiting.append(reply)
                return .wait
            }
            guard entry.running < Self.threadLimit else {
                return .reply(cached.map { .success($0) } ?? .failure(.timeout(name)))
            }
            entry.waiting.append(reply)
            entry.attempt = attempts.add(1, ordering: .relaxed).newValue
            entry.running += 1
            entry.began = .now
            return .start(attempt: entry.attempt, fallback: cached)
        }
        switch step {
        case .wait: break
        case .start(let attempt, let fallback):
            if let fallback { replyIfSlow(name, attempt, with: fallback) }
            start(name, attempt)
        case .reply(let result): reply(result)
        }
    }

    private func replyIfSlow(_ name: String, _ attempt: Int, with cached: Answer) {
        timers.asyncAfter(deadline: .now() + staleAfter / .seconds(1)) { [self] in
            let waiting: [Reply] = entries.withLock { entries in
                guard entries[name]?.attempt == attempt else { return [] }
                return exchange(&entries[name, default: Entry()].waiting, with: [])
            }
            for reply in waiting { reply(.success(cached)) }
        }
    }

    /// Looks up a name, and blocks the calling thread until there is a result.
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
            // The process is at its thread limit. Retry, because a thread becomes free when another lookup ends.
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
                entries[name]?.began = nil
                return exchange(&entries[name, default: Entry()].waiting, with: [])
            }
            for reply in overdue { reply(.failure(.timeout(name))) }
            watch(connection, name, attempt, until: end)
        }
    }

    private func finish(
        _ name: String, _ attempt: Int, _ result: Result<Answer, NameServiceError>, after time: Duration
    ) {
        let (waiting, outcome): ([Reply], Result<Answer, NameServiceError>) = entries.withLock { entries in
            var entry: Entry = entries[name] ?? Entry()
            defer { entries[name] = entry }
            entry.running -= 1
            if entry.attempt == attempt { entry.began = nil }
            switch result {
            case .success(let answer): entry.cached = (answer, .now + min(time, deadline) * 2)
            case .failure where entry.attempt != attempt: return ([], result)
            case .failure(let error): if error.isUnknownHost { entry.cached = nil }
            }
            let cached: Answer? = entry.cachedAnswer
            return (exchange(&entry.waiting, with: []), cached.map { .success($0) } ?? result)
        }
        for reply in waiting { reply(outcome) }
    }
}
