internal import MartletEtcdProto
internal import MartletMVCC

/// Encodes `WatchResponse` messages. The fields that differ from watch to watch come last, so that everything before
/// them is encoded once for identical watches. Protobuf readers accept fields in any order.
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

    /// The most bytes that ``appendID(_:to:)`` appends.
    static let idBytes: Int = 11

    static func appendID(_ id: Int64, to out: inout [UInt8]) {
        if id != 0 { Wire.appendVarintField(Field.watchID, UInt64(bitPattern: id), to: &out) }
    }

    /// Appends one event of a batch.
    static func append(_ event: EventBatch.Event, of batch: EventBatch, withPrevious: Bool, to out: inout [UInt8]) {
        let rest: ArraySlice<UInt8> = begin(event, of: batch, withPrevious: withPrevious, in: &out)
        out.append(contentsOf: rest)
    }

    /// Appends an event's tag and length.
    /// - Returns: the bytes that must follow.
    static func begin(_ event: EventBatch.Event, of batch: EventBatch, withPrevious: Bool, in out: inout [UInt8])
        -> ArraySlice<UInt8>
    {
        let end = withPrevious ? event.previousEnd : event.fields.upperBound
        Wire.appendBytesHeader(Field.events, count: end - event.fields.lowerBound, to: &out)
        return batch.bytes[event.fields.lowerBound..<end]
    }

    static func size(of event: EventBatch.Event, withPrevious: Bool) -> Int {
        let end = withPrevious ? event.previousEnd : event.fields.upperBound
        return Wire.bytesFieldSize(Field.events, end - event.fields.lowerBound)
    }

    static func appendFragmentMark(to out: inout [UInt8]) { Wire.appendVarintField(Field.fragment, 1, to: &out) }
}
