public import Base

/// This file implements the protobuf wire format for `WireMessage`, and for the few messages that are on the hot path,
/// or whose bytes go into a hash or a chain of checksums. All other messages use the generated code. Format:
/// https://protobuf.dev/programming-guides/encoding

/// An error in the encoding of a protobuf message.
public enum WireError: Error, Equatable, Sendable {
    /// The message ends inside a field.
    case truncated(offset: Int)
    /// A varint of more than ten bytes.
    case malformedVarint(offset: Int)
    /// A tag has field number 0, an invalid wire type, or ends a group that was not started.
    case invalidTag(offset: Int, tag: UInt64)
    /// A known field with an unexpected wire type.
    case unexpectedWireType(field: Int)
    /// An enum value or a length is outside the range that the field allows.
    case outOfRange(field: Int)
    /// A field occurs again after another field, and the reader requires all its occurrences to be adjacent.
    case scattered(field: Int)
}

/// The value of one field; bytes are referenced by range, not copied.
public enum WireValue: Sendable, Equatable {
    case varint(UInt64)
    case fixed64(UInt64)
    /// A length-delimited value, given by its offsets in the bytes that were read.
    case bytes(Range<Int>)
    case fixed32(UInt32)
    /// A group, including its end tag. No message of etcd has one, so it is always an unknown field.
    case group(Range<Int>)
}

/// The relation between the bytes of a message and the encoding that etcd's encoder produces.
public enum WireForm: UInt8, Sendable, Comparable {
    /// The message's bytes are exactly what etcd's encoder produces.
    case canonical
    /// The bytes differ from etcd's encoding, but every version of etcd decodes them to the same message.
    case equivalent
    /// Some versions of etcd refuse the bytes or decode them to another message.
    case disputed

    public static func < (a: WireForm, b: WireForm) -> Bool { a.rawValue < b.rawValue }
}

/// Iterates over the fields of a message. The bytes are passed to each call, so nothing is copied or retained.
///
/// The cursor accepts everything that either of Go's two protobuf libraries accepts, with the same interpretation.
/// gogo/protobuf (etcd 3.4 to 3.6) drops the excess upper bits of field numbers and varints, while
/// google.golang.org/protobuf (3.7) refuses them. For such a message, `form` becomes `disputed`.
///
/// ```swift
/// var cursor = WireCursor(bytes.indices)
/// while let (field, value) = try cursor.next(in: bytes) { … }
/// ```
public struct WireCursor: Sendable {
    public private(set) var offset: Int
    public let end: Int
    /// How the varints, tags and groups read so far compare with what etcd's encoder would produce.
    public internal(set) var form = WireForm.canonical

    public init(_ range: Range<Int>) {
        offset = range.lowerBound
        end = range.upperBound
    }

    /// The next field and its number, or nil at the end of the message. O(1).
    public mutating func next(in bytes: Span<UInt8>) throws(WireError) -> (field: Int, value: WireValue)? {
        guard offset < end else { return nil }
        let start = offset
        let tag = try varint(in: bytes)
        let field = Int32(truncatingIfNeeded: tag >> 3)
        guard field > 0 else { throw .invalidTag(offset: start, tag: tag) }
        if tag > WireCursor.largestTag { form = .disputed }
        switch tag & 7 {
        case 0:
            return (Int(field), .varint(try varint(in: bytes)))
        case 1:
            return (Int(field), .fixed64(try fixed(8, in: bytes)))
        case 2:
            let length = try varint(in: bytes)
            guard length <= UInt64(end - offset) else { throw .truncated(offset: start) }
            let range = offset..<(offset + Int(length))
            offset = range.upperBound
            return (Int(field), .bytes(range))
        case 3:
            try skipGroup(field, from: start, in: bytes)
            return (Int(field), .group(start..<offset))
        case 5:
            return (Int(field), .fixed32(UInt32(try fixed(4, in: bytes))))
        default:
            throw .invalidTag(offset: start, tag: tag)
        }
    }

    /// Reads a varint without a tag, such as an element of a packed field.
    public mutating func varint(in bytes: Span<UInt8>) throws(WireError) -> UInt64 {
        if offset < end, bytes[offset] < 0x80 {
            defer { offset += 1 }
            return UInt64(bytes[offset])
        }
        let start = offset
        var value: UInt64 = 0
        var shift: UInt64 = 0
        while offset < end {
            let byte = bytes[offset]
            offset += 1
            value |= UInt64(byte & 0x7F) << shift
            if byte < 0x80 {
                if shift == 63 && byte > 1 {
                    form = .disputed
                } else if byte == 0 {
                    form = max(form, .equivalent)
                }
                return value
            }
            shift += 7
            if shift > 63 { throw .malformedVarint(offset: start) }
        }
        throw .truncated(offset: start)
    }

    /// The largest tag of a valid field number, 2^29 - 1.
    private static let largestTag: UInt64 = 0xFFFF_FFFF
    /// Groups nested deeper than this are refused by google.golang.org/protobuf.
    private static let groupDepthLimit = 10_000

    /// Skips a group whose start tag has been read. gogo/protobuf only counts start and end tags, while
    /// google.golang.org/protobuf also requires their field numbers to match.
    private mutating func skipGroup(_ field: Int32, from start: Int, in bytes: Span<UInt8>) throws(WireError) {
        var open = [field]
        while let innermost = open.last {
            guard offset < end else { throw .truncated(offset: start) }
            let tagOffset = offset
            let tag = try varint(in: bytes)
            let field = Int32(truncatingIfNeeded: tag >> 3)
            if field < 1 || tag >> 3 > UInt64(Int32.max) { form = .disputed }
            switch tag & 7 {
            case 0: _ = try varint(in: bytes)
            case 1: _ = try fixed(8, in: bytes)
            case 2:
                let length = try varint(in: bytes)
                guard length <= UInt64(end - offset) else { throw .truncated(offset: start) }
                offset += Int(length)
            case 3:
                open.append(field)
                if open.count > WireCursor.groupDepthLimit { form = .disputed }
            case 4:
                if field != innermost { form = .disputed }
                open.removeLast()
            case 5: _ = try fixed(4, in: bytes)
            default: throw .invalidTag(offset: tagOffset, tag: tag)
            }
        }
    }

    private mutating func fixed(_ count: Int, in bytes: Span<UInt8>) throws(WireError) -> UInt64 {
        guard end - offset >= count else { throw .truncated(offset: offset) }
        var value: UInt64 = 0
        for i in 0..<count { value |= UInt64(bytes[offset + i]) << UInt64(8 * i) }
        offset += count
        return value
    }
}

/// These accessors read the value of a known field. They throw on an unexpected wire type, because a field that was
/// skipped as unknown would silently read as zero.
extension WireValue {
    /// Returns the position of the contents of a `bytes`, `string` or message field.
    package func bytes(_ field: Int) throws(WireError) -> Range<Int> {
        guard case .bytes(let range) = self else { throw .unexpectedWireType(field: field) }
        return range
    }

    package func unsigned(_ field: Int) throws(WireError) -> UInt64 {
        guard case .varint(let value) = self else { throw .unexpectedWireType(field: field) }
        return value
    }

    package func signed(_ field: Int) throws(WireError) -> Int64 {
        Int64(bitPattern: try unsigned(field))
    }

    package func bool(_ field: Int) throws(WireError) -> Bool {
        try unsigned(field) != 0
    }
}

/// Encodes protobuf fields by appending them to a byte array. The `…Field` functions always write their field, so the
/// caller must omit default values, as proto3 does.
public enum Wire {
    /// The size of `value` as a varint, 1…10 bytes.
    @inlinable public static func varintSize(_ value: UInt64) -> Int {
        // The size is ceil(bits / 7), and at least 1.
        (UInt64.bitWidth - (value | 1).leadingZeroBitCount + 6) / 7
    }

    /// The size of a length-delimited field: tag, length, content.
    @inlinable public static func bytesFieldSize(_ field: Int, _ count: Int) -> Int {
        varintSize(UInt64(field) << 3) + varintSize(UInt64(count)) + count
    }

    /// The size of a varint field: tag, value.
    @inlinable public static func varintFieldSize(_ field: Int, _ value: UInt64) -> Int {
        varintSize(UInt64(field) << 3) + varintSize(value)
    }

    @inlinable public static func appendVarint(_ value: UInt64, to out: inout [UInt8]) {
        if value < 0x80 { return out.append(UInt8(truncatingIfNeeded: value)) }
        // Collect up to eight bytes in a word, because each append checks the array's ownership and capacity.
        var rest = value
        var word: UInt64 = 0
        var count = 0
        repeat {
            word |= (rest & 0x7F | (rest < 0x80 ? 0 : 0x80)) &<< (8 &* count)
            rest >>= 7
            count &+= 1
        } while rest != 0 && count < 8
        out.append(littleEndian: word, count: count)
        if rest != 0 { appendVarint(rest, to: &out) }
    }

    @inlinable public static func appendVarintField(_ field: Int, _ value: UInt64, to out: inout [UInt8]) {
        appendVarint(value, behind: UInt64(field) << 3, to: &out)
    }

    @inlinable public static func appendBytesHeader(_ field: Int, count: Int, to out: inout [UInt8]) {
        appendVarint(UInt64(count), behind: UInt64(field) << 3 | 2, to: &out)
    }

    /// Appends a tag followed by a varint. If they take up to three bytes together, appending byte by byte is fastest.
    /// Longer ones are packed into one word and appended at once.
    @inlinable static func appendVarint(_ value: UInt64, behind tag: UInt64, to out: inout [UInt8]) {
        guard tag < 0x80, value < 1 << 49 else {
            appendVarint(tag, to: &out)
            return appendVarint(value, to: &out)
        }
        guard value >= 1 << 14 else {
            out.append(UInt8(truncatingIfNeeded: tag))
            if value >= 0x80 { out.append(UInt8(truncatingIfNeeded: value | 0x80)) }
            return out.append(UInt8(truncatingIfNeeded: value < 0x80 ? value : value >> 7))
        }
        var rest = value
        var word = tag
        var count = 1
        repeat {
            word |= (rest & 0x7F | (rest < 0x80 ? 0 : 0x80)) &<< (8 &* count)
            rest >>= 7
            count &+= 1
        } while rest != 0
        out.append(littleEndian: word, count: count)
    }

    @inlinable public static func appendBytesField(
        _ field: Int, _ bytes: some Collection<UInt8>, to out: inout [UInt8]
    ) {
        appendBytesHeader(field, count: bytes.count, to: &out)
        out.append(contentsOf: bytes)
    }
}
