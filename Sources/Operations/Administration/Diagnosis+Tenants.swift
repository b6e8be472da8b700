internal import Base
internal import MartletTenancy
internal import MartletUsage

// This extension has the rules of `martletctl doctor` about tenants. Most read the metrics, which need no login.
extension Examination {
    var tenantFindings: [Finding] {
        // All members have the same tenants and sizes, apart from their lag, so the one that is furthest speaks.
        let revision: String = "etcd_debugging_mvcc_current_revision"
        let pages: [MetricSamples] = subjects.compactMap(\.metrics).filter { $0.tenantCount != nil }
        let newest: MetricSamples? = pages.max { $0[revision] ?? 0 < $1[revision] ?? 0 }
        let hasTenants: Bool = newest.map { $0.tenantCount != 0 } ?? holdsTenantDefinitions
        var found: [Finding] = hasTenants ? unenforcedTenants : []
        if let newest { found += ignoredDefinitions(newest) + tenantsNearTheirLimit(newest) + limitsAboveQuota(newest) }
        found += rolesThatReachOtherTenants + openPeerPorts + refusedPeerCertificates
        return found + tenantsWithoutRetention + tenantsWithoutReserve
    }

    /// Whether some member knows tenants, and so enforces their limits.
    var enforcesTenants: Bool { subjects.contains { $0.metrics?.hasTenants == true } }

    private var unenforcedTenants: [Finding] {
        subjects.compactMap { subject in
            guard let metrics = subject.metrics, metrics.tenantCount == nil else { return nil }
            return Finding(
                severity: .warning, check: "tenant-enforcement", subject: subject.name,
                text: "runs etcd or a release of Martlet without tenants, so no tenant's limit holds for its clients",
                remedy: "Upgrade it. Until then, leave it out of the tenants' endpoints. If tenants have certificates "
                    + "of the members' CA, also start it with --peer-cert-allowed-cn.")
        }
    }

    /// The findings about tenants whose roles have rights under other tenants' prefixes. Reading the roles needs root.
    private var rolesThatReachOtherTenants: [Finding] {
        guard let tenantRoles else {
            // A member that serves no reads has a finding of its own.
            let serving: [Subject] = subjects.filter { $0.status != nil && $0.readFailure == nil }
            guard serving.contains(where: { $0.metrics?.tenantCount ?? 0 > 1 }) else { return [] }
            return [
                Finding(
                    severity: .warning, check: "tenant-role", subject: "",
                    text: "the tenants' roles could not be read, so it is unknown whether one reaches another tenant",
                    remedy: "Run it again as root.")
            ]
        }
        return tenantRoles.compactMap { (role: RolePermissions) -> Finding? in
            guard let tenant = tenants[role.name] else { return nil }
            let others: [Tenant] = role.tenantsReached(in: tenants, besides: tenant)
            if others.isEmpty { return nil }
            return Finding(
                severity: .warning, check: "tenant-role", subject: "",
                text: "the role of the tenant \(tenant.name) has rights to the keys of other tenants: "
                    + others.map(\.name).joined(separator: ", "),
                remedy: "Narrow it: \(role.narrowing(to: tenant, awayFrom: others).command)")
        }
    }

    private func ignoredDefinitions(_ metrics: MetricSamples) -> [Finding] {
        guard let count = metrics["martlet_tenants_ignored"], count >= 1 else { return [] }
        return [
            Finding(
                severity: .warning, check: "tenant-definition", subject: "",
                text: count == 1
                    ? "a tenant's definition is ignored, so its limits do not hold"
                    : "\(Int(count)) definitions of tenants are ignored, so their limits do not hold",
                remedy: "`martletctl tenant list`, as root, gives the keys and the reasons. Correct or delete them.")
        ]
    }

    private func tenantsNearTheirLimit(_ metrics: MetricSamples) -> [Finding] {
        let sizes: [String: Double] = metrics.values(by: "tenant", of: "martlet_tenant_bytes")
        let limits: [String: Double] = metrics.values(by: "tenant", of: "martlet_tenant_max_bytes")
        return limits.sorted { $0.key < $1.key }.compactMap { name, limit in
            guard limit >= 1, let size = sizes[name], size / limit >= TenantReport.nearLimit else { return nil }
            return Finding(
                severity: size >= limit ? .error : .warning, check: "tenant-limit", subject: "",
                text: "the tenant \(name) uses \(Int(min(size * 100 / limit, 1e8))) % of its "
                    + ByteCount.text(Int64(limit)) + (size >= limit ? ", and its growing writes are refused" : ""),
                remedy: "`martletctl du PREFIX` shows its largest parts. Delete keys, or raise the limit with "
                    + "`martletctl tenant update NAME --max-bytes=SIZE`.")
        }
    }

    /// The finding about limits that promise more space than the smallest quota holds. It is only a note, because an
    /// operator may count on tenants that stay below their limits.
    private func limitsAboveQuota(_ metrics: MetricSamples) -> [Finding] {
        let promised: Double = metrics.all("martlet_tenant_max_bytes").reduce(0, +)
        guard let quota = subjects.map(\.quota).filter({ $0 >= 1 }).min(), promised > quota else { return [] }
        return [
            Finding(
                severity: .note, check: "tenant-quota", subject: "",
                text: "the tenants' limits add up to \(ByteCount.text(Int64(min(promised, 1e18)))), which exceeds the "
                    + "quota of \(ByteCount.text(Int64(min(quota, 1e18)))), so a tenant can be refused below its limit",
                remedy: "Raise --quota-backend-bytes, which must also hold the history, or lower limits with "
                    + "`martletctl tenant update NAME --max-bytes=SIZE`.")
        ]
    }

    /// The finding about members that do not compact by themselves. It is only a note, because root may compact from a
    /// job of its own, and the check `compaction` warns if nobody does.
    private var tenantsWithoutRetention: [Finding] {
        subjects.filter { $0.metrics?["martlet_tenants_have_retention"] == 0 }.map { subject in
            Finding(
                severity: .note, check: "tenant-retention", subject: subject.name,
                text: "has no retention, and tenants may not compact, so their history grows while it leads",
                remedy: "Start all members with --auto-compaction-retention, such as 24h.")
        }
    }

    /// The finding about members that have a quota and tenants, but were told to keep no reserve.
    private var tenantsWithoutReserve: [Finding] {
        subjects.compactMap { subject in
            guard let metrics = subject.metrics, metrics.hasTenants, metrics["martlet_quota_reserve_bytes"] == 0,
                metrics["etcd_server_quota_backend_bytes"] != 0
            else { return nil }
            return Finding(
                severity: .note, check: "quota-policy", subject: subject.name,
                text: "has no reserve, so a tenant that fills the store raises the alarm for all",
                remedy: "Start it without --quota-policy=alarm: the default keeps a reserve while there are tenants.")
        }
    }
}

extension MetricSamples {
    /// The number of tenants that the member knows, or nil if its program has no tenants.
    fileprivate var tenantCount: Double? { self["martlet_tenants"] }
    fileprivate var hasTenants: Bool { tenantCount ?? 0 > 0 }

    /// The names of the tenants that the member slows, ascending. It does so while its store is nearly full, if a
    /// tenant's history takes over an eighth of the quota.
    var tenantsWithLargeHistory: [String] {
        values(by: "tenant", of: "martlet_tenant_slowed").filter { $0.value == 1 }.keys.sorted()
    }
}
