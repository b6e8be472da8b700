internal import MartletAdministration
internal import MartletClient
internal import MartletCommandSupport
internal import MartletTenancy
internal import MartletUsage

extension Session {
    func surveyTenants() async throws -> TenantSurvey { try await TenantSurvey(at: try client, try settings) }

    /// Returns sentences about the members whose programs or settings keep tenants from working as expected.
    func tenantWarnings() async -> [String] {
        do {
            let survey: TenantSurvey = try await surveyTenants()
            guard survey.report?.hasRetention == false else { return survey.gaps.map(\.sentence) }
            return survey.gaps.map(\.sentence) + [
                "No retention is set, and tenants cannot compact, so history will fill the store. Start all members "
                    + "with --auto-compaction-retention."
            ]
        } catch {
            return ["Could not check that the members enforce limits and have a retention: \(error)"]
        }
    }

    /// Throws if `prefix` covers a tenant's keys and others too.
    func requireAtMostOneTenant(under prefix: [UInt8]) async throws {
        let tenants: [Tenant]
        do { tenants = try await TenantDefinitions(at: try client).table.tenants } catch let error as ClientError
            where error.code == .permissionDenied
        {
            // A user who may read the prefix finds all tenants under it in the members' reports.
            tenants = try await surveyTenants().report?.tenants.map(\.tenant) ?? []
        }
        let covered: [Tenant] = tenants.filter { $0.prefix.count > prefix.count && $0.prefix.starts(with: prefix) }
        guard let first = covered.first else { return }
        throw CommandFailure(
            .failed,
            "the prefix covers \(counted(covered.count, "tenant")) and may cover other keys; --exact takes one tenant "
                + "at a time, such as \(SafeText.word(first.prefix)) of \(first.name)")
    }
}

extension TenantSurvey.Gap {
    /// What the gap means for the operator. The sentence contains users' text.
    var sentence: String {
        failure.map { "The member \(member) gave no report on tenants: \($0)" }
            ?? "The member \(member) runs etcd or an older Martlet, and enforces no limits on its clients."
    }
}
