internal import Base
internal import MartletApply
internal import MartletEtcdProto
internal import MartletMVCC
internal import MartletTenancy

/// The puts and deletes of a client's write, from all branches if it is a transaction. The member decodes them to
/// apply the tenants' limits, and to guard the keys that only root may write.
struct KeyWrites {
    private let message: [UInt8]
    private var txn: TxnCommand?
    private var puts: [PutCommand] = []
    private var deletes: [DeleteRangeCommand] = []

    /// Decodes a write. One that changes no key directly, such as a lease grant, has no puts and no deletes.
    init(_ kind: ProposalKind, _ message: [UInt8]) throws(WireError) {
        self.message = message
        switch kind {
        case .put: puts = [try PutCommand(message)]
        case .deleteRange: deletes = [try DeleteRangeCommand(message)]
        case .txn:
            txn = try TxnCommand(message)
            for operation in txn?.operations ?? [] {
                if case .put(let put) = operation { puts.append(put) }
                if case .deleteRange(let delete) = operation { deletes.append(delete) }
            }
        default: break
        }
    }

    var hasPuts: Bool { !puts.isEmpty }

    /// Returns the size of the keys that the write puts with `ignore_value`, whose values are stored again.
    func keptBytes(in store: KeyValueStore) -> Int {
        puts.reduce(0) { $0 + ($1.ignoresValue ? store.size(of: message.span.bytes.extracting($1.key)) ?? 0 : 0) }
    }

    /// Whether the write may put or delete a key under which a tenant is, or could be, defined.
    var touchesDefinitions: Bool {
        puts.contains { Tenant.isDefinition(message[$0.key]) }
            || deletes.contains {
                let range = KeyRange(key: Array(message[$0.key]), rangeEnd: Array(message[$0.rangeEnd]))
                return !range.isEmpty && precedes(range.start, Tenant.definitionsEnd)
                    && range.end.map { precedes(Tenant.definitionsPrefix, $0) } ?? true
            }
    }

    /// Returns whether a write may put the record that restricts the peer ports. It allocates nothing for a put.
    static func putsPeerRestriction(_ kind: ProposalKind, _ message: [UInt8]) -> Bool {
        func isRecord(_ put: PutCommand) -> Bool { message[put.key].elementsEqual(PeerRestriction.key) }
        switch kind {
        case .put: return (try? PutCommand(message)).map(isRecord) ?? false
        case .txn: return (try? KeyWrites(kind, message))?.puts.contains(where: isRecord) ?? false
        default: return false
        }
    }

    /// Returns the tenants under whose prefixes the write may put a key, each once.
    func tenantsOfPuts(in table: TenantTable) -> [Tenant] {
        var found: [Tenant] = []
        for put in puts {
            guard let tenant = owner(of: put.key, in: table) else { continue }
            if !found.contains(where: { $0.name == tenant.name }) { found.append(tenant) }
        }
        return found
    }

    /// Returns the tenant of the first delete that begins under a tenant's prefix.
    func tenantOfDeletes(in table: TenantTable) -> Tenant? {
        deletes.lazy.compactMap { owner(of: $0.key, in: table) }.first
    }

    /// Returns the most bytes by which the write can grow a tenant. Its deletes do not count in its favour: many
    /// transactions in flight could each claim the space of the same key.
    func growth(of tenant: Tenant, in store: KeyValueStore) -> TenantAccount.Growth {
        var kind = TenantAccount.Growth.Kind.smallUpdate
        func bytes(of put: PutCommand) -> Int {
            guard !put.ignoresValue, message[put.key].starts(with: tenant.prefix) else { return 0 }
            let former: Int? = store.size(of: message.span.bytes.extracting(put.key))
            let growth: Int = max(0, put.key.count + put.value.count - (former ?? 0))
            if former == nil { kind = max(kind, put.lease == 0 ? .other : .smallLeasedKey) }
            if growth > TenantAccount.Growth.smallBytes { kind = .other }
            return growth
        }
        let total: Int = if let txn { QuotaCost.txn(txn, bytes) } else { puts.reduce(0) { $0 + bytes(of: $1) } }
        return TenantAccount.Growth(bytes: total, kind: kind)
    }

    private func owner(of key: Range<Int>, in table: TenantTable) -> Tenant? {
        table.owner(of: message.span.bytes.extracting(key))
    }
}
