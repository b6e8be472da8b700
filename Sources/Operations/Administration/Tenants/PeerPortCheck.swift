internal import Base
internal import Logging
package import MartletClient
internal import MartletTenancy
internal import MartletUsage
internal import SwiftProtobuf

/// Asks the members to admit only each other's certificates at their peer ports, if that is needed and safe.
///
/// It is needed if a client's certificate may pass at some member's peer port. It is safe if every member reports that
/// its own certificate is valid for its peer URL, and that the other members' streams reach it with such certificates.
package enum PeerPortCheck {
    package enum Outcome: Sendable, Equatable {
        /// No member has reported that a client's certificate may pass, for example because the restriction holds.
        case notNeeded
        case restricted
        /// Nothing was changed. The payload has one reason for each member that is in the way.
        case prevented([String])
    }

    /// Checks all members, and writes the ``PeerRestriction`` if they pass.
    /// - Parameter settings: the settings of `client`, with which the members are reached too.
    package static func run(at client: EtcdClient, _ settings: EtcdClient.Configuration) async throws -> Outcome {
        let members: [Member] = try await client.members()
        guard members.contains(where: { $0.peerURLs.contains { $0.hasPrefix("https:") } }) else { return .notNeeded }
        // The given endpoints are asked too, because the URLs that members advertise may not be reachable from here.
        let targets: [[String]] = members.map(\.clientURLs) + settings.endpoints.map { [$0] }
        let answers: [Result<PeerPortReport, AdministrationError>] = await Examination.each(targets) {
            await ask($0, settings)
        }
        let reports: [PeerPortReport] = answers.compactMap { try? $0.get() }
        let matched: [PeerPortReport?] = members.map { member in reports.first { $0.memberID.rawValue == member.id } }
        let known: [PeerPortReport] = matched.compactMap(\.self)
        if !known.isEmpty, !known.contains(where: \.admitsClients) { return .notNeeded }
        let obstacles: [String] = members.indices.compactMap { obstacle(members[$0], matched[$0], answers[$0]) }
        guard obstacles.isEmpty, let clusterID = known.first?.clusterID else { return .prevented(obstacles) }
        guard known.allSatisfy(\.callersPass) else {
            let obstacle: String =
                "members reach each other with a certificate that is valid for no peer URL, such as that of a proxy "
                + "between them, or a former one on a connection that lasts until its member is restarted"
            return .prevented([obstacle])
        }
        let value: [UInt8] = PeerRestriction(clusterID: clusterID).encoded
        try await client.put(ByteString(bytes: PeerRestriction.key), ByteString(bytes: value))
        return .restricted
    }

    /// Returns why a member prevents the restriction, or nil if it does not.
    /// - Parameter answer: the answer at the member's advertised URLs.
    private static func obstacle(
        _ member: Member, _ report: PeerPortReport?, _ answer: Result<PeerPortReport, AdministrationError>
    ) -> String? {
        let name: String = member.name.isEmpty ? String(member.id, radix: 16) : member.name
        if let report {
            if report.certificatePasses { return nil }
            let urls: String = member.peerURLs.joined(separator: ", ")
            return "the certificate with which the member \(name) dials its peers is not valid for \(urls)"
        }
        guard case .failure(let error) = answer else { return "another member answers at the URL of \(name)" }
        return "the member \(name) \(error)"
    }

    /// Asks for a report at these URLs. The text of a failure completes a sentence whose subject is the member.
    private static func ask(
        _ urls: [String], _ settings: EtcdClient.Configuration
    ) async -> Result<PeerPortReport, AdministrationError> {
        guard !urls.isEmpty else { return .failure(AdministrationError("has not started")) }
        var settings: EtcdClient.Configuration = settings
        settings.endpoints = urls
        // The check reports failures itself, so the client logs nothing.
        let logger: Logger = Logger(label: "martletctl") { _ in SwiftLogNoOpLogHandler() }
        do {
            let response: Google_Protobuf_StringValue = try await EtcdClient.withClient(settings, logger: logger) {
                try await $0.call(KeyUsage.method, Google_Protobuf_StringValue(PeerPortReport.path), as: .local)
            }
            guard let report = PeerPortReport(try JSON.parse(response.value.utf8)) else {
                return .failure(AdministrationError("gave a malformed report"))
            }
            return .success(report)
        } catch let error as ClientError where error.isAboutUnknownReport {
            return .failure(AdministrationError("runs etcd or an older Martlet"))
        } catch {
            return .failure(AdministrationError("gave no report: \(error)"))
        }
    }
}
