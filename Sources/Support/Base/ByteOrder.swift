/// Compares lexicographically as unsigned bytes; a prefix sorts first. The result is negative, zero or positive like
/// that of `memcmp`. O(length of the common prefix).
@inlinable @inline(__always)
public func compareBytes(_ a: RawSpan, _ b: RawSpan) -> Int {
    let common = min(a.byteCount, b.byteCount)
    var i = 0
    while i &+ 8 <= common {
        // SAFETY: eight bytes from i lie inside both spans, and every bit pattern is a UInt64.
        let x = UInt64(bigEndian: a.unsafeLoadUnaligned(fromByteOffset: i, as: UInt64.self))
        let y = UInt64(bigEndian: b.unsafeLoadUnaligned(fromByteOffset: i, as: UInt64.self))
        if x != y { return x < y ? -1 : 1 }
        i &+= 8
    }
    while i < common {
        // SAFETY: i lies inside both spans, and every bit pattern is a UInt8.
        let x = a.unsafeLoad(fromByteOffset: i, as: UInt8.self)
        let y = b.unsafeLoad(fromByteOffset: i, as: UInt8.self)
        if x != y { return x < y ? -1 : 1 }
        i &+= 1
    }
    return a.byteCount - b.byteCount
}

/// Returns whether `a` sorts before `b` in key order, which is the order of `compareBytes`.
@available(macOS 26, iOS 26, tvOS 26, watchOS 26, visionOS 26, *)
@inlinable @inline(__always)
public func precedes(_ a: [UInt8], _ b: [UInt8]) -> Bool {
    compareBytes(a.span.bytes, b.span.bytes) < 0
}

extension RawSpan {
    /// Returns the byte at `offset`, which must lie inside the span.
    @inlinable @inline(__always)
    public func byte(_ offset: Int) -> UInt8 {
        precondition(offset >= 0 && offset < byteCount, "byte \(offset) of \(byteCount)")
        // SAFETY: the offset was just checked, and every bit pattern is a UInt8.
        return unsafeLoad(fromByteOffset: offset, as: UInt8.self)
    }

    /// Reads a big-endian 64-bit number at `offset`. All eight bytes must lie inside the span.
    @inlinable @inline(__always)
    public func bigEndian64(at offset: Int) -> UInt64 {
        precondition(offset >= 0 && offset &+ 8 <= byteCount, "eight bytes at \(offset) of \(byteCount)")
        // SAFETY: the range was just checked, and every bit pattern is a UInt64.
        return UInt64(bigEndian: unsafeLoadUnaligned(fromByteOffset: offset, as: UInt64.self))
    }

    /// A copy of the bytes. O(bytes).
    @inlinable
    public var array: [UInt8] {
        // SAFETY: the bytes are copied inside the closure.
        withUnsafeBytes { [UInt8]($0) }
    }
}

extension Span where Element == UInt8 {
    /// A copy of the bytes. O(bytes).
    @inlinable
    public var array: [UInt8] { bytes.array }
}

extension Array where Element == UInt8 {
    /// Appends a copy of the bytes of `span`. O(bytes).
    @inlinable @inline(__always)
    public mutating func append(copying span: RawSpan) {
        // SAFETY: the bytes are copied inside the closure. A loop over the span does not become a `memcpy`.
        span.withUnsafeBytes { append(contentsOf: $0) }
    }

    /// Appends all bytes of a number, the most significant one first.
    @inlinable
    public mutating func append(bigEndian value: some FixedWidthInteger & UnsignedInteger) {
        // SAFETY: an integer has no padding, and its bytes are copied inside the closure.
        Swift.withUnsafeBytes(of: value.bigEndian) { append(contentsOf: $0) }
    }

    /// Appends the lowest `count` bytes of a number, the least significant one first.
    @inlinable
    public mutating func append(littleEndian value: UInt64, count: Int = 8) {
        // SAFETY: an integer has no padding, its bytes are copied inside the closure, and `prefix` stays within them.
        Swift.withUnsafeBytes(of: value.littleEndian) {
            append(contentsOf: UnsafeRawBufferPointer(rebasing: $0.prefix(count)))
        }
    }
}

extension FixedWidthInteger where Self: UnsignedInteger {
    /// Creates a number from big-endian bytes. Missing bytes count as leading zeros; if there are too many bytes, only
    /// the last ones are used.
    @inlinable
    public init(bigEndianBytes bytes: some Sequence<UInt8>) {
        self = bytes.reduce(0) { $0 << 8 | Self(truncatingIfNeeded: $1) }
    }

    /// All bytes of the number, the most significant one first.
    @inlinable
    public var bigEndianBytes: [UInt8] {
        var bytes: [UInt8] = []
        bytes.reserveCapacity(Self.bitWidth / 8)
        bytes.append(bigEndian: self)
        return bytes
    }
}
