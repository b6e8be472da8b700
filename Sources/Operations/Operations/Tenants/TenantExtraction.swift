internal import Base
internal import Crypto
internal import FoundationEssentials
internal import MartletAuth
internal import MartletBackend
internal import MartletBolt
internal import MartletEtcdProto
package import MartletPlatformLinux
internal import MartletTenancy
internal import Platform

/// Writes the database of a cluster for one tenant, from that of a shared cluster. Create it, and then call `run`.
///
/// The new file starts empty and gets only chosen records, because deleted ones would stay readable in free pages. It
/// does not get the tenant's definition, whose limits protect neighbours that the new cluster does not have.
package struct TenantExtraction {
    /// What the new database holds, and what the operator should know about the rest.
    package struct Summary {
        package let name: String
        package let prefix: [UInt8]
        package let keys: Int
        package let leases: Set<Int64>
        /// The names of the users other than root, ascending.
        package let users: [[UInt8]]
        /// The ways in which the tenant's clients have less access than in the shared cluster.
        package let warnings: [String]
        /// Text that differs between tenants and between root passwords, for the new cluster's IDs. Those are public,
        /// so it has only 16 bits of the password's hash: too few to confirm a guess.
        package let origin: String
    }

    /// The default of the server's `--bcrypt-cost`.
    private static let passwordCost: Int = 10
    /// The records that tell a server which release wrote the database. They hold nothing of any tenant.
    private static let schemaRecords: [(bucket: BackendBucket, key: [UInt8])] = [
        (.cluster, Array("clusterVersion".utf8)), (.meta, MetaKey.storageVersion), (.meta, MetaKey.confState),
        (.martlet, MartletKey.founded),
    ]

    private let name: String
    private let rootPassword: PasswordFile

    package init(of name: String, rootPassword: PasswordFile) {
        self.name = name
        self.rootPassword = rootPassword
    }

    /// Creates the tenant's database at `path`, with the revision of `shared`. The caller syncs the file.
    /// - Parameter origin: text that identifies the state in `shared`. The salt of root's password follows from it,
    ///   because all members must store the same hash.
    /// - Complexity: O(rows), and memory for a digest of each of the tenant's keys.
    package func run(from shared: DatabaseFile, to path: String, origin: String, progress: Progress) throws -> Summary {
        let table: TenantTable = try Self.tenants(in: shared)
        guard let tenant = table[name] else { throw absence(from: table) }
        let salt: [UInt8] = Array(Array(SHA256.hash(data: Array("\(origin)/\(name)".utf8))).prefix(16))
        let hash: [UInt8] = try rootPassword.hash(salt: salt, cost: Self.passwordCost)

        let source: Database = try shared.open()
        defer { try? source.close() }
        let revision: Int64 = try source.revision()
        let version: ReadTransaction = try source.beginRead()
        defer { version.close() }
        let accounts: TenantAccounts = try TenantAccounts(of: tenant, among: table, in: version)
        let rows: TenantRows = try TenantRows(under: tenant.prefix, at: revision, in: version)

        var options: Database.Options = Database.Options()
        options.mapCapacity = DatabaseFile.mapCapacity(for: version.size)
        options.noSync = true
        options.vacuumBytes = 0
        let target: Database = try Database.open(path, on: LinuxDisk(), options: options)
        defer { try? target.close() }
        try rows.copy(from: version, to: target, progress: progress)
        let transaction: WriteTransaction = try target.beginWrite()
        defer { transaction.rollback() }
        for bucket in BackendBucket.shared { try transaction.createBucketIfMissing(bucket.nameBytes) }
        // A lease's record has only its ID and its time, even if other tenants have keys on that lease.
        let leases: [(bucket: BackendBucket, key: [UInt8])] = rows.leases.sorted().map {
            (.lease, UInt64(bitPattern: $0).bigEndianBytes)
        }
        for (bucket, key) in Self.schemaRecords + leases {
            guard let value = try version.bucket(bucket.nameBytes)?.get(key) else { continue }
            try transaction.createBucketIfMissing(bucket.nameBytes).put(key, value)
        }
        try accounts.write(in: transaction, rootPassword: hash)
        try transaction.commit()
        return Summary(
            name: name, prefix: tenant.prefix, keys: rows.keyCount, leases: rows.leases,
            users: accounts.users.map(\.name), warnings: accounts.warnings,
            origin: "/\(name)/\(UInt16(truncatingIfNeeded: CRC32C.checksum(hash)))")
    }

    private static func tenants(in file: DatabaseFile) throws -> TenantTable {
        let entries: [Mvccpb_KeyValue] = try file.entries(from: Tenant.definitionsPrefix, to: Tenant.definitionsEnd)
        return TenantTable(
            entries.map {
                TenantTable.Definition(
                    key: Array($0.key), value: Array($0.value), created: $0.createRevision, hasLease: $0.lease != 0)
            })
    }

    /// Returns the error for a tenant that `table` lacks, which names the tenants that it has.
    private func absence(from table: TenantTable) -> OperationError {
        let ignored: TenantTable.IgnoredDefinition? = table.ignored.first { $0.key == Tenant.key(of: name) }
        let cause: String = ignored.map { " (its definition is ignored: \($0.reason))" } ?? ""
        let names: String = table.tenants.map(\.name).sorted().joined(separator: ", ")
        return OperationError(
            "the restored state has no tenant \(name.debugDescription)\(cause); "
                + (table.isEmpty ? "it has no tenants at all" : "its tenants are: \(names)"))
    }
}
