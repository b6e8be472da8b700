import Base
import ClusterSimulation
import Foundation
import MartletAuth
import MartletEtcdProto
import MartletMVCC
import MartletMemberCore
import MartletUsage
import Platform
import Simulation
import SwiftProtobuf
import Testing

@Suite("Fairness among tenants") struct TenantFairnessTests {
    private func revision(of call: UInt64, at member: SimulatedMember) throws -> Int64 {
        try Etcdserverpb_PutResponse(serializedBytes: try #require(member.responses[call]).get()).header.revision
    }

    /// The first prefix is the tenant with many connections, or else a control without tenants.
    @Test(arguments: [("/ci/", "/shop/", true), ("/a/", "/b/", false)])
    func manyConnectionsWriteNoMoreThanOne(many: String, one: String, isFair: Bool) throws {
        let site = try TenantSite(members: 3) { $0.writeBudgetBytes = 32 << 10 }
        let member = site.cluster[0]
        let flood = try TenantSite.put(many + "k", bytes: 5000)
        let steady = try TenantSite.put(one + "k", bytes: 5000)
        member.post((1000..<1200).map { ClientRequest(callID: $0, client: UInt32($0), body: flood) })
        member.post((100..<130).map { ClientRequest(callID: $0, client: 1, body: steady) })
        #expect(try site.cluster.run { _ in member.answered == 230 })
        let last = try revision(of: 129, at: member)
        let before = try (1000..<1200).count { try revision(of: $0, at: member) < last }
        #expect((before < 50) == isFair, "\(before) writes of the flood came first")
    }

    @Test func aFloodKeepsFewWritesInTheLogOnlyWhileItHasNeighbours() throws {
        let site = try TenantSite()
        let member = site.cluster[0]
        func proposed(from first: UInt64) throws -> Int {
            let body = try TenantSite.put("/ci/k", bytes: 256)
            let answered = member.answered
            member.post((first..<first + 1000).map { ClientRequest(callID: $0, client: UInt32($0), body: body) })
            member.iterate()
            let waiting = member.core.statistics().tenants.tenants[0].waitingWrites
            #expect(try site.cluster.run { _ in member.answered == answered + 1000 })
            return 1000 - waiting
        }
        try site.cluster.pass(.seconds(11))
        #expect(try proposed(from: 1000) == 1000)
        #expect(try site.error(of: KV.get("/shop/k")) == nil)
        // This write takes no time, which makes the window as small as it gets.
        member.post([ClientRequest(callID: 2, body: try KV.put("/shop/k", "v"))])
        for _ in 0..<5 {
            member.iterate()
            member.writeLog()
        }
        try #require(member.takeResponse(2) != nil)
        #expect(try proposed(from: 2000) < 50)
    }

    @Test func aFloodWaitsUntilItsResponsesAreSent() throws {
        let site = try TenantSite()
        let member = site.cluster[0]
        #expect(try site.put("/shop/k", bytes: 1) == nil)
        member.keptReceipts = []
        let body = try TenantSite.put("/ci/k", bytes: 100_000)
        member.post((100..<150).map { ClientRequest(callID: $0, client: UInt32($0), body: body) })
        try site.cluster.pass(.seconds(2))
        #expect((1..<25).contains(member.answered))
        #expect(try site.put("/shop/k", bytes: 1) == nil)
        member.keptReceipts = nil
        #expect(try site.cluster.run { _ in member.answered == 50 })
    }

    @Test func aRevocationDoesNotOvertakeTheWritesOfItsConnection() throws {
        let site = try TenantSite(writeRate: 1000)
        let member = site.cluster[0]
        let grant = Etcdserverpb_LeaseGrantRequest.with { ($0.id, $0.ttl) = (7, 600) }
        #expect(try site.error(of: .leaseGrant(grant.serializedBytes())) == nil)
        #expect(try site.put("/ci/first", bytes: 5000) == nil)
        member.post([
            ClientRequest(callID: 2, client: 5, body: try KV.put("/ci/guarded", "v")),
            ClientRequest(callID: 3, client: 5, body: .leaseRevoke(LeaseID(7))),
        ])
        #expect(try site.cluster.run { _ in member.responses[3] != nil })
        #expect(member.responses[2] != nil)
    }

    private func list(_ prefix: String) throws -> ClientRequest.Body {
        let request = Etcdserverpb_RangeRequest.with {
            ($0.key, $0.rangeEnd, $0.serializable) = (Data(prefix.utf8), Data((prefix + "~").utf8), true)
        }
        return .range(try request.serializedBytes())
    }

    private func listSite(_ prefixes: [String], plannedRows: Int?) throws -> TenantSite {
        let site = try TenantSite {
            ($0.readSlice, $0.plannedRangeRows) = (plannedRows == nil ? 50 : 1000, plannedRows)
        }
        for prefix in prefixes {
            for key in 0..<20 { #expect(try site.put(prefix + "\(key)", bytes: 10_000) == nil) }
        }
        try site.cluster.pass(.seconds(2))
        return site
    }

    @Test(arguments: [("/ci/", "/shop/", true), ("/a/", "/b/", false)])
    func manyConnectionsReadNoMoreThanOne(many: String, one: String, isFair: Bool) throws {
        let site = try listSite([many, one], plannedRows: nil)
        let member = site.cluster[0]
        member.post(try (1000..<1200).map { ClientRequest(callID: $0, client: UInt32($0), body: try list(many)) })
        member.post(try (100..<110).map { ClientRequest(callID: $0, client: 1, body: try list(one)) })
        #expect(try site.cluster.run { _ in (100..<110).allSatisfy { member.responses[$0] != nil } })
        #expect((member.answered < 40) == isFair, "\(member.answered) reads have ended")
        #expect(try site.cluster.run { _ in member.answered == 210 })
        for response in member.responses.values { #expect(try KV.pairs(response.get()).count == 20) }
    }

    @Test func aTenantWithNeighboursHasOneReadOnOtherThreadsAndItsSmallReadsPass() throws {
        let site = try listSite(["/ci/", "/shop/"], plannedRows: 5)
        let member = site.cluster[0]
        member.holdsPlans = true
        member.post(try (1000..<1020).map { ClientRequest(callID: $0, client: UInt32($0), body: try list("/ci/")) })
        member.post([ClientRequest(callID: 100, client: 1, body: try list("/shop/"))])
        try site.cluster.pass(.milliseconds(50))
        #expect(member.plans.map(\.callID) == [1000, 100])
        #expect(try site.error(of: KV.get("/ci/1")) == nil)
        member.holdsPlans = false
        #expect(try site.cluster.run { _ in member.answered == 21 })
    }
}
