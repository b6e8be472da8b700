/// Reads the fields of one request like etcd's generated decoders. It records in `form` whether etcd's encoder would
/// produce the same bytes. That encoder writes each field at most once, in ascending order, omits default values, and
/// puts unknown fields last.
///
/// A field with an unexpected wire type is skipped as unknown, as google.golang.org/protobuf (etcd 3.7) does.
/// gogo/protobuf (3.4 to 3.6) refuses such a message, so its form becomes `WireForm.disputed`.
@available(macOS 26, iOS 26, tvOS 26, watchOS 26, visionOS 26, *)
struct FieldReader {
    private var cursor: WireCursor
    /// The number of the last known field that was read, or `Int.max` after an unknown field.
    private var last = 0

    init(_ range: Range<Int>) { cursor = WireCursor(range) }

    var form: WireForm { cursor.form }

    mutating func next(in bytes: Span<UInt8>) throws(WireError) -> (field: Int, value: WireValue)? {
        try cursor.next(in: bytes)
    }

    mutating func note(_ form: WireForm) {
        if form > cursor.form { cursor.form = form }
    }

    // MARK: Singular fields. The last occurrence counts.

    @inline(__always)
    mutating func read(_ value: WireValue, _ field: Int, into target: inout Range<Int>) {
        guard case .bytes(let range) = value else { return note(.disputed) }
        take(field, isDefault: range.isEmpty)
        target = range
    }

    @inline(__always)
    mutating func read(_ value: WireValue, _ field: Int, into target: inout Int64) {
        guard case .varint(let number) = value else { return note(.disputed) }
        take(field, isDefault: number == 0)
        target = Int64(bitPattern: number)
    }

    @inline(__always)
    mutating func read(_ value: WireValue, _ field: Int, into target: inout Bool) {
        guard case .varint(let number) = value else { return note(.disputed) }
        take(field, isDefault: number != 1)
        target = number != 0
    }

    /// Reads an enum field. Enums have 32 bits, so the upper bits of the varint are dropped.
    @inline(__always)
    mutating func read(_ value: WireValue, _ field: Int, into target: inout Int32) {
        guard case .varint(let number) = value else { return note(.disputed) }
        target = Int32(truncatingIfNeeded: number)
        take(field, isDefault: target == 0 || UInt64(bitPattern: Int64(target)) != number)
    }

    private mutating func take(_ field: Int, isDefault: Bool) {
        if field <= last || isDefault { note(.equivalent) }
        last = field
    }

    // MARK: Other fields

    /// Records a field of the `oneof` whose fields are numbered `first` to `last`. Unlike other fields, etcd's encoder
    /// writes it even if it has its default value.
    mutating func readMember(_ first: Int, through last: Int) {
        if self.last >= first { note(.equivalent) }
        self.last = last
    }

    /// Returns the position of an element of a repeated message field, or nil if the value has another wire type.
    mutating func readElement(_ value: WireValue, _ field: Int) -> Range<Int>? {
        guard case .bytes(let range) = value else {
            note(.disputed)
            return nil
        }
        if field < last { note(.equivalent) }
        last = field
        return range
    }

    /// Records an unknown field. etcd encodes unknown fields last, so a message with a known field after this one
    /// differs from etcd's encoding.
    mutating func readUnknown() { last = .max }
}
