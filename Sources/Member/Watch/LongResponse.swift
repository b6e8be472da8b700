internal import MartletEtcdProto
internal import MartletMVCC

/// A watch response that is encoded only as fast as its client reads, so that a large revision is in memory once,
/// however many watches it has. The response is one message, or several fragments if the client allows them. A message
/// may be sent in pieces.
struct LongResponse: Sendable {
    /// A range of events in a batch of changes. Only the events that match the watch belong to the response.
    struct Run: Sendable {
        let batch: EventBatch
        var positions: Range<Int>
    }

    /// The size of all events on the wire.
    let byteCount: Int
    var watchID: Int64 = 0
    /// Whether each message is sent in pieces of `WatchLimits.unsentBytes`.
    var isInPieces: Bool = false
    /// The number of bytes of the current message that have not been appended to the output yet.
    private(set) var left: Int = 0

    private let subject: WatchSubject
    private let range: KeyRange
    private let header: ResponseHeader
    /// The part of the response that is encoded but not yet sent. It precedes the events in `runs`.
    private var pending: ArraySlice<UInt8>
    private var runs: ArraySlice<Run>
    /// The encoded fields that end the current message: header, fragment flag and watch ID.
    private var tail: [UInt8] = []

    /// - Parameter first: the encoded events before `runs`.
    init(_ first: [UInt8], _ runs: [Run], of subject: WatchSubject, _ header: ResponseHeader, byteCount: Int) {
        pending = first[...]
        self.runs = runs[...]
        self.subject = subject
        self.header = header
        range = subject.range
        self.byteCount = byteCount
    }

    var isFinished: Bool { left == 0 && runs.isEmpty }
    /// The batches whose events the response still has to encode.
    var batches: [EventBatch] { runs.map(\.batch) }

    /// The memory that the output of one ``appendNext(to:_:)`` takes.
    func outputBytes(_ limits: WatchLimits) -> Int {
        min(byteCount, isInPieces ? limits.unsentBytes : subject.allowsFragments ? limits.fragmentBytes : .max)
    }

    /// Appends the next message, or piece of a message.
    mutating func appendNext(to out: inout [UInt8], _ limits: WatchLimits) {
        if left == 0 { beginMessage(limits) }
        let start: Int = out.count
        let end: Int = start + (isInPieces ? min(left, limits.unsentBytes) : left)
        if start == 0 { out.reserveCapacity(end + WatchResponse.idBytes) }
        while out.count < end {
            if !pending.isEmpty {
                let count: Int = min(pending.count, end - out.count)
                out.append(contentsOf: pending.prefix(count))
                pending = count == pending.count ? [] : pending.dropFirst(count)
            } else if left - (out.count - start) > tail.count,
                let (event, batch) = Self.takeEvent(from: &runs, subject, range)
            {
                pending = WatchResponse.begin(event, of: batch, withPrevious: subject.hasPrevious, in: &out)
            } else {
                pending = tail[...]
            }
        }
        left -= out.count - start
    }

    /// Computes the length of the next message in advance, because gRPC sends the length before the message.
    private mutating func beginMessage(_ limits: WatchLimits) {
        var ahead = runs
        var hasMore = false
        left = pending.count
        while !hasMore, let (event, _) = Self.takeEvent(from: &ahead, subject, range) {
            let size: Int = WatchResponse.size(of: event, withPrevious: subject.hasPrevious)
            if limits.fits(size, behind: left, of: subject) { left += size } else { hasMore = true }
        }
        tail = []
        header.append(to: &tail)
        if hasMore, !limits.has(.cutRevisions) { WatchResponse.appendFragmentMark(to: &tail) }
        WatchResponse.appendID(watchID, to: &tail)
        left += tail.count
    }

    /// Removes and returns the next event that matches `subject`, whose range is `range`.
    private static func takeEvent(from runs: inout ArraySlice<Run>, _ subject: WatchSubject, _ range: KeyRange)
        -> (event: EventBatch.Event, batch: EventBatch)?
    {
        while let run = runs.indices.first, let position = runs[run].positions.popFirst() {
            let batch: EventBatch = runs[run].batch
            if runs[run].positions.isEmpty { runs.removeFirst() }
            let event: EventBatch.Event = batch.events[position]
            if subject.admits(event), range.contains(batch.key(of: event)) { return (event, batch) }
        }
        return nil
    }
}
