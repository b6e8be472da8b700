import MartletEtcdProto
import SwiftProtobuf
import TestSupport
import Testing

/// A cluster that has lived through etcd 3.4 and 3.5 before it runs Martlet.
@Suite(.serialized, .needsOwnProcess) struct UpgradedClusterTests {
    /// etcd 3.4 salts the password on each member.
    @Test func aUserOfEtcd34MakesNoMembersDiffer() async throws {
        let purpose = "an upgraded cluster"
        guard let first = Programs.etcd34(for: purpose), let second = Programs.etcd35(for: purpose),
            let martlet = Programs.martlet(for: purpose)
        else { return }
        try await ClusterUnderTest.with([first, first, first]) { cluster in
            let _: Etcdserverpb_AuthUserAddResponse = try await cluster.ask(
                0, "Auth/UserAdd", Etcdserverpb_AuthUserAddRequest.with { ($0.name, $0.password) = ("app", "secret") })
            for program in [second, martlet] {
                for i in 0..<3 {
                    await cluster.stop(i)
                    try await cluster.restart(i, as: program)
                }
            }
            try await cluster.fill(1_000, bytes: 1, at: 0)
            let _: Etcdserverpb_AuthUserGrantRoleResponse = try await cluster.ask(
                0, "Auth/UserGrantRole",
                Etcdserverpb_AuthUserGrantRoleRequest.with { ($0.user, $0.role) = ("app", "root") })
            try await cluster.fill(1_100, bytes: 1, at: 0)
            for member in cluster.members {
                let server = try #require(member.server)
                try await cluster.wait("the agreement of \(member) with both others") {
                    let page = try await MetricsScrape(of: server).text
                    return page.matches(of: /martlet_effects_agreed_index\{.*\} 2000\n/).count == 2
                }
            }
        }
    }
}
