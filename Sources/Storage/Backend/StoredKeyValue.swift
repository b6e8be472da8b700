package import MartletEtcdProto

/// The value of a row of bucket `key`, an encoded `mvccpb.KeyValue`, as offsets into the row's bytes. Format:
/// docs/formats/backend.md, "Bucket key".
package struct StoredKeyValue {
    package var key = 0..<0
    package var createRevision: Int64 = 0
    package var modRevision: Int64 = 0
    package var version: Int64 = 0
    package var value = 0..<0
    package var lease: Int64 = 0

    enum Field {
        static let key = 1
        static let createRevision = 2
        static let modRevision = 3
        static let version = 4
        static let value = 5
        static let lease = 6
    }

    package init(createRevision: Int64, modRevision: Int64, version: Int64, lease: Int64) {
        self.createRevision = createRevision
        self.modRevision = modRevision
        self.version = version
        self.lease = lease
    }

    package init(decoding bytes: Span<UInt8>) throws(WireError) {
        var cursor = WireCursor(0..<bytes.count)
        while let (field, value) = try cursor.next(in: bytes) {
            switch (field, value) {
            case (Field.key, .bytes(let range)): key = range
            case (Field.createRevision, .varint(let v)): createRevision = Int64(bitPattern: v)
            case (Field.modRevision, .varint(let v)): modRevision = Int64(bitPattern: v)
            case (Field.version, .varint(let v)): version = Int64(bitPattern: v)
            case (Field.value, .bytes(let range)): self.value = range
            case (Field.lease, .varint(let v)): lease = Int64(bitPattern: v)
            case (Field.key...Field.lease, _): throw .unexpectedWireType(field: field)
            default: break
            }
        }
    }

    /// Returns the offsets of the key without decoding the other fields. O(1) if the key is the first field, as in
    /// every row written by etcd or this store.
    package static func keyRange(in bytes: Span<UInt8>) throws(WireError) -> Range<Int> {
        var cursor = WireCursor(0..<bytes.count)
        if case (Field.key, .bytes(let range))? = try cursor.next(in: bytes) { return range }
        return try StoredKeyValue(decoding: bytes).key
    }

    /// The size of the encoding of a row with `keyCount` bytes of key and `valueCount` of value.
    package func encodedSize(keyCount: Int, valueCount: Int) -> Int {
        var size = keyCount > 0 ? Wire.bytesFieldSize(Field.key, keyCount) : 0
        if createRevision != 0 { size += 1 + Wire.varintSize(UInt64(bitPattern: createRevision)) }
        if modRevision != 0 { size += 1 + Wire.varintSize(UInt64(bitPattern: modRevision)) }
        if version != 0 { size += 1 + Wire.varintSize(UInt64(bitPattern: version)) }
        if valueCount > 0 { size += Wire.bytesFieldSize(Field.value, valueCount) }
        if lease != 0 { size += 1 + Wire.varintSize(UInt64(bitPattern: lease)) }
        return size
    }

    /// Appends the encoded row, with fields in ascending order and zero values left out. The store's hash depends on
    /// exactly this encoding.
    package func append(key: ArraySlice<UInt8>, value: ArraySlice<UInt8>, to out: inout [UInt8]) {
        let start = out.count
        appendHead(key: key, valueCount: value.count, to: &out)
        out.append(contentsOf: value)
        appendTail(to: &out)
        assert(
            out.count - start == encodedSize(keyCount: key.count, valueCount: value.count),
            "a row of \(out.count - start) bytes has another encoded size")
    }

    /// Appends the part of the encoded row that precedes the value's bytes.
    func appendHead(key: ArraySlice<UInt8>, valueCount: Int, to out: inout [UInt8]) {
        if !key.isEmpty { Wire.appendBytesField(Field.key, key, to: &out) }
        if createRevision != 0 {
            Wire.appendVarintField(Field.createRevision, UInt64(bitPattern: createRevision), to: &out)
        }
        if modRevision != 0 { Wire.appendVarintField(Field.modRevision, UInt64(bitPattern: modRevision), to: &out) }
        if version != 0 { Wire.appendVarintField(Field.version, UInt64(bitPattern: version), to: &out) }
        if valueCount > 0 { Wire.appendBytesHeader(Field.value, count: valueCount, to: &out) }
    }

    /// Appends the part of the encoded row that follows the value's bytes.
    func appendTail(to out: inout [UInt8]) {
        if lease != 0 { Wire.appendVarintField(Field.lease, UInt64(bitPattern: lease), to: &out) }
    }
}
