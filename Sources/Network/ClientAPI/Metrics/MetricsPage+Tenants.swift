internal import MartletPrometheus
internal import MartletTenancy
internal import MartletUsage

// These metrics cover tenants. The page is public, so it has their names and totals, but no prefix or key. etcd has no
// counterpart.
extension MetricsPage {
    /// The most tenants that have series of their own. Each has up to 13.
    package static let tenantLimit: Int = 256

    func addTenants(to out: inout MetricsText) {
        let report: TenantReport = TenantReport(member, calls)
        out.gauge("martlet_tenants", "Tenants that are defined.", Double(report.tenants.count))
        out.gauge(
            "martlet_tenants_ignored", "Definitions of tenants that are malformed, overlap or are too many.",
            Double(report.ignored.count))
        if report.tenants.isEmpty { return }
        out.gauge(
            "martlet_tenants_have_retention", "1 if this member has an --auto-compaction-retention.",
            report.hasRetention ? 1 : 0)
        let shown: [TenantReport.Usage] = Self.mostImportant(of: report.tenants)
        addSizes(of: shown, to: &out)
        addTraffic(of: shown, to: &out)
        addPushback(on: shown, to: &out)
    }

    /// Chooses the tenants that get series: first those near their limit, so that its alert fires, then the largest.
    /// The result ascends by name.
    private static func mostImportant(of tenants: [TenantReport.Usage]) -> [TenantReport.Usage] {
        guard tenants.count > tenantLimit else { return tenants }
        let ranks: [(Double, Int)] = tenants.map { usage in
            let share: Double = usage.tenant.maxBytes.map { Double(usage.bytes) / Double($0) } ?? 0
            return (share >= TenantReport.nearLimit ? share : 0, usage.bytes)
        }
        return tenants.indices.sorted { ranks[$0] > ranks[$1] }.prefix(tenantLimit).sorted().map { tenants[$0] }
    }

    private func addSizes(of tenants: [TenantReport.Usage], to out: inout MetricsText) {
        out.gauges("martlet_tenant_bytes", "Bytes of a tenant's keys and current values.", tenants) { $0.bytes }
        out.gauges("martlet_tenant_max_bytes", "A tenant's --max-bytes, if it has one.", tenants) { $0.tenant.maxBytes }
        out.gauges("martlet_tenant_keys", "Keys of a tenant.", tenants) { $0.keys }
        out.gauges("martlet_tenant_leases", "Leases that have a key of a tenant.", tenants) { $0.leases }
        out.gauges("martlet_tenant_watches", "Open watches of a tenant at this member.", tenants) { $0.watches }
    }

    private func addTraffic(of tenants: [TenantReport.Usage], to out: inout MetricsText) {
        out.counters(
            "martlet_tenant_put_bytes_total", "Bytes of a tenant's applied puts, whichever member received them.",
            tenants, \.putBytes)
        out.gauges("martlet_tenant_write_rate_bytes", "A tenant's --write-rate, if it has one.", tenants) {
            $0.tenant.writeRate
        }
        out.counters("martlet_tenant_reads_total", "Reads of a tenant's keys at this member.", tenants, \.reads)
        out.counters(
            "martlet_tenant_event_bytes_total", "Bytes of events that this member has sent to a tenant's watches.",
            tenants, \.eventBytes)
    }

    private func addPushback(on tenants: [TenantReport.Usage], to out: inout MetricsText) {
        out.gauges(
            "martlet_tenant_waiting_writes", "Writes of a tenant that wait at this member for its turn or its rate.",
            tenants
        ) { $0.waitingWrites }
        out.gauges(
            "martlet_tenant_slowed", "1 while a tenant is slowed because its history fills a nearly full store.",
            tenants
        ) { $0.isSlowed ? 1 : 0 }
        for usage in tenants {
            for (reason, count) in [("space", usage.refusedForSpace), ("rate", usage.refusedForRate)] {
                out.counter(
                    "martlet_tenant_refused_total", "Writes of a tenant that this member refused, for space or rate.",
                    UInt64(count), [("tenant", usage.tenant.name), ("reason", reason)])
            }
        }
    }
}

extension MetricsText {
    /// Adds a gauge's sample for each tenant that has a value.
    fileprivate mutating func gauges(
        _ name: String, _ help: String, _ tenants: [TenantReport.Usage], _ value: (TenantReport.Usage) -> Int?
    ) {
        for usage in tenants {
            if let number = value(usage) { gauge(name, help, Double(number), [("tenant", usage.tenant.name)]) }
        }
    }

    /// Adds a counter's sample for each tenant.
    fileprivate mutating func counters(
        _ name: String, _ help: String, _ tenants: [TenantReport.Usage], _ value: (TenantReport.Usage) -> Int
    ) {
        for usage in tenants { counter(name, help, UInt64(value(usage)), [("tenant", usage.tenant.name)]) }
    }
}
