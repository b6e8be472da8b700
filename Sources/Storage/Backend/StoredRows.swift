package import Base
internal import MartletBolt
internal import MartletEtcdProto

/// Rows of bucket `key` that have been found in a version of the file, in the order in which they were named.
package struct StoredRows {
    private var values: FoundValues
    private var keys: [UInt8] = []

    package init(in version: StoredVersion) { values = FoundValues(in: version.rows) }

    /// Adds rows that are no tombstones.
    /// - Returns: the bytes that they take as fields `field`.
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

    /// Appends a row as field `field`, unless it has not been kept or `out` would exceed `limit`.
    package func append(at index: Int, field: Int, limit: Int, to out: inout [UInt8]) -> Bool {
        guard index < values.count, case let size = values.size(at: index),
            Wire.bytesFieldSize(field, size) <= limit - out.count
        else { return false }
        Wire.appendBytesHeader(field, count: size, to: &out)
        values.withValue(at: index) { out.append(copying: $0.bytes) }
        return true
    }

    /// - Throws: if the version has expired, so that what was appended may be wrong.
    package func confirm() throws(BackendError) {
        do throws(BoltError) { try values.checkOpen() } catch { throw BackendError(error) }
    }
}
