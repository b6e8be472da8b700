internal import Base
internal import MartletBackend
package import MartletBackupFormat
package import MartletBolt
internal import MartletEtcdProto

extension MarkedState {
    /// The buckets that a restore keeps, but whose changes a watch does not report.
    private static let buckets: [BackendBucket] = [.alarm, .auth, .authRoles, .authUsers, .lease]

    /// The auth revision, and whether authentication was on, in the snapshot that these rows come from.
    var users: UsersVersion {
        func value(_ key: String) -> [UInt8] {
            rows.first { $0.bucket == BackendBucket.auth.nameBytes && $0.key == Array(key.utf8) }?.value ?? []
        }
        let revision = UInt64(bigEndianBytes: value("authRevision").prefix(8))
        return UsersVersion(revision: max(1, revision), isEnabled: value("authEnabled") == [1])
    }

    package var usersChecksum: UsersChecksum {
        let accounts = rows.filter { [BackendBucket.authRoles, .authUsers].map(\.nameBytes).contains($0.bucket) }
        let names = UInt16(truncatingIfNeeded: CRC32C.checksum(accounts.flatMap(\.key)))
        return UsersChecksum(CRC32C.checksum(accounts.flatMap(\.value)), names: names, at: users)
    }

    /// The granted TTL in seconds, by lease ID. Damaged rows are skipped, because they must not prevent the restore of
    /// an earlier state.
    package var timesToLive: [Int64: Int64] {
        var seconds: [Int64: Int64] = [:]
        for row in rows where row.bucket == BackendBucket.lease.nameBytes {
            guard let lease = try? WireMessage(row.value), let id = try? lease.signed(1),
                let granted = try? lease.signed(2), (1...StoredChanges.longestLease).contains(granted)
            else { continue }
            seconds[id] = granted
        }
        return seconds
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

    /// Replaces the buckets of an older snapshot by the rows of this state. With `usersOnly`, leases and alarms are
    /// kept.
    func write(in transaction: WriteTransaction, usersOnly: Bool) throws {
        for name in (usersOnly ? [.auth, .authRoles, .authUsers] : Self.buckets).map(\.nameBytes) {
            if try transaction.bucket(name) != nil { try transaction.deleteBucket(name) }
            let bucket: WritableBucket = try transaction.createBucket(name)
            for row in rows where row.bucket == name { try bucket.put(row.key, row.value) }
        }
    }
}
