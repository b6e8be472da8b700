import Base
import ClusterSimulation
import MartletApply
import MartletBackend
import MartletEtcdProto
import MartletIntegrity
import MartletMemberCore
import SwiftProtobuf
import Testing

/// What older programs have left different between members is no reason for a quarantine.
@Suite struct LegalDifferenceTests {
    /// etcd 3.4 salts a password on each member, and early releases of it count the users' revision twice.
    @Test(arguments: ["authUsers", "auth"]) func usersThatDiffer(bucket: String) throws {
        let cluster = try SimulatedCluster.ready { $0.snapshotCount = 100_000 }
        let odd = (try #require(cluster.leader) + 1) % 3
        let add = Etcdserverpb_AuthUserAddRequest.with { ($0.name, $0.hashedPassword) = ("app", "c2FsdA==") }
        _ = try ask(.auth(.change(.authUserAdd, try add.serializedBytes())), at: odd, cluster).get()
        try cluster.stop(odd)
        try cluster.alterRow(of: bucket, at: odd) { row in
            if bucket == "auth" { return row.count == 8 ? row.dropLast() + [row[7] + 1] : nil }
            return Array(String(decoding: row, as: UTF8.self).replacing("salt", with: "SALT").utf8)
        }
        try cluster.restart(odd)
        let grant = Etcdserverpb_AuthUserGrantRoleRequest.with { ($0.user, $0.role) = ("app", "root") }
        _ = try ask(.auth(.change(.authUserGrantRole, try grant.serializedBytes())), at: odd, cluster).get()
        _ = try finishInterval(at: odd, cluster)
        try cluster.pass(.seconds(9))
        #expect(cluster[odd].core.quarantine == nil && cluster[odd].core.divergences.isEmpty)
        #expect(cluster[odd].core.statistics().applyChecksumsAgreed.count == 2)
    }

    @Test(arguments: [false, true]) func aQuarantineByTheFirstChecksumsEndsIfTheRowsAreEqual(differs: Bool) throws {
        let cluster = try SimulatedCluster.ready()
        let odd = (try #require(cluster.leader) + 1) % 3
        try put("k", "v", at: odd, cluster)
        let mark = "effects:its entries up to 2000 had other effects than on 2 of 3 members"
        cluster[odd].core.applier.backend.put(MartletKey.quarantine, Array(mark.utf8), in: .martlet)
        try cluster.stop(odd)
        if differs { try cluster.alter(odd) }
        try cluster.restart(odd)
        #expect(cluster[odd].core.quarantine != nil)
        #expect(try cluster.run { $0[odd].core.quarantine == nil } == !differs)
    }
}
