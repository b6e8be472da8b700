internal import Base
internal import MartletEtcdProto

/// The changes of complete revisions in order, each encoded once for all its watchers.
public struct EventBatch: Sendable {
    /// One change of one key. The ranges are offsets into ``EventBatch/bytes``.
    public struct Event: Sendable, Equatable {
        public var revision: Int64
        public var isDeletion: Bool
        public var key: Range<Int>
        /// The fields of an `mvccpb.Event` except `prev_kv`.
        public var fields: Range<Int>
        /// The end offset of field `prev_kv`, which follows `fields`. It equals the end of `fields` if the event has no
        /// previous value.
        public var previousEnd: Int
    }

    /// The first revision that the batch covers.
    public let first: Int64
    /// The last revision that the batch covers. The batch contains all changes from `first` through `last` that match
    /// `keys`.
    public internal(set) var last: Int64
    /// The keys whose events include their previous values.
    public let withPrevious: KeyRangeSet
    /// The keys whose changes the batch includes, or nil for all keys.
    public let keys: KeyRangeSet?
    public internal(set) var bytes: [UInt8] = []
    /// The batch's events in order of revision.
    public internal(set) var events: [Event] = []
    /// The next row to visit.
    var next: Revision

    /// A batch that covers nothing yet; `KeyValueStore.readEvents` fills it.
    /// - Parameters:
    ///   - first: the first revision to read.
    ///   - withPrevious: the keys whose events are to include their previous values.
    ///   - keys: the keys to include; nil for all keys.
    public init(from first: Int64, withPrevious: KeyRangeSet = KeyRangeSet(), keys: KeyRangeSet? = nil) {
        self.first = first
        self.withPrevious = withPrevious
        self.keys = keys
        last = first - 1
        next = Revision(main: first)
    }

    public func key(of event: Event) -> ArraySlice<UInt8> {
        assert(event.previousEnd <= bytes.count, "an event at \(event.revision) of another batch")
        return bytes[event.key]
    }
}
