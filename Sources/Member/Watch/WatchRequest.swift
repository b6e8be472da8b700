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
    let key: [UInt8]
    /// The range end as in a request. It is empty for a single key, which saves an allocation.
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

    /// The watched key range. For a single key, building it takes O(length of the key).
    public var range: KeyRange { KeyRange(key: key, rangeEnd: rangeEnd) }

    func admits(_ event: EventBatch.Event) -> Bool { event.isDeletion ? !omitsDeletions : !omitsPuts }
}

extension WatchSubject {
    /// Returns whether watches of this subject want previous values that the batch does not contain.
    func lacksPrevious(in batch: EventBatch) -> Bool { hasPrevious && !batch.withPrevious.covers(range) }
}
