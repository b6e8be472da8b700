internal import NIOCore
internal import Synchronization

/// Lets tasks that wait for a semaphore wait for the deletion of a key in that semaphore's queue. Within one client,
/// all tasks in the same queue share one watch.
final class Departures: Sendable {
    private typealias Signal = AsyncThrowingStream<Never, any Error>

    private struct Feed {
        let number: Int
        let task: Task<Void, Never>
        /// The revision after which `recent` is complete: it holds every later deletion that the watch has delivered.
        var start: Int64
        var recent: CircularBuffer<(key: ByteString, revision: Int64)> = CircularBuffer()
        var waiters: [Int: (keys: Set<ByteString>, signal: Signal.Continuation)] = [:]
    }

    /// The number of recent key deletions to remember. A task needs them if the watch delivers a deletion after the
    /// task has read the semaphore's queue, but before it starts waiting.
    private static let maxRecent: Int = 256

    private let feeds: Mutex<[ByteString: Feed]> = Mutex([:])
    private let count: Atomic<Int> = Atomic(0)

    /// Waits until one of `keys` is deleted, or until a deletion may have been missed. The keys include their
    /// namespace.
    /// - Parameter subscribe: creates a watch of the prefix that starts after `revision`.
    func awaitDeletion(
        ofOneOf keys: Set<ByteString>, under prefix: ByteString, after revision: Int64,
        subscribe: @escaping @Sendable () -> Subscription
    ) async throws {
        let (signal, sink): (Signal, Signal.Continuation) = Signal.makeStream()
        let number: Int = count.wrappingAdd(1, ordering: .relaxed).newValue
        let waits: Bool = feeds.withLock { feeds in
            if let feed = feeds[prefix] {
                guard feed.start <= revision,
                    !feed.recent.contains(where: { $0.revision > revision && keys.contains($0.key) })
                else { return false }
            } else {
                let task: Task<Void, Never> = Task.detached { await self.follow(subscribe(), prefix, as: number) }
                feeds[prefix] = Feed(number: number, task: task, start: revision)
            }
            feeds[prefix]?.waiters[number] = (keys, sink)
            return true
        }
        guard waits else { return }
        defer {
            feeds.withLock { feeds in
                feeds[prefix]?.waiters[number] = nil
                return feeds[prefix]?.waiters.isEmpty == true ? feeds.removeValue(forKey: prefix) : nil
            }?.task.cancel()
        }
        for try await _ in signal {}
        try Task.checkCancellation()
    }

    private func follow(_ subscription: Subscription, _ prefix: ByteString, as number: Int) async {
        var reader: WatchReader = WatchReader(subscription, in: "")
        var failure: (any Error)?
        do {
            while let deletions = try await reader.nextDeletions() {
                let woken: [Signal.Continuation] = feeds.withLock { feeds in
                    guard let index = feeds.index(forKey: prefix), feeds.values[index].number == number else {
                        return []
                    }
                    return Self.record(deletions, in: &feeds.values[index])
                }
                for signal in woken { signal.finish() }
            }
        } catch {
            failure = error
        }
        let ended: Feed? = feeds.withLock { $0[prefix]?.number == number ? $0.removeValue(forKey: prefix) : nil }
        for waiter in (ended?.waiters ?? [:]).values { waiter.signal.finish(throwing: failure) }
    }

    /// Adds `deletions` to the recent ones in `feed`. Returns the continuations of the tasks that are waiting for one
    /// of the deleted keys.
    private static func record(_ deletions: [(key: ByteString, revision: Int64)], in feed: inout Feed) -> [Signal
        .Continuation]
    {
        for deletion in deletions { feed.recent.append(deletion) }
        while feed.recent.count > maxRecent { feed.start = feed.recent.removeFirst().revision }
        return feed.waiters.values.filter { waiter in deletions.contains { waiter.keys.contains($0.key) } }.map(
            \.signal)
    }
}

extension WatchReader {
    /// Returns the deletions of the next revision, or nil if some deletions may have been missed.
    mutating func nextDeletions() async throws -> [(key: ByteString, revision: Int64)]? {
        do {
            while true {
                switch try await next() {
                case .changes(let changes):
                    return changes.compactMap {
                        if case .delete(let key, let revision) = $0.event { (key, revision) } else { nil }
                    }
                case .lostContact: continue
                // The cluster may have been restored while the watch was interrupted, so deletions may have been
                // missed.
                case .resumed: return nil
                }
            }
        } catch let error as ClientError where error.code == .compacted || error.code == .refused {
            // A `refused` error need not be permanent: another watch on the same stream may have got an oversized
            // response.
            try await Task.sleep(for: .milliseconds(error.code == .refused ? 500 : 0))
            return nil
        }
    }
}
