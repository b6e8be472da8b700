internal import Base
internal import MartletApply
internal import MartletAuth
internal import MartletEtcdProto
internal import MartletMVCC
internal import MartletTenancy

// These methods keep a tenant's users from the history that its prefix had before the tenant got it. They run only on
// the member that receives a request, and only while authentication is on. See docs/internals/tenants.md.
extension MemberContext {
    /// Refuses a range at a revision below the history floor of its user, as if that revision were compacted.
    func checkHistoryFloor(_ command: RangeCommand, in bytes: [UInt8], _ identity: ClientIdentity) throws(EtcdError) {
        guard command.revision > 0, !applier.store.tenants.isEmpty else { return }
        let range = KeyRange(key: Array(bytes[command.key]), rangeEnd: Array(bytes[command.rangeEnd]))
        if historyFloor(of: range, for: identity.user, above: command.revision) != nil { throw .compacted }
    }

    /// Returns the first revision at which a user may read all of a range, or nil if that is not above `revision`.
    ///
    /// A tenant's floor applies to the keys under its prefix that the user can read only through the tenant's role.
    /// This takes O(roles of the user), and sorts the other roles' permissions for each floor that may apply.
    func historyFloor(of range: KeyRange, for name: [UInt8], above revision: Int64) -> Int64? {
        let table: TenantTable = applier.store.tenants
        guard !table.isEmpty, let roles = applier.auth.user(name)?.roles, !roles.contains(AuthStore.rootRole) else {
            return nil
        }
        var floor: Int64?
        for role in roles {
            guard let tenant = table[String(decoding: role, as: UTF8.self)], tenant.historyFloor > floor ?? revision,
                tenant.historyFloor > 0, let part = range.part(of: tenant)
            else { continue }
            let otherwise: KeyRangeSet = applier.auth.readableKeys(ofRoles: roles.filter { $0 != role })
            if !otherwise.covers(part) { floor = tenant.historyFloor }
        }
        return floor
    }
}

extension KeyRange {
    /// Returns the keys of this range that lie under a tenant's prefix, or nil if there are none.
    fileprivate func part(of tenant: Tenant) -> KeyRange? {
        var part = KeyRange(key: tenant.prefix, rangeEnd: tenant.prefixEnd)
        if precedes(tenant.prefix, start) { part.start = start }
        if let end, precedes(end, tenant.prefixEnd) { part.end = end }
        return part.isEmpty ? nil : part
    }
}
