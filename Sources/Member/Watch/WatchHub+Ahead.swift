/// The watches of a ``WatchHub`` that start far beyond their member's revision, as indexes into `WatchHub.watchers`.
struct WatchesAhead: Sendable {
    /// The watches that were created after the last ``FeedRequest/confirmRevision``, and need the next one.
    var unasked: Set<Int> = []
    /// The watches that the answer to the request in flight decides on, or nil if no request is in flight.
    var asked: Set<Int>?

    mutating func remove(_ watcher: Int) {
        unasked.remove(watcher)
        asked?.remove(watcher)
    }
}

// Cancels the watches that start far ahead of the cluster. Their clients have seen a history that a restore has taken
// back, and would silently miss every write until the revision has caught up.
//
// A member that lags cannot tell such a watch from an honest one. So the watch is created as usual, and is judged by
// the revision that the member has after a read index.
extension WatchHub {
    /// A watch may start at most this many revisions after the cluster's.
    package static let farthestStart: Int64 = 100_000
    /// A watch that starts above this revision is meant to get no events, and stays open. etcd's gRPC proxy uses one to
    /// notice that the leader is lost.
    package static let unreachableRevision: Int64 = 1 << 62

    private static func isAhead(_ start: Int64, of revision: Int64) -> Bool {
        start <= unreachableRevision && start - revision > farthestStart
    }

    /// Asks for the cluster's revision if a new watch starts far ahead of the member's, which is `current`.
    mutating func checkStart(of number: Int, current: Int64) {
        guard let watcher = watchers[number], Self.isAhead(watcher.cursor, of: current) else { return }
        ahead.unasked.insert(number)
        askForClusterRevision()
    }

    /// Handles the answer to ``FeedRequest/confirmRevision``.
    mutating func cancelWatches(aheadOf revision: Int64) {
        for number in ahead.asked.take()?.sorted() ?? [] {
            guard let watcher = watchers[number], Self.isAhead(watcher.cursor, of: revision) else { continue }
            remove(number)
            sendCompacted(watcher.id, on: watcher.stream, revision)
        }
        askForClusterRevision()
        leaveIfUnwatched()
    }

    private mutating func askForClusterRevision() {
        guard ahead.asked == nil, !ahead.unasked.isEmpty else { return }
        ahead.asked = ahead.unasked
        ahead.unasked = []
        feedRequests.append(.confirmRevision)
    }
}
