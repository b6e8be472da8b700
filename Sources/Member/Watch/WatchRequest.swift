public import MartletMVCC

/// A client request on a watch stream.
public enum WatchRequest: Sendable, Equatable {
    case create(WatchDescription)
    case cancel(Int64)
    case progress
}

/// The parameters of a new watch.
public struct WatchDescription: Sendable, Equatable {
    /// The requested watch ID; with 0 the server chooses one.
    public var id: Int64 = 0
    public var subject: WatchSubject
    /// The first revision to deliver; 0 for the next one.
    public var startRevision: Int64 = 0
    /// Whether a watch without events receives periodic progress notifications.
    public var notifiesProgress = false

    public init(_ subject: WatchSubject) { self.subject = subject }
}

/// Which events a watch delivers and in what form. Watches of the same subject share the encoded events.
public struct WatchSubject: Hashable, Sendable {
    private let key: [UInt8]
    /// As in a request: empty for a single key, which then needs no memory.
    private let rangeEnd: [UInt8]
    public var omitsPuts = false
    public var omitsDeletions = false
    /// Whether events include the previous value.
    public var hasPrevious = false
    /// Whether large responses may be split into fragments.
    public var allowsFragments = false

    public init(_ range: KeyRange) {
        key = range.start
        rangeEnd = range.isSingleKey ? [] : range.end ?? [0]
    }

    /// O(length) for one key.
    public var range: KeyRange { KeyRange(key: key, rangeEnd: rangeEnd) }

    func admits(_ event: EventBatch.Event) -> Bool { event.isDeletion ? !omitsDeletions : !omitsPuts }
}

extension WatchSubject {
    /// Whether its watches want previous values that the batch was read without.
    func lacksPrevious(in batch: EventBatch) -> Bool { hasPrevious && !batch.withPrevious.covers(range) }
}
