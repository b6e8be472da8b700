internal import Base
internal import MartletMVCC

/// Consecutive batches of changes, from which watches that are behind catch up. When many watches read them, the events
/// are sorted by key once, so that each watch finds its own events without scanning the rest.
struct EventRun: Sendable {
    /// The position of an event: the index of its batch, and its index in that batch. Earlier events compare as less.
    private struct Place: Comparable {
        let batch: Int32
        let event: Int32

        static func < (a: Place, b: Place) -> Bool { a.batch != b.batch ? a.batch < b.batch : a.event < b.event }
    }

    /// The events are sorted by key once watches have scanned them this many times. Sorting costs about as much as that
    /// many scans.
    private static let scansBeforeOrdering: Int = 16

    private var batches: [EventBatch] = []
    private(set) var eventCount: Int = 0
    /// The memory that the batches take, in bytes.
    private(set) var bytes: Int = 0
    private var scans: Int = 0
    private var byKey: [Place] = []

    init(_ batch: EventBatch) { append(batch) }

    var first: Int64 { batches[0].first }
    var last: Int64 { batches[batches.count - 1].last }
    var withPrevious: KeyRangeSet { batches[0].withPrevious }
    var firstBatch: EventBatch { batches[0] }

    /// Adds a batch of changes at the end. It may repeat revisions of the previous batch.
    mutating func append(_ batch: EventBatch) {
        assert(batches.isEmpty || batch.withPrevious == withPrevious, "only some events have their previous values")
        batches.append(batch)
        eventCount += batch.events.count
        bytes += batch.bytes.count + MemoryLayout<EventBatch>.stride
        bytes += batch.events.count * (MemoryLayout<EventBatch.Event>.stride + MemoryLayout<Place>.stride)
        scans = 0
        byKey = []
    }

    /// Appends the events that match `subject` to the encoder, starting at revision `cursor`, and advances `cursor`
    /// past them. Stops after the revision that brings the encoder to `limit` bytes, or after that revision's batch if
    /// few of the events match.
    /// - Parameter mayOrder: whether this call counts towards sorting the events by key.
    /// - Returns: the approximate number of events examined.
    mutating func encode(
        _ subject: WatchSubject, from cursor: inout Int64, limit: Int, mayOrder: Bool = true,
        into encoder: inout EventEncoder
    ) -> Int {
        var work: Int = 0
        if mayOrder { scans += 1 }
        if mayOrder, scans == Self.scansBeforeOrdering {
            order()
            work += Self.scansBeforeOrdering * eventCount
        }
        let range: KeyRange = subject.range
        var candidates: ArraySlice<Place> = []
        if !byKey.isEmpty {
            candidates = byKey[position(of: range.start)...]
            if let end = range.end { candidates = candidates[..<position(of: end)] }
        }
        guard !byKey.isEmpty, candidates.count <= eventCount / 8 else {
            return work + scan(subject, from: &cursor, limit: limit, into: &encoder)
        }
        var current: Int32 = 0
        for place in candidates.sorted() {
            if place.batch != current {
                current = place.batch
                let former = cursor
                let isFull = encoder.byteCount >= limit
                cursor = max(cursor, batches[Int(current) - 1].last + 1)
                if isFull, cursor > former { return work + 4 * candidates.count }
            }
            let event: EventBatch.Event = batches[Int(place.batch)].events[Int(place.event)]
            if event.revision >= cursor, subject.admits(event) {
                encoder.append(at: Int(place.event), of: batches[Int(place.batch)])
            }
        }
        cursor = last + 1
        return work + 16 + 4 * candidates.count
    }

    private func scan(
        _ subject: WatchSubject, from cursor: inout Int64, limit: Int, into encoder: inout EventEncoder
    ) -> Int {
        let range: KeyRange = subject.range
        var work: Int = 1
        // The search begins at the end, because most watches are only slightly behind.
        let start: Int = batches.indices.last { batches[$0].last < cursor }.map { $0 + 1 } ?? 0
        for batch in batches[start...] where batch.last >= cursor {
            for (position, event) in batch.events.enumerated()
            where event.revision >= cursor && subject.admits(event) && range.contains(batch.key(of: event)) {
                if encoder.byteCount >= limit, event.revision > cursor {
                    cursor = event.revision
                    return work + batch.events.count
                }
                cursor = event.revision
                encoder.append(at: position, of: batch)
            }
            work += batch.events.count
            cursor = batch.last + 1
            if encoder.byteCount >= limit { break }
        }
        return work
    }

    private func key(at place: Place) -> ArraySlice<UInt8> {
        batches[Int(place.batch)].key(of: batches[Int(place.batch)].events[Int(place.event)])
    }

    private mutating func order() {
        var keyed: [(key: ArraySlice<UInt8>, place: Place)] = []
        keyed.reserveCapacity(eventCount)
        for (number, batch) in batches.enumerated() {
            for event in batch.events.indices {
                keyed.append((batch.key(of: batch.events[event]), Place(batch: Int32(number), event: Int32(event))))
            }
        }
        keyed.sort { compareBytes($0.key.span.bytes, $1.key.span.bytes) < 0 }
        byKey = keyed.map(\.place)
    }

    /// Returns the first index in `byKey` whose key is not less than `bound`.
    private func position(of bound: [UInt8]) -> Int {
        var low = 0
        var high = byKey.count
        while low < high {
            let middle: Int = (low + high) / 2
            let key: ArraySlice<UInt8> = key(at: byKey[middle])
            if compareBytes(key.span.bytes, bound.span.bytes) < 0 { low = middle + 1 } else { high = middle }
        }
        return low
    }
}
