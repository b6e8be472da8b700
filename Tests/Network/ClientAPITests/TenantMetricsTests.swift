import MartletClientAPI
import MartletMemberCore
import MartletTenancy
import MartletUsage
import Platform
import Testing

@Suite struct TenantMetricsTests {
    /// The samples about tenants on the page of a member with this report.
    private func samples(_ tenants: [TenantReport.Usage], calls: CallCounters = CallCounters()) -> [Substring] {
        var member = MemberStatistics()
        member.tenants.tenants = tenants
        var page = MetricsPage(
            member: member, calls: calls, health: HealthCounters(), process: ProcessStatistics(), serverVersion: "3.7.1"
        )
        page.showsKeys = true
        #expect(!page.text.contains("secret"))
        return page.text.split(separator: "\n").filter { $0.hasPrefix("martlet_tenant") }
    }

    private func usage(_ name: String, bytes: Int, limit: Int? = nil) throws -> TenantReport.Usage {
        var usage = TenantReport.Usage(try Tenant(name: name, prefix: "/secret/\(name)/", maxBytes: limit))
        usage.bytes = bytes
        return usage
    }

    @Test func aClusterWithoutTenantsHasNoSeriesByTenant() {
        #expect(samples([]) == ["martlet_tenants 0", "martlet_tenants_ignored 0"])
    }

    @Test func eachFigureHasItsSeries() throws {
        var usage = TenantReport.Usage(try Tenant(name: "ci", prefix: "/secret/", maxBytes: 1, writeRate: 2))
        let fields: [WritableKeyPath<TenantReport.Usage, Int>] = [
            \.bytes, \.keys, \.leases, \.putBytes, \.reads, \.waitingWrites, \.refusedForSpace, \.refusedForRate,
        ]
        for (number, field) in fields.enumerated() { usage[keyPath: field] = 10 + number }
        usage.isSlowed = true
        var calls = CallCounters()
        calls.tenantWatches["ci"] = TenantWatchLoad(watches: 3, eventBytes: 4)
        calls.tenantWatches["removed"] = TenantWatchLoad(watches: 5, eventBytes: 6)
        let expected: String = """
            martlet_tenant_bytes{tenant="ci"} 10
            martlet_tenant_event_bytes_total{tenant="ci"} 4
            martlet_tenant_keys{tenant="ci"} 11
            martlet_tenant_leases{tenant="ci"} 12
            martlet_tenant_max_bytes{tenant="ci"} 1
            martlet_tenant_put_bytes_total{tenant="ci"} 13
            martlet_tenant_reads_total{tenant="ci"} 14
            martlet_tenant_refused_total{tenant="ci",reason="space"} 16
            martlet_tenant_refused_total{tenant="ci",reason="rate"} 17
            martlet_tenant_slowed{tenant="ci"} 1
            martlet_tenant_waiting_writes{tenant="ci"} 15
            martlet_tenant_watches{tenant="ci"} 3
            martlet_tenant_write_rate_bytes{tenant="ci"} 2
            martlet_tenants 1
            martlet_tenants_have_retention 0
            martlet_tenants_ignored 0
            """
        #expect(samples([usage], calls: calls).joined(separator: "\n") == expected)
    }

    @Test func beyondTheBoundTheFullestAndTheLargestStay() throws {
        let large: [TenantReport.Usage] = try (1000..<2000).map { try usage("t\($0)", bytes: $0) }
        let lines = samples(try large + [usage("full", bytes: 8, limit: 10), usage("roomy", bytes: 7, limit: 10)])
        let names: [String] = lines.filter { $0.hasPrefix("martlet_tenant_bytes{") }
            .map { String($0.split(separator: "\"")[1]) }
        #expect(names == large.suffix(MetricsPage.tenantLimit - 1).map(\.tenant.name) + ["full"])
        #expect(lines.contains("martlet_tenants 1002") && lines.count <= 13 * MetricsPage.tenantLimit + 3)
        #expect(lines.count { $0.hasPrefix("martlet_tenant_max_bytes") } == 1)
    }
}
