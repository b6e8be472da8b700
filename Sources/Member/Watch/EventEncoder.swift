internal import MartletEtcdProto
internal import MartletMVCC

/// Encodes events into one watch response, which identical watches can share. It encodes at most
/// `WatchLimits.unsentBytes` or one fragment at once. For further events it records only their positions, and a
/// ``LongResponse`` encodes them later.
struct EventEncoder {
    private let subject: WatchSubject
    private let limits: WatchLimits
    /// The events that have been encoded so far.
    private var first: [UInt8] = []
    private var rest: [LongResponse.Run] = []
    private(set) var count: Int = 0
    /// The size of all events on the wire.
    private(set) var byteCount: Int = 0

    init(_ subject: WatchSubject, _ limits: WatchLimits) {
        self.subject = subject
        self.limits = limits
    }

    var isEmpty: Bool { count == 0 }

    /// Adds an event to the response. The caller must not skip any matching event since the last one that it added.
    /// - Parameter position: the event's index in `batch`.
    mutating func append(at position: Int, of batch: EventBatch) {
        let event: EventBatch.Event = batch.events[position]
        let size: Int = WatchResponse.size(of: event, withPrevious: subject.hasPrevious)
        count += 1
        byteCount += size
        if rest.isEmpty, byteCount <= limits.unsentBytes, limits.fits(size, behind: first.count, of: subject) {
            WatchResponse.append(event, of: batch, withPrevious: subject.hasPrevious, to: &first)
        } else if let last = rest.indices.last, rest[last].batch.last == batch.last {
            rest[last].positions = rest[last].positions.lowerBound..<position + 1
        } else {
            rest.append(LongResponse.Run(batch: batch, positions: position..<position + 1))
        }
    }

    consuming func finish(_ header: ResponseHeader) -> EventResponse {
        guard rest.isEmpty else { return .long(LongResponse(first, rest, of: subject, header, byteCount: byteCount)) }
        header.append(to: &first)
        return .short(first)
    }
}

/// An encoded watch response with events. Identical watches share it, so the watch ID is added later.
enum EventResponse {
    case short([UInt8])
    case long(LongResponse)
}

extension WatchLimits {
    /// Returns whether an event of `size` bytes fits into a message that already has `bytes`. The first event of a
    /// fragment always fits.
    func fits(_ size: Int, behind bytes: Int, of subject: WatchSubject) -> Bool {
        !(subject.allowsFragments || has(.cutRevisions)) || bytes == 0 || bytes + size < fragmentBytes
    }
}
