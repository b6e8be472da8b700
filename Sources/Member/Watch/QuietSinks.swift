internal import MartletMVCC

/// Holds back the publications that none of a sink's watches match, so that a put does not wake every event loop. The
/// sink gets them, in order, with its next message or with the next tick.
public struct QuietSinks: Sendable {
    /// With no more subscribers than this, finding out costs as much as waking them.
    private static let fewSinks: Int = 2
    /// Ranges are remembered until their sink leaves. A sink with more gets everything at once.
    private static let rangeLimit: Int = 4096
    /// Bytes of a publication that is never held back.
    private static let largeBatch: Int = 64 << 10

    private struct Sink {
        /// Nil for all keys.
        var ranges: Set<KeyRange>? = []
        var held: [FeedMessage] = []
        var hasMatch: Bool = false
    }

    /// By number.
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
        // The order of removals is not visible.
        for range in sinks[sink].ranges ?? [] { index.remove(range, sink) }
        sinks[sink].ranges = ranges
    }

    /// - Returns: the subscribers that are to get the publication now, after ``release(_:)``.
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

    /// What must reach the sink before any other message.
    public mutating func release(_ sink: Int) -> [FeedMessage] {
        guard sink < sinks.count, !sinks[sink].held.isEmpty else { return [] }
        defer { sinks[sink].held = [] }
        return sinks[sink].held
    }

    /// The sinks for which something is held.
    public var waiting: [Int] { sinks.indices.filter { !sinks[$0].held.isEmpty } }
}
