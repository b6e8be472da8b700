internal import MartletMVCC

/// Holds back the publications that none of a sink's watches match, so that a put does not wake every event loop. The
/// sink gets those publications, in order, with its next message or with the next tick.
public struct QuietSinks: Sendable {
    /// With at most this many subscribers nothing is held back, because matching the events costs as much as waking the
    /// sinks.
    private static let fewSinks: Int = 2
    /// The most ranges tracked for one sink. Ranges are kept until their sink unsubscribes, and a sink with more gets
    /// every publication at once.
    private static let rangeLimit: Int = 4096
    /// The size in bytes from which a publication is never held back.
    private static let largeBatch: Int = 64 << 10

    private struct Sink {
        /// The key ranges that the sink watches, or nil if it gets the changes of all keys.
        var ranges: Set<KeyRange>? = []
        var held: [FeedMessage] = []
        var hasMatch: Bool = false
    }

    /// The state of each sink, indexed by its number.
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
        case .revision, .changes: break
        }
    }

    private mutating func replaceRanges(of sink: Int, by ranges: Set<KeyRange>?) {
        // Iterating over the set is safe here, because the order of the removals has no visible effect.
        for range in sinks[sink].ranges ?? [] { index.remove(range, sink) }
        sinks[sink].ranges = ranges
    }

    /// Holds a publication back for the subscribers whose watches it does not match.
    /// - Returns: the subscribers that get the publication now. Call ``release(_:)`` for each of them first.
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

    /// Removes and returns the messages held back for a sink. They must reach the sink before any other message.
    public mutating func release(_ sink: Int) -> [FeedMessage] {
        guard sink < sinks.count, !sinks[sink].held.isEmpty else { return [] }
        defer { sinks[sink].held = [] }
        return sinks[sink].held
    }

    /// The sinks for which messages are held back.
    public var waiting: [Int] { sinks.indices.filter { !sinks[$0].held.isEmpty } }
}
