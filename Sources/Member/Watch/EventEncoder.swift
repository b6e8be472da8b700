internal import MartletEtcdProto
internal import MartletMVCC

/// Encodes the events of one watch or group into a response. Where the client allows fragments, it encodes only the
/// first one, and notes the other events for ``Fragments``.
struct EventEncoder {
    private let subject: WatchSubject
    private let limits: WatchLimits
    /// The response without the header, the fragment flag and the watch ID.
    private var first: [UInt8] = []
    private var rest: [Fragments.Run] = []
    private var restBytes: Int = 0
    private(set) var count: Int = 0

    init(_ subject: WatchSubject, _ limits: WatchLimits) {
        self.subject = subject
        self.limits = limits
    }

    private var allowsFragments: Bool { subject.allowsFragments || limits.has(.cutRevisions) }

    var isEmpty: Bool { count == 0 }
    /// The memory that the events take until they are sent: the first response, and the batches of the others.
    var byteCount: Int { first.count + restBytes }

    mutating func append(_ event: EventBatch.Event, of batch: EventBatch) {
        defer { count += 1 }
        if rest.isEmpty, !allowsFragments || Fragments.fits(event, behind: first.count, limits) {
            return WatchResponse.append(event, of: batch, withPrevious: subject.hasPrevious, to: &first)
        }
        if rest.last?.batch.last != batch.last {
            rest.append(Fragments.Run(batch: batch))
            restBytes += batch.bytes.count
        }
        rest[rest.count - 1].events.append(event)
    }

    /// - Returns: the response, complete except for the watch ID, and the fragments that follow it.
    consuming func finish(_ header: ResponseHeader) -> (response: [UInt8], rest: Fragments?) {
        header.append(to: &first)
        if rest.isEmpty { return (first, nil) }
        if !limits.has(.cutRevisions) { WatchResponse.appendFragmentMark(to: &first) }
        return (first, Fragments(rest, header: header, hasPrevious: subject.hasPrevious))
    }
}

/// The fragments of a response that are still to be sent. Each is encoded when the client has read the one before, so
/// a large revision is in memory once, however many watches it has.
struct Fragments: Sendable {
    /// Events of one batch.
    struct Run: Sendable {
        var batch: EventBatch
        var events: ArraySlice<EventBatch.Event> = []
    }

    private var runs: ArraySlice<Run>
    private let header: ResponseHeader
    private let hasPrevious: Bool

    fileprivate init(_ runs: [Run], header: ResponseHeader, hasPrevious: Bool) {
        self.runs = runs[...]
        self.header = header
        self.hasPrevious = hasPrevious
    }

    var isEmpty: Bool { runs.isEmpty }
    /// Bytes of the batches that it keeps in memory.
    var heldBytes: Int { runs.reduce(0) { $0 + $1.batch.bytes.count } }

    /// A fragment has one event at least.
    fileprivate static func fits(_ event: EventBatch.Event, behind bytes: Int, _ limits: WatchLimits) -> Bool {
        bytes == 0 || bytes + event.previousEnd - event.fields.lowerBound < limits.fragmentBytes
    }

    /// Appends the next fragment, without the watch ID.
    mutating func appendNext(to out: inout [UInt8], _ limits: WatchLimits) {
        let start: Int = out.count
        while let run = runs.indices.first, let event = runs[run].events.first,
            Self.fits(event, behind: out.count - start, limits)
        {
            WatchResponse.append(event, of: runs[run].batch, withPrevious: hasPrevious, to: &out)
            runs[run].events.removeFirst()
            if runs[run].events.isEmpty { runs.removeFirst() }
        }
        header.append(to: &out)
        if !isEmpty, !limits.has(.cutRevisions) { WatchResponse.appendFragmentMark(to: &out) }
    }
}
