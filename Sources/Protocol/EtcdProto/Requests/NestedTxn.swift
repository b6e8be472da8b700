/// Wraps a transaction in an outer transaction that has no other operations, and unwraps the response.
///
/// Up to etcd 3.6, only the member that received a transaction runs its range operations; the other members drop them.
/// If a range asks for a compacted or future revision, the receiving member refuses the transaction while the others
/// execute it. Wrapping prevents this, because the ranges of nested transactions are not dropped
/// (docs/internals/compatibility.md).
@available(macOS 26, iOS 26, tvOS 26, watchOS 26, visionOS 26, *)
public enum NestedTxn {
    /// A `TxnRequest` whose only operation is `request`.
    public static func request(_ request: [UInt8]) -> [UInt8] {
        let count = Wire.bytesFieldSize(4, request.count)
        var out: [UInt8] = []
        out.reserveCapacity(Wire.bytesFieldSize(2, count))
        Wire.appendBytesHeader(2, count: count, to: &out)
        Wire.appendBytesField(4, request, to: &out)
        return out
    }

    /// Takes the response to a transaction that ``request(_:)`` nested in another one. Returns the nested transaction's
    /// `TxnResponse`, with the header of the outer response.
    public static func response(_ response: ArraySlice<UInt8>) throws(WireError) -> [UInt8] {
        let bytes = Array(response)
        let outer = try WireMessage(bytes)
        var out: [UInt8] = []
        Wire.appendBytesField(1, try outer.byteString(1), to: &out)
        if let operation = try outer.contents(3).last,
            let inner = try WireMessage(bytes, in: operation).contents(4).last
        {
            // Skip the inner response's first field, which is its own, empty header.
            var cursor = WireCursor(inner)
            _ = try cursor.next(in: bytes.span)
            out += bytes[cursor.offset..<inner.upperBound]
        }
        return out
    }
}
