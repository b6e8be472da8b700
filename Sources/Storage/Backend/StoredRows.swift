package import Base
internal import MartletBolt
internal import MartletEtcdProto

/// A list of rows of bucket `key` that have been looked up in one version of the file, in the order of the look-ups. A
/// reader calls `find` to learn their size, `append` to copy them into a response, and then `confirm`.
package struct StoredRows {
    private var values: BatchLookup
    private var keys: [UInt8] = []

    package init(in version: StoredVersion) { values = BatchLookup(in: version.rows) }

    /// Looks up `rows`, which must not be tombstones, and adds them to the list.
    /// - Returns: their total size when each is encoded as protobuf field `field`.
    package mutating func find(_ rows: [Revision], field: Int) throws(BackendError) -> Int {
        keys.removeAll(keepingCapacity: true)
        for row in rows {
            let key: InlineArray<17, UInt8> = RowKey.bytes(of: row)
            keys.append(copying: key.span.bytes)
        }
        let first: Int = values.count
        let isFound: Bool
        do throws(BoltError) { isFound = try values.find(keys, width: RowKey.size) } catch { throw BackendError(error) }
        guard isFound else { throw .missingRow(rows[values.count - first]) }
        return (first..<values.count).reduce(0) { $0 + Wire.bytesFieldSize(field, values.size(at: $1)) }
    }

    package mutating func removeLast(_ count: Int) { values.removeLast(count) }

    /// Appends the row at `index` as protobuf field `field`. Returns false, and appends nothing, if the list has no
    /// such row or `out` would exceed `limit`.
    package func append(at index: Int, field: Int, limit: Int, to out: inout [UInt8]) -> Bool {
        guard index < values.count, case let size = values.size(at: index),
            Wire.bytesFieldSize(field, size) <= limit - out.count
        else { return false }
        Wire.appendBytesHeader(field, count: size, to: &out)
        values.withValue(at: index) { out.append(copying: $0.bytes) }
        return true
    }

    /// Checks that the file's pages were not reused while the rows were being read from them.
    /// - Throws: if the read transaction has expired. The bytes that `append` has copied may then be wrong.
    package func confirm() throws(BackendError) {
        do throws(BoltError) { try values.checkOpen() } catch { throw BackendError(error) }
    }
}
