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

        var text: String { "the tenant \(name)" + (added.map { " (added at revision \($0))" } ?? "") }

        func isSame(as other: Owner) -> Bool {
            name == other.name && (added == nil || other.added == nil || added == other.added)
        }
    }

    /// Whether the user may read the definitions. Otherwise there may be tenants that this value lacks.
    private(set) var isComplete: Bool = true
    private let table: TenantTable
    /// The create revision of each definition, by its key.
    private var created: [[UInt8]: Int64] = [:]

    /// - Parameter definitions: all keys under ``Tenant/definitionsPrefix``, sorted by key.
    package init(definitions: [Mvccpb_KeyValue]) {
        table = TenantTable(definitions.map { TenantTable.Definition($0) })
        for row in definitions { created[Array(row.key)] = row.createRevision }
    }

    private init(visible tenants: [Tenant]) {
        table = TenantTable(
            tenants.map { TenantTable.Definition(key: $0.key, value: $0.encoded, created: 0, hasLease: false) })
        isComplete = false
    }

    /// Reads the owners at a revision, or the present ones for 0. A user who may not read the definitions learns only
    /// of the present tenants whose keys it may read.
    static func read(at revision: Int64 = 0, from client: EtcdClient) async throws -> KeyOwners {
        let keys: (key: Data, end: Data) = (Data(Tenant.definitionsPrefix), Data(Tenant.definitionsEnd))
        do {
            return KeyOwners(definitions: try await client.range(keys, at: revision).kvs)
        } catch let error as ClientError where error.code == .permissionDenied {
            return KeyOwners(visible: revision == 0 ? try await TenantSurvey.visibleTenants(at: client) : [])
        }
    }

    /// Whether the cluster is known to have no tenants.
    var hasNoTenants: Bool { isComplete && table.isEmpty }

    /// Returns the tenant under whose prefix a key lies.
    func owner(of key: Data) -> Owner? {
        guard !table.isEmpty, let tenant = table.owner(of: Array(key)) else { return nil }
        return Owner(name: tenant.name, added: created[tenant.key])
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
