internal import MartletBackend
package import MartletBackupFormat
package import MartletBolt

extension MarkedState {
    /// The buckets that a restore keeps, and that no change records.
    private static let buckets: [BackendBucket] = [.alarm, .auth, .authRoles, .authUsers, .lease]

    /// The rows of users and roles.
    var users: [Row] {
        rows.filter { $0.bucket != BackendBucket.lease.nameBytes && $0.bucket != BackendBucket.alarm.nameBytes }
    }

    package static func rows(of database: Database) throws -> [Row] {
        let version: ReadTransaction = try database.beginRead()
        defer { version.close() }
        var rows: [Row] = []
        for name in buckets.map(\.nameBytes) {
            guard var cursor = try version.bucket(name)?.cursor() else { continue }
            var hasItem: Bool = try cursor.first()
            while hasItem {
                rows.append(Row(bucket: name, key: cursor.key, value: cursor.value))
                hasItem = try cursor.next()
            }
        }
        return rows
    }

    /// Replaces the buckets of an older snapshot.
    func write(in transaction: WriteTransaction) throws {
        for name in Self.buckets.map(\.nameBytes) {
            if try transaction.bucket(name) != nil { try transaction.deleteBucket(name) }
            let bucket: WritableBucket = try transaction.createBucket(name)
            for row in rows where row.bucket == name { try bucket.put(row.key, row.value) }
        }
    }
}
