internal import MartletEtcdProto
internal import MartletMVCC

/// Encodes `WatchResponse`s. The fields that differ from watch to watch come last, so that all before them is encoded
/// once for a group; readers take fields in any order.
enum WatchResponse {
    private enum Field {
        static let watchID = 2
        static let created = 3
        static let canceled = 4
        static let compactRevision = 5
        static let cancelReason = 6
        static let fragment = 7
        static let events = 11
    }

    /// Appends a response without events.
    static func append(
        _ header: ResponseHeader, id: Int64, isCreated: Bool = false, isCancelled: Bool = false,
        compactRevision: Int64 = 0, reason: String = "", to out: inout [UInt8]
    ) {
        header.append(to: &out)
        appendID(id, to: &out)
        if isCreated { Wire.appendVarintField(Field.created, 1, to: &out) }
        if isCancelled { Wire.appendVarintField(Field.canceled, 1, to: &out) }
        if compactRevision != 0 {
            Wire.appendVarintField(Field.compactRevision, UInt64(bitPattern: compactRevision), to: &out)
        }
        if !reason.isEmpty { Wire.appendBytesField(Field.cancelReason, reason.utf8, to: &out) }
    }

    static func appendID(_ id: Int64, to out: inout [UInt8]) {
        if id != 0 { Wire.appendVarintField(Field.watchID, UInt64(bitPattern: id), to: &out) }
    }

    /// Appends one event of a batch.
    static func append(_ event: EventBatch.Event, of batch: EventBatch, withPrevious: Bool, to out: inout [UInt8]) {
        let end = withPrevious ? event.previousEnd : event.fields.upperBound
        Wire.appendBytesHeader(Field.events, count: end - event.fields.lowerBound, to: &out)
        out.append(contentsOf: batch.bytes[event.fields.lowerBound..<end])
    }

    static func appendFragmentMark(to out: inout [UInt8]) { Wire.appendVarintField(Field.fragment, 1, to: &out) }
}

/// Encodes the events of one watch or group into responses. Splits them into fragments where that is allowed and
/// necessary.
struct EventEncoder {
    private let subject: WatchSubject
    private let limits: WatchLimits
    /// Responses without the header, the fragment flag and the watch ID.
    private(set) var parts: [[UInt8]] = []
    private var part: [UInt8] = []
    private var events = 0
    /// Events in all parts.
    private(set) var count = 0

    init(_ subject: WatchSubject, _ limits: WatchLimits) {
        self.subject = subject
        self.limits = limits
    }

    private var allowsFragments: Bool { subject.allowsFragments || limits.has(.cutRevisions) }

    var isEmpty: Bool { count == 0 }
    var byteCount: Int { parts.reduce(part.count) { $0 + $1.count } }

    mutating func append(_ event: EventBatch.Event, of batch: EventBatch) {
        let size = event.previousEnd - event.fields.lowerBound
        if allowsFragments, events > 0, part.count + size >= limits.fragmentBytes {
            parts.append(part)
            part = []
            events = 0
        }
        WatchResponse.append(event, of: batch, withPrevious: subject.hasPrevious, to: &part)
        events += 1
        count += 1
    }

    /// The responses, complete except for the watch ID.
    consuming func finish(_ header: ResponseHeader) -> [[UInt8]] {
        parts.append(part)
        // A second reference would make the header copy the events.
        part = []
        for i in parts.indices {
            header.append(to: &parts[i])
            if i < parts.count - 1, !limits.has(.cutRevisions) { WatchResponse.appendFragmentMark(to: &parts[i]) }
        }
        return parts
    }
}
