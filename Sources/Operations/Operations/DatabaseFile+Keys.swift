internal import Base
internal import FoundationEssentials
internal import MartletBackend
internal import MartletBolt
package import MartletEtcdProto
internal import SwiftProtobuf

extension DatabaseFile {
    /// Returns the keys from `key` up to `end` with their values at the newest revision, sorted by key.
    /// - Parameter end: the range's end as in a `Range` request: empty for one key, or a zero byte for no end.
    /// - Complexity: O(rows), and memory for the result.
    package func entries(from key: [UInt8], to end: [UInt8]) throws -> [Mvccpb_KeyValue] {
        let database: Database = try open()
        defer { try? database.close() }
        let version: ReadTransaction = try database.beginRead()
        defer { version.close() }
        guard var cursor = try version.bucket(BackendBucket.key.nameBytes)?.cursor() else { return [] }
        var rows: [[UInt8]: [UInt8]] = [:]
        var hasItem: Bool = try cursor.first()
        while hasItem {
            let isSound: Bool = try cursor.withItem { place, value in
                guard let row = RowKey(place.bytes), let stored = try? StoredKeyValue(decoding: value) else {
                    return false
                }
                var name: [UInt8] = []
                name.append(copying: value.bytes.extracting(stored.key))
                guard end.isEmpty ? name == key : !precedes(name, key) && (end == [0] || precedes(name, end)) else {
                    return true
                }
                var bytes: [UInt8] = []
                bytes.append(copying: value.bytes)
                // The row that a revision bump writes has no key, and is left out.
                rows[name] = row.isTombstone || name.isEmpty ? nil : bytes
                return true
            }
            guard isSound else { throw OperationError("\(path): row \(Hexadecimal.text(cursor.key)) is damaged") }
            hasItem = try cursor.next()
        }
        return try rows.sorted { precedes($0.key, $1.key) }.map { try Mvccpb_KeyValue(serializedBytes: $0.value) }
    }
}
