internal import MartletApply
internal import MartletAuth
package import MartletEtcdProto
internal import MartletMVCC
internal import MartletTenancy
package import MartletUsage

/// The tenants that a client may see: those whose whole prefix it may read. This is the response to
/// ``AuthOperation/visibleTenants``, which never leaves the process. Decode it, and apply it with ``filter(_:)``.
package struct VisibleTenants: Sendable {
    /// Whether the client sees all tenants and the ignored definitions. That holds for root, and for everybody while
    /// authentication is off.
    private let seesAll: Bool
    /// The prefixes of the tenants that any other client sees. Names would not do, because a tenant can get another
    /// prefix between this check and the report.
    private let prefixes: [[UInt8]]

    /// Checks a client, whose identity must be current, against each tenant. Takes O(n log p) for n tenants and p
    /// permissions of the client.
    init(to identity: ClientIdentity, _ context: MemberContext) {
        seesAll = (try? context.applier.auth.checkAdministrator(identity)) != nil
        let candidates: [Tenant] = seesAll ? [] : context.applier.store.tenants.tenants
        prefixes = candidates.compactMap { tenant in
            let keys = KeyRange(key: tenant.prefix, rangeEnd: tenant.prefixEnd)
            return (try? context.applier.auth.checkRead(identity, keys)) == nil ? nil : tenant.prefix
        }
    }

    package init(encoded bytes: [UInt8]) throws(WireError) {
        let message: WireMessage = try WireMessage(bytes)
        seesAll = try message.unsigned(1) != 0
        prefixes = try message.byteStrings(2)
    }

    var encoded: [UInt8] {
        var out: [UInt8] = []
        Wire.appendVarintField(1, seesAll ? 1 : 0, to: &out)
        for prefix in prefixes { Wire.appendBytesField(2, prefix, to: &out) }
        return out
    }

    /// Returns the part of a report that the client may see.
    package func filter(_ report: TenantReport) -> TenantReport {
        if seesAll { return report }
        let readable: Set<[UInt8]> = Set(prefixes)
        var part: TenantReport = TenantReport()
        part.tenants = report.tenants.filter { readable.contains($0.tenant.prefix) }
        part.hasRetention = report.hasRetention
        return part
    }
}
