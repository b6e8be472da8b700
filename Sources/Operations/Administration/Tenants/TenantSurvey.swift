internal import Base
internal import Logging
package import MartletClient
internal import MartletEtcdProto
internal import MartletTenancy
package import MartletUsage
internal import SwiftProtobuf

/// What the members of a cluster report about the tenants that the user may see. It asks over gRPC, which every member
/// serves, so a member without a report is one that knows no tenants.
package struct TenantSurvey: Sendable {
    /// A member that has given no report.
    package struct Gap: Sendable {
        package var member: String
        /// The error of the call, or nil if the member runs a program that enforces no limits.
        package var failure: String?
    }

    private enum Answer: Sendable {
        /// The revision is 0 if the user may not see the member's status.
        case report(TenantReport, revision: Int64)
        case knowsNoTenants
        case failure(String)
    }

    /// The cluster's report, or nil if no member has given one. The figures that each member counts for itself are
    /// summed, and `hasRetention` holds only if it does at all of them.
    package private(set) var report: TenantReport?
    package private(set) var gaps: [Gap] = []

    /// Asks all members at once, at their advertised URLs.
    /// - Parameter settings: the settings of `client`, with which the members are reached too.
    package init(at client: EtcdClient, _ settings: EtcdClient.Configuration) async throws {
        let members: [Member] = try await client.members()
        let calls: [Task<Answer, Never>] = members.map { member in Task { await Self.ask(member, settings) } }
        var reports: [(report: TenantReport, revision: Int64)] = []
        for (member, call) in zip(members, calls) {
            let name: String = member.name.isEmpty ? String(member.id, radix: 16) : member.name
            switch await call.value {
            case .report(let report, let revision): reports.append((report, revision))
            case .knowsNoTenants: gaps.append(Gap(member: name))
            case .failure(let text): gaps.append(Gap(member: name, failure: text))
            }
        }
        // The advertised URLs may be out of reach, as behind a forwarded port. Only one member is asked then.
        if reports.isEmpty, case .report(let report, let revision) = try await Self.ask(client, expecting: nil) {
            reports = [(report, revision)]
        }
        report = Self.sum(reports.sorted { $0.revision > $1.revision }.map(\.report))
    }

    /// Returns the tenants that the user may see, according to the member that `client` reaches.
    static func visibleTenants(at client: EtcdClient) async throws -> [Tenant] {
        switch try await ask(client, expecting: nil) {
        case .report(let report, _): return report.tenants.map(\.tenant)
        case .knowsNoTenants: return []
        case .failure(let text): throw AdministrationError("the member gave no report on tenants: \(text)")
        }
    }

    private static func ask(_ member: Member, _ settings: EtcdClient.Configuration) async -> Answer {
        guard !member.clientURLs.isEmpty else { return .failure("it has not started") }
        var settings: EtcdClient.Configuration = settings
        settings.endpoints = member.clientURLs
        // The survey reports failures itself, so the client logs nothing.
        let logger: Logger = Logger(label: "martletctl") { _ in SwiftLogNoOpLogHandler() }
        do {
            return try await EtcdClient.withClient(settings, logger: logger) { try await ask($0, expecting: member.id) }
        } catch {
            return .failure("\(error)")
        }
    }

    private static func ask(_ client: EtcdClient, expecting id: UInt64?) async throws -> Answer {
        var status: MemberStatus?
        // Older releases of etcd show the status only to root.
        do { status = try await client.status() } catch let error as ClientError where !error.isTransient {}
        if let id, let status, status.id != id { return .failure("another member answers at its URL") }
        do {
            let response: Google_Protobuf_StringValue = try await client.call(
                KeyUsage.method, Google_Protobuf_StringValue(TenantReport.path), as: .local)
            guard let report = TenantReport(try JSON.parse(response.value.utf8)) else {
                return .failure("its report is malformed")
            }
            return .report(report, revision: status?.revision ?? 0)
        } catch let error as ClientError where error.isAboutUnknownReport {
            return .knowsNoTenants
        }
    }

    /// Adds up reports. The first one gives the tenants, and the figures that are the same at all members.
    package static func sum(_ reports: [TenantReport]) -> TenantReport? {
        guard var sum = reports.first else { return nil }
        sum.hasRetention = reports.allSatisfy(\.hasRetention)
        var positions: [String: Int] = [:]
        for (position, usage) in sum.tenants.enumerated() { positions[usage.tenant.name] = position }
        for usage in reports.dropFirst().flatMap(\.tenants) {
            guard let position = positions[usage.tenant.name] else { continue }
            sum.tenants[position].addOwnFigures(of: usage)
        }
        return sum
    }
}

extension TenantReport.Usage {
    fileprivate mutating func addOwnFigures(of other: TenantReport.Usage) {
        puts += other.puts
        putBytes += other.putBytes
        reads += other.reads
        readsPerSecond += other.readsPerSecond
        watches += other.watches
        eventBytes += other.eventBytes
        waitingWrites += other.waitingWrites
        refusedForSpace += other.refusedForSpace
        refusedForRate += other.refusedForRate
    }
}

extension ClientError {
    /// Whether the member lacks the method for reports, as etcd does, or this report, as Martlet up to 0.5.0 does.
    var isAboutUnknownReport: Bool {
        answer == .anyUnknownService || answer == .anyUnknownMethod || message == "martlet: no such endpoint"
    }
}
