internal import MartletBolt
package import Platform

/// Corrupts the backend file of a stopped member, as a bug or a faulty disk might: the file stays well formed but has
/// wrong data.
package enum AlteredStore {
    private static let rows = Array("key".utf8)

    /// Changes the value of the newest record that is not a tombstone. The value keeps its length.
    package static func changeNewestValue(in path: String, on disk: any Disk) throws {
        let database = try open(path, on: disk)
        let transaction = try database.beginWrite()
        guard let bucket = try transaction.bucket(rows) else { throw NothingToAlter() }
        var cursor = bucket.cursor()
        var isFound = try cursor.last()
        // A tombstone has a longer key, and no value.
        while isFound, cursor.key.count != 17 { isFound = try cursor.previous() }
        guard isFound else { throw NothingToAlter() }
        // The value is the last field of a record without a lease, so this flips a bit of the value.
        let key = cursor.key
        var row = cursor.value
        row[row.count - 1] ^= 1
        try transaction.put(key, row, in: rows)
        _ = try transaction.commit()
        try database.close()
    }

    /// Replaces the value of the first record in `bucket` for which the closure `value` returns a new one.
    package static func changeRow(
        of bucket: String, in path: String, on disk: any Disk, to value: (_ old: [UInt8]) -> [UInt8]?
    ) throws {
        let database = try open(path, on: disk)
        let transaction = try database.beginWrite()
        guard let rows = try transaction.bucket(Array(bucket.utf8)) else { throw NothingToAlter() }
        var cursor = rows.cursor()
        var isFound = try cursor.first()
        while isFound {
            if let new = value(cursor.value) {
                try transaction.put(cursor.key, new, in: Array(bucket.utf8))
                _ = try transaction.commit()
                return try database.close()
            }
            isFound = try cursor.next()
        }
        throw NothingToAlter()
    }

    private static func open(_ path: String, on disk: any Disk) throws -> Database {
        var options = Database.Options()
        options.mapCapacity = 64 << 20
        return try Database.open(path, on: disk, options: options)
    }

    package struct NothingToAlter: Error {}
}
