internal import FoundationEssentials
internal import MartletClient
package import MartletEtcdProto
internal import MartletTenancy

/// The tenants that own a cluster's keys at one revision. An ``Undo`` compares those of the old state with those of the
/// present, so that it gives no tenant the keys of its predecessor.
package struct KeyOwners: Sendable {
    /// A tenant between its addition and its removal. A name that is added again may be another team's.
    struct Owner {
        let name: String
        /// The revision that created the definition, or nil if the user may not read it.
        let added: Int64?
        let historyFloor: Int64

        var text: String { "the tenant \(name)" + (added.map { " (added at revision \($0))" } ?? "") }

        func isSame(as other: Owner) -> Bool {
            name == other.name && (added == nil || other.added == nil || added == other.added)
        }
    }

    /// Whether the user may read the definitions. Otherwise there may be tenants that this value lacks.
    private(set) var isComplete: Bool = true
    /// The revision at which these were the owners, or 0 for the present.
    let revision: Int64
    private let table: TenantTable
    /// The create revision of each definition, by its key.
    private var created: [[UInt8]: Int64] = [:]

    /// - Parameter definitions: all keys under ``Tenant/definitionsPrefix``, sorted by key.
    package init(definitions: [Mvccpb_KeyValue], at revision: Int64) {
        self.revision = revision
        table = TenantTable(definitions.map { TenantTable.Definition($0) })
        for row in definitions { created[Array(row.key)] = row.createRevision }
    }

    private init(visible tenants: [Tenant], at revision: Int64) {
        self.revision = revision
        // The table limits a history floor to the revisions of its definition, which the floor therefore stands in for.
        table = TenantTable(
            tenants.map {
                TenantTable.Definition(key: $0.key, value: $0.encoded, created: $0.historyFloor, hasLease: false)
            })
        isComplete = false
    }

    /// Reads the owners at a revision, or the present ones for 0. A user who may not read the definitions learns only
    /// of the present tenants whose keys it may read.
    static func read(at revision: Int64 = 0, from client: EtcdClient) async throws -> KeyOwners {
        let keys: (key: Data, end: Data) = (Data(Tenant.definitionsPrefix), Data(Tenant.definitionsEnd))
        do {
            return KeyOwners(definitions: try await client.range(keys, at: revision).kvs, at: revision)
        } catch let error as ClientError where error.code == .permissionDenied {
            let tenants: [Tenant] = revision == 0 ? try await TenantSurvey.visibleTenants(at: client) : []
            return KeyOwners(visible: tenants, at: revision)
        }
    }

    /// Whether the cluster is known to have no tenants.
    var hasNoTenants: Bool { isComplete && table.isEmpty }

    /// Returns the tenant under whose prefix a key lies.
    func owner(of key: Data) -> Owner? {
        guard !table.isEmpty, let tenant = table.owner(of: Array(key)) else { return nil }
        return Owner(name: tenant.name, added: created[tenant.key], historyFloor: tenant.historyFloor)
    }
}

extension TenantTable.Definition {
    /// Decodes a definition as a range returns it.
    init(_ row: Mvccpb_KeyValue) {
        self.init(
            key: Array(row.key), value: Array(row.value), created: row.createRevision, modified: row.modRevision,
            hasLease: row.lease != 0)
    }
}
