/// Looks up the fields of an encoded protobuf message by number. Use it for small messages off the hot path that must
/// be decoded as etcd 3.4 to 3.6 does. The generated code differs: it treats a known field of an unexpected wire type
/// as unknown, so that its value reads as zero, and it refuses strings that are not valid UTF-8.
///
/// Each lookup reads the whole message: O(n).
///
/// ```swift
/// let state = try WireMessage(bytes)
/// let term = try state.unsigned(1)
/// ```
@available(macOS 26, iOS 26, tvOS 26, watchOS 26, visionOS 26, *)
package struct WireMessage {
    private let bytes: [UInt8]
    private let range: Range<Int>
    private let skipsOtherTypes: Bool

    /// Checks the encoding of all fields, but not their types. O(n).
    /// - Parameters:
    ///   - range: the position of the message in `bytes`; nil for all of them.
    ///   - skipsOtherTypes: whether a known field with an unexpected wire type counts as unknown instead of as an
    ///     error. That is needed for clients' requests in the log, where etcd 3.7 keeps such fields.
    package init(_ bytes: [UInt8], in range: Range<Int>? = nil, skipsOtherTypes: Bool = false) throws(WireError) {
        self.bytes = bytes
        self.range = range ?? bytes.indices
        self.skipsOtherTypes = skipsOtherTypes
        var cursor = WireCursor(self.range)
        while try cursor.next(in: bytes.span) != nil {}
    }

    // MARK: Singular fields. The last occurrence counts; without one the value is zero.

    package func unsigned(_ field: Int) throws(WireError) -> UInt64 {
        var last: UInt64 = 0
        try forEach(field) { (value) throws(WireError) in last = try value.unsigned(field) }
        return last
    }

    package func signed(_ field: Int) throws(WireError) -> Int64 {
        Int64(bitPattern: try unsigned(field))
    }

    package func bool(_ field: Int) throws(WireError) -> Bool {
        try unsigned(field) != 0
    }

    /// Returns the bytes of a `bytes` or `string` field, without checking that they are valid UTF-8.
    package func byteString(_ field: Int) throws(WireError) -> [UInt8] {
        try contents(field).last.map { Array(bytes[$0]) } ?? []
    }

    /// Returns the text of a `string` field. Invalid UTF-8 is replaced by U+FFFD.
    package func text(_ field: Int) throws(WireError) -> String {
        String(decoding: try byteString(field), as: UTF8.self)
    }

    /// Returns a nested message, or nil if it is absent. Repeated occurrences are merged, as protobuf requires, by
    /// joining their bytes.
    package func message(_ field: Int) throws(WireError) -> WireMessage? {
        let parts = try contents(field)
        if parts.isEmpty { return nil }
        return try WireMessage(parts.flatMap { bytes[$0] }, skipsOtherTypes: skipsOtherTypes)
    }

    // MARK: All occurrences of a field

    /// Returns the position of each occurrence of a `bytes`, `string` or message field, in the array that was passed to
    /// the initializer.
    package func contents(_ field: Int) throws(WireError) -> [Range<Int>] {
        var all: [Range<Int>] = []
        try forEach(field) { (value) throws(WireError) in all.append(try value.bytes(field)) }
        return all
    }

    package func byteStrings(_ field: Int) throws(WireError) -> [[UInt8]] {
        try contents(field).map { Array(bytes[$0]) }
    }

    package func messages(_ field: Int) throws(WireError) -> [WireMessage] {
        var all: [WireMessage] = []
        for range in try contents(field) {
            all.append(try WireMessage(bytes, in: range, skipsOtherTypes: skipsOtherTypes))
        }
        return all
    }

    /// The elements of a repeated integer field, packed or not.
    package func elements(_ field: Int) throws(WireError) -> [UInt64] {
        var all: [UInt64] = []
        try forEach(field) { (value) throws(WireError) in
            guard case .bytes(let packed) = value else { return all.append(try value.unsigned(field)) }
            var cursor = WireCursor(packed)
            while cursor.offset < cursor.end { all.append(try cursor.varint(in: bytes.span)) }
        }
        return all
    }

    private func forEach(_ wanted: Int, _ body: (WireValue) throws(WireError) -> Void) throws(WireError) {
        var cursor = WireCursor(range)
        while let (field, value) = try cursor.next(in: bytes.span) {
            guard field == wanted else { continue }
            do throws(WireError) { try body(value) } catch {
                guard skipsOtherTypes, case .unexpectedWireType = error else { throw error }
            }
        }
    }
}
