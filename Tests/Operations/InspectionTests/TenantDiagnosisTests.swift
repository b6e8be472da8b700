import MartletAdministration
import MartletEtcdProto
import SwiftProtobuf
import Testing

@Suite struct TenantDiagnosisTests {
    /// The metrics of a member whose one tenant is in order.
    private static let sound: [String: Double] = [
        "martlet_tenants": 1, "martlet_tenants_ignored": 0, "martlet_tenants_have_retention": 1,
        "martlet_quota_reserve_bytes": 9, #"martlet_tenant_bytes{tenant="ci"}"#: 799,
        #"martlet_tenant_max_bytes{tenant="ci"}"#: 1000,
    ]
    private static let withoutTenants: [String: Double] = ["martlet_tenants": 0, "martlet_quota_reserve_bytes": 0]
    private static let olderRelease: [String: Double] = ["martlet_quota_reserve_bytes": 0]

    private func sound(but changes: [String: Double]) -> [String: Double] { Self.sound.merging(changes) { $1 } }

    /// The findings for members m0, m1, … with these metrics.
    private func findings(_ pages: [[String: Double]], definitions: Bool = true, used: Int64 = 0) -> [Finding] {
        var examination = Examination()
        examination.holdsTenantDefinitions = definitions
        examination.subjects = pages.enumerated().map { number, page in
            var subject = Examination.Subject(name: "m\(number)")
            subject.status = .with {
                $0.leader = 1
                $0.version = "3.7.1"
                $0.dbSizeInUse = used
            }
            subject.metrics = MetricSamples(page.map { "\($0) \($1)\n" }.joined())
            return subject
        }
        return examination.findings(at: 0)
    }

    private func checks(_ pages: [String: Double]..., definitions: Bool = true) -> [String] {
        findings(pages, definitions: definitions).map { "\($0.severity) \($0.check) \($0.subject)" }
    }

    @Test func aTenantNearItsLimitIsNamed() {
        let size = #"martlet_tenant_bytes{tenant="ci"}"#
        #expect(checks(Self.sound).isEmpty)
        #expect(checks(sound(but: [size: 800])) == ["warning tenant-limit "])
        #expect(checks(sound(but: [size: 1000])) == ["error tenant-limit "])
        #expect(findings([sound(but: [size: 850])]).map(\.text) == ["the tenant ci uses 85 % of its 1.0 kB"])
        #expect(checks(sound(but: [#"martlet_tenant_bytes{tenant="unlimited"}"#: 1e9])).isEmpty)
        let lagging = sound(but: [size: 1000, "etcd_debugging_mvcc_current_revision": 5])
        #expect(checks(lagging, sound(but: ["etcd_debugging_mvcc_current_revision": 6]), lagging).isEmpty)
    }

    @Test func limitsAboveTheSmallestQuotaAreNoted() {
        func page(quota: Double) -> [String: Double] {
            sound(but: ["etcd_server_quota_backend_bytes": quota, #"martlet_tenant_max_bytes{tenant="shop"}"#: 2000])
        }
        #expect(checks(page(quota: 3000)).isEmpty && checks(page(quota: 0)).isEmpty)
        #expect(checks(page(quota: 3000), page(quota: 2999), page(quota: 0)) == ["note tenant-quota "])
        #expect(findings([page(quota: 2500)]).first?.text.contains("3.0 kB, which exceeds the quota of 2.5 kB") == true)
    }

    @Test func theTenantWhoseHistoryFillsTheStoreIsNamed() throws {
        let page: [String: Double] = sound(but: [
            "martlet_server_quarantined": 0, "etcd_server_quota_backend_bytes": 10_000,
            #"martlet_tenant_slowed{tenant="ci"}"#: 1, #"martlet_tenant_slowed{tenant="shop"}"#: 0,
        ])
        let finding: Finding = try #require(findings([page], used: 8500).first)
        #expect(finding.text == "uses 85 % of its quota; over an eighth of it is history of the tenant ci")
        #expect(finding.remedy.contains("--write-rate") && !finding.remedy.contains("delete"))
    }

    @Test func anIgnoredDefinitionIsReportedOnce() {
        let page = Self.withoutTenants.merging(["martlet_tenants_ignored": 2]) { $1 }
        #expect(checks(page, page, page) == ["warning tenant-definition "])
    }

    @Test func aMemberThatEnforcesNothingIsNamed() {
        #expect(
            checks(Self.sound, Self.olderRelease, [:]) == [
                "warning tenant-enforcement m1", "warning tenant-enforcement m2",
            ])
        #expect(checks(Self.withoutTenants, Self.olderRelease, [:]).isEmpty)
        #expect(checks([:]) == ["warning tenant-enforcement m0"])
        #expect(checks([:], definitions: false).isEmpty)
    }

    @Test func tenantsWantARetentionAndAReserve() {
        let noRetention = sound(but: ["martlet_tenants_have_retention": 0])
        let noReserve = sound(but: ["martlet_quota_reserve_bytes": 0])
        #expect(checks(Self.sound, noRetention, noReserve) == ["note tenant-retention m1", "note quota-policy m2"])
        #expect(checks(noReserve.merging(["etcd_server_quota_backend_bytes": 0]) { $1 }).isEmpty)
    }
}
