import Foundation
import MartletClient
import MartletEtcdProto
import SwiftProtobuf
import TestSupport
import Testing

/// The manual's search of the audit log finds the calls that change a key without being a put, a delete or a
/// transaction.
@Suite(.needsOwnProcess) struct AuditSearchTests {
    /// Makes revision 5, which the manual searches for, with a call of `method`.
    private func makeRevision(by method: String, _ client: EtcdClient) async throws {
        for _ in 0..<2 { try await client.put("other", "") }
        let lease = try await client.grantLease(timeToLive: .seconds(600)).id
        let campaign: V3electionpb_CampaignRequest = .with {
            $0.name = Data("election".utf8)
            $0.lease = lease.rawValue
        }
        let won: V3electionpb_CampaignResponse = try await client.call(
            "v3electionpb.Election/Campaign", campaign, as: .change)
        switch method {
        case "Unlock":
            let _: V3lockpb_UnlockResponse = try await client.call(
                "v3lockpb.Lock/Unlock", V3lockpb_UnlockRequest.with { $0.key = won.leader.key }, as: .change)
        case "Resign":
            let request: V3electionpb_ResignRequest = .with { $0.leader = won.leader }
            let _: V3electionpb_ResignResponse = try await client.call(
                "v3electionpb.Election/Resign", request, as: .change)
        case "Proclaim":
            var request: V3electionpb_ProclaimRequest = .with { $0.leader = won.leader }
            request.value = Data("secret".utf8)
            let _: V3electionpb_ProclaimResponse = try await client.call(
                "v3electionpb.Election/Proclaim", request, as: .change)
        default: try await client.revoke(lease)
        }
    }

    @Test(arguments: ["LeaseRevoke", "Unlock", "Resign", "Proclaim"]) func findsTheCall(method: String) async throws {
        let commands = try PrintedCommand.all(on: "operating/emergencies.md")
        let search = try #require(commands.first { $0.section == "Who did it" })
        try await withDirectory { directory in
            try await RunningMember.with(arguments: ["--audit-log-path", directory + "/audit"]) { member in
                try await makeRevision(by: method, member.client)
                try await eventually {
                    String(decoding: try contents(directory + "/audit"), as: UTF8.self).contains(method)
                }
                let line = search.line.substituting(["/var/log/martlet/audit.log": directory + "/audit"])
                let found = try await Subprocess.run("/bin/bash", ["-c", line]).text
                #expect(found.split(separator: "\n").count == 1 && found.contains(#""method":"\#(method)""#))
                #expect(found.contains(method == "LeaseRevoke" ? #""op":"delete","lease":"# : #""key":"election/"#))
                #expect(!found.contains("secret"))
            }
        }
    }
}
