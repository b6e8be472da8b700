internal import MartletMVCC

/// Holds back new changes from each event loop (a *sink*) that has no watch for them, so that a put does not wake every
/// event loop. The event loop gets those changes later and in order, with its next message or at the next tick.
public struct QuietSinks: Sendable {
    /// With at most this many subscribed event loops, all get every change at once. Finding out which of them watch a
    /// change would cost as much as waking them.
    private static let fewSinks: Int = 2
    /// The most watched key ranges that are tracked for one event loop. An event loop with more ranges gets every
    /// change at once. Ranges are kept until their event loop unsubscribes.
    private static let rangeLimit: Int = 4096
    /// A batch of changes with at least this many bytes goes to all subscribed event loops at once.
    private static let largeBatch: Int = 64 << 10

    private struct Sink {
        /// The key ranges that this event loop watches, or nil if it gets the changes of all keys.
        var ranges: Set<KeyRange>? = []
        var held: [FeedMessage] = []
        var hasMatch: Bool = false
    }

    /// The watched ranges and delayed messages of each event loop, indexed by the event loop's number.
    private var sinks: [Sink] = []
    private var index: RangeIndex = RangeIndex()

    public init() {}

    public mutating func note(_ request: FeedRequest, from sink: Int) {
        while sinks.count <= sink { sinks.append(Sink()) }
        switch request {
        case .revision(_, let range?, _):
            if !range.isEmpty, sinks[sink].ranges?.insert(range).inserted == true { index.insert(range, sink) }
            if sinks[sink].ranges?.count ?? 0 > Self.rangeLimit { replaceRanges(of: sink, by: nil) }
        case .leave: replaceRanges(of: sink, by: [])
        case .revision, .changes, .confirmRevision: break
        }
    }

    private mutating func replaceRanges(of sink: Int, by ranges: Set<KeyRange>?) {
        // Iterating over the set is safe here, because the order of the removals has no visible effect.
        for range in sinks[sink].ranges ?? [] { index.remove(range, sink) }
        sinks[sink].ranges = ranges
    }

    /// Decides which subscribed event loops get a message with new changes now. For those without a matching watch, the
    /// message is queued.
    /// - Returns: the event loops that get the message now. Call ``release(_:)`` for each of them first.
    public mutating func route(_ message: FeedMessage, to subscribers: [Int]) -> [Int] {
        guard subscribers.count > Self.fewSinks, case .published(let batch, _) = message,
            batch.bytes.count < Self.largeBatch
        else { return subscribers }
        let index: RangeIndex = index
        for event in batch.events { index.forEachGroup(of: batch.key(of: event)) { sinks[$0].hasMatch = true } }
        return subscribers.filter { sink in
            defer { sinks[sink].hasMatch = false }
            if sinks[sink].hasMatch || sinks[sink].ranges == nil { return true }
            sinks[sink].held.append(message)
            return false
        }
    }

    /// Removes and returns the delayed messages for the event loop `sink`. They must reach it before any other message.
    public mutating func release(_ sink: Int) -> [FeedMessage] {
        guard sink < sinks.count, !sinks[sink].held.isEmpty else { return [] }
        defer { sinks[sink].held = [] }
        return sinks[sink].held
    }

    /// The numbers of the event loops that have delayed messages.
    public var waiting: [Int] { sinks.indices.filter { !sinks[$0].held.isEmpty } }
}
