import Base
import ClusterSimulation
import Foundation
import MartletApply
import MartletAuth
import MartletEtcdProto
import MartletMVCC
import MartletMemberCore
import MartletMembership
import MartletTenancy
import MartletUsage
import Platform
import Simulation
import SwiftProtobuf
import Testing

@Suite("The limits of tenants") struct TenantLimitTests {
    /// Adds keys of 10 kB to ci until it is refused, and returns their number.
    @discardableResult private func fill(_ site: TenantSite, at i: Int = 0) throws -> Int {
        try #require(try (0..<500).first { try site.put("/ci/\($0)", bytes: 10_000, at: i) == .noSpace })
    }

    private func operation(put key: String, bytes: Int) -> Etcdserverpb_RequestOp {
        .with { ($0.requestPut.key, $0.requestPut.value) = (Data(key.utf8), Data(count: bytes)) }
    }

    private func txn(_ success: [Etcdserverpb_RequestOp], else failure: [Etcdserverpb_RequestOp] = []) throws
        -> ClientRequest.Body
    {
        .txn(
            try Etcdserverpb_TxnRequest.with { ($0.success, $0.failure) = (success, failure) }.serializedBytes(), .write
        )
    }

    // MARK: Space

    @Test func aTenantAtItsLimitIsRefusedAloneAtEveryMemberAndAfterRestarts() throws {
        let site = try TenantSite(members: 3, maxBytes: 105_000)
        #expect(try fill(site) == 10)
        for i in 0..<3 {
            try site.restart(i)
            #expect(try site.put("/ci/more", bytes: 10_000, at: i) == .noSpace)
            #expect(try site.put("/shop/\(i)", bytes: 200_000, at: i) == nil)
            #expect(try site.put("/ci0", bytes: 200_000, at: i) == nil)
            let usage = try site.usage(of: "ci", at: i)
            #expect(usage.keys == 10 && usage.bytes == 100_050 && usage.refusedForSpace == 1)
            #expect(!site.cluster[i].core.applier.alarms.contains(.noSpace))
        }
        #expect(try site.error(of: KV.delete(from: "/ci/0", to: "/ci/1")) == nil)
        #expect(try site.put("/ci/more", bytes: 10_000) == nil)
    }

    @Test func aMemberThatLearnsATenantFromASnapshotEnforcesItsLimit() throws {
        let site = try TenantSite(members: 3) { ($0.snapshotCount, $0.snapshotCatchUpEntries) = (5, 1) }
        let leader = try #require(site.cluster.leader)
        let follower = (leader + 1) % 3
        site.cluster.cutOff = [follower]
        let tenant = try Tenant(name: "ci", prefix: "/ci/", maxBytes: 305_000)
        let definition = try KV.put("__martlet/tenants/ci", String(decoding: tenant.encoded, as: UTF8.self))
        #expect(try site.error(of: definition, at: leader) == nil)
        #expect(try fill(site, at: leader) == 30)
        try site.cluster.pass(.seconds(2))
        site.cluster.cutOff = []
        #expect(try site.cluster.run { $0[follower].core.revision == $0[leader].core.revision })
        #expect(site.cluster.snapshotsSent > 0)
        #expect(try site.put("/ci/more", bytes: 10_000, at: follower) == .noSpace)
        #expect(try site.usage(of: "ci", at: follower).bytes == site.usage(of: "ci", at: leader).bytes)
    }

    @Test func aTransactionCountsWithItsLargerBranch() throws {
        let site = try TenantSite(maxBytes: 10_000)
        let nested: Etcdserverpb_RequestOp = .with { $0.requestTxn.failure = [operation(put: "/ci/b", bytes: 6000)] }
        #expect(try site.error(of: txn([operation(put: "/ci/a", bytes: 6000), nested])) == .noSpace)
        #expect(
            try site.error(of: txn([operation(put: "/shop/a", bytes: 1), operation(put: "/ci/a", bytes: 11_000)]))
                == .noSpace)
        #expect(try site.error(of: txn([operation(put: "/ci/a", bytes: 6000)], else: [nested])) == nil)
    }

    @Test func concurrentWritesAtOneMemberDoNotOvershoot() throws {
        let site = try TenantSite(members: 3, maxBytes: 20_000)
        site.cluster[1].post(
            try (100..<200).map { ClientRequest(callID: $0, body: try TenantSite.put("/ci/\($0)", bytes: 993)) })
        #expect(try site.cluster.run { $0[1].answered == 100 })
        #expect(try site.usage(of: "ci", at: 1).bytes == 20_000)
    }

    @Test func smallUpdatesPassUntilTheirAllowanceIsUsedAndARestartGivesNoNewOne() throws {
        let site = try TenantSite(maxBytes: 105_000)
        try fill(site)
        #expect(try site.put("/ci/0", bytes: 16_000) == .noSpace)
        let refused = try #require(try (1..<200).first { try site.put("/ci/0", bytes: 10_000 + 1000 * $0) != nil })
        #expect(refused == 71)
        try site.restart(0)
        #expect(try site.put("/ci/1", bytes: 11_000) == .noSpace)
        #expect(try site.put("/ci/1", bytes: 10_000) == nil)
        #expect(try site.put("/ci/0", bytes: 1) == nil)
    }

    @Test func aFullTenantCanTakeALockHoweverManyLongerLeasedKeysItHasTried() throws {
        let site = try TenantSite(maxBytes: 100_050)
        try fill(site)
        let grant = Etcdserverpb_LeaseGrantRequest.with { ($0.id, $0.ttl) = (7, 600) }
        #expect(try site.error(of: .leaseGrant(grant.serializedBytes())) == nil)
        func put(_ key: String, bytes: Int) throws -> EtcdError? {
            var request = operation(put: key, bytes: bytes).requestPut
            request.lease = 7
            return try site.error(of: .put(request.serializedBytes()))
        }
        #expect(try site.put("/ci/lock", bytes: 100) == .noSpace)
        #expect(try put("/ci/large", bytes: 2000) == .noSpace)
        #expect(try (0..<100).first { try put("/ci/events/\($0)", bytes: 700) == .noSpace } == 29)
        #expect(try put("/ci/lock", bytes: 100) == nil)
        #expect(try site.put("/ci/0", bytes: 10_100) == nil)
    }

    @Test func aTenantFarAboveALoweredLimitCanCleanUp() throws {
        let site = try TenantSite(maxBytes: 500_000)
        try fill(site)
        try site.define(Tenant(name: "ci", prefix: "/ci/", maxBytes: 1000))
        #expect(try site.put("/ci/0", bytes: 10_100) == nil)
        #expect(try site.put("/ci/new", bytes: 1) == .noSpace)
        let refused = try #require(try (1..<200).first { try site.put("/ci/0", bytes: 10_000 + 1000 * $0) != nil })
        try site.define(Tenant(name: "ci", prefix: "/ci/", maxBytes: 1000, writeRate: 1 << 30))
        #expect(
            try site.put("/ci/0", bytes: 10_000 + 1000 * refused) == .noSpace, "only a new limit gives a new allowance")
    }

    // MARK: Definitions

    @Test func onlyRootChangesDefinitions() throws {
        let site = try TenantSite()
        try site.enableAuthentication([("all", "\0", "\0")])
        let all = ClientCredentials.certificate(commonName: "all")
        let nested: Etcdserverpb_RequestOp = .with {
            $0.requestTxn.failure = [operation(put: "__martlet/tenants/new", bytes: 1)]
        }
        let attempts = [
            try KV.put("__martlet/tenants/ci", "{}"), try KV.delete(from: "__martlet/tenants/ci", to: ""),
            try KV.delete(from: "\0", to: "\0"), try KV.delete(from: "_", to: "a"), try txn([nested]),
        ]
        for attempt in attempts { #expect(try site.error(of: attempt, as: all) == .permissionDenied) }
        for neighbour in [("a", "\0"), ("\0", "__martlet/tenants/"), ("__martlet/tenants0", "b")] {
            #expect(try site.error(of: KV.delete(from: neighbour.0, to: neighbour.1), as: all) == nil)
        }
        #expect(try site.error(of: KV.delete(from: "_", to: "a")) == nil)
        #expect(try site.error(of: KV.delete(from: "\0", to: "\0"), as: all) == nil, "no definition is left")
    }

    @Test func aMalformedDefinitionIsLoggedOnceAndIgnored() throws {
        let site = try TenantSite()
        #expect(try site.error(of: KV.put("__martlet/tenants/a", "{\"prefix\":\"/ci/a\",\"max_bytes\":1}")) == nil)
        #expect(try site.error(of: KV.put("__martlet/tenants/b", "{")) == nil)
        #expect(try site.put("/ci/a", bytes: 100) == nil)
        #expect(site.cluster[0].core.statistics().tenants.ignored.count == 2)
        #expect(site.cluster[0].lines.count { $0.message == "a tenant's definition is ignored" } == 2)
    }

    // MARK: Rate

    @Test(arguments: [1, 3]) func theRateIsTheClustersAndDelaysNobodyElse(members: Int) throws {
        let site = try TenantSite(members: members, writeRate: 100_000)
        let began = site.cluster.clock.now()
        for call in UInt64(100)..<400 {
            let body = try TenantSite.put("/ci/k", bytes: 10_000)
            site.cluster[Int(call) % members].post([ClientRequest(callID: call, client: UInt32(call), body: body)])
        }
        try site.cluster.pass(.seconds(8))
        let rate = try site.usage(of: "ci").putBytesPerSecond
        #expect((80_000...125_000).contains(rate))
        let asked = site.cluster.clock.now()
        #expect(try site.put("/shop/k", bytes: 10_000) == nil)
        #expect(site.cluster.clock.now() - asked < .milliseconds(200))
        #expect(try site.cluster.run { cluster in (0..<members).reduce(0) { $0 + cluster[$1].answered } == 300 })
        #expect((26...31).contains((site.cluster.clock.now() - began).inSeconds))
        for i in 0..<members { #expect(site.cluster[i].responses.values.allSatisfy { (try? $0.get()) != nil }) }
    }

    @Test func aWaitingWriteEndsAtItsDeadlineOrCancellationAndGoesOnWhenTheRateIsLifted() throws {
        let site = try TenantSite(writeRate: 100)
        let member = site.cluster[0]
        #expect(try site.put("/ci/large", bytes: 100_000) == nil)
        let deadline = site.cluster.clock.now() + .seconds(20)
        member.post([
            ClientRequest(callID: 2, body: try KV.put("/ci/late", "v"), deadline: deadline),
            ClientRequest(callID: 3, body: try KV.put("/ci/cancelled", "v")),
            ClientRequest(callID: 4, body: try KV.put("/ci/patient", "v")), ClientRequest(callID: 3, body: .cancel),
        ])
        #expect(try site.cluster.run { _ in member.responses[2] != nil })
        #expect(site.cluster.clock.now() >= deadline && member.responses[3] == .failure(.canceled))
        #expect(try site.usage(of: "ci").waitingWrites == 1 && site.usage(of: "ci").refusedForRate == 1)
        try site.define(Tenant(name: "ci", prefix: "/ci/"))
        #expect(try site.cluster.run(upTo: .seconds(1)) { _ in member.responses[4] != nil })
        #expect(try site.usage(of: "ci").keys == 2)
    }

    @Test func aWithdrawalEndsOnlyAWriteThatWaitsForItsRate() throws {
        let site = try TenantSite(writeRate: 100)
        let member = site.cluster[0]
        #expect(try site.put("/ci/large", bytes: 100_000) == nil)
        member.post([
            ClientRequest(callID: 2, body: try KV.put("/ci/k", "v")), ClientRequest(callID: 2, body: .withdraw),
            ClientRequest(callID: 3, body: try KV.put("/shop/k", "v")), ClientRequest(callID: 3, body: .withdraw),
        ])
        #expect(try site.cluster.run { _ in member.answered == 2 })
        #expect(member.responses[2] == .failure(.canceled))
        #expect(try site.usage(of: "ci").keys == 1 && site.usage(of: "shop").keys == 1)
    }

    @Test func aTenantInDebtCanDelete() throws {
        let site = try TenantSite(writeRate: 100)
        #expect(try site.put("/ci/large", bytes: 100_000) == nil)
        site.cluster[0].post([ClientRequest(callID: 2, client: 9, body: try KV.put("/ci/k", "v"))])
        #expect(try site.error(of: KV.delete(from: "/ci/", to: "/ci0")) == nil)
        #expect(try site.usage(of: "ci").keys == 0 && site.usage(of: "ci").waitingWrites == 1)
    }

    @Test func putsThatKeepTheirValueCountWithIt() throws {
        let site = try TenantSite(members: 3, writeRate: 100_000)
        #expect(try site.put("/ci/k", bytes: 100_000) == nil)
        let request = Etcdserverpb_PutRequest.with { ($0.key, $0.ignoreValue) = (Data("/ci/k".utf8), true) }
        site.cluster[0].post(
            try (100..<200).map { ClientRequest(callID: $0, body: .put(try request.serializedBytes())) })
        try site.cluster.pass(.seconds(5))
        #expect((4...7).contains(site.cluster[0].answered))
    }

    @Test(arguments: [false, true]) func aConnectionOfSeveralTenantsIsRefusedBeforeItIsPushedBack(isShared: Bool) throws
    {
        let site = try TenantSite(writeRate: 1) { $0.clientMemoryBytes = 32 << 20 }
        #expect(try site.put("/ci/first", bytes: 1000) == nil)
        if isShared { #expect(try site.put("/shop/k", bytes: 1) == nil) }
        let body = try TenantSite.put("/ci/k", bytes: 100_000)
        site.cluster[0].post((100..<130).map { ClientRequest(callID: $0, body: body) })
        try site.cluster.step()
        #expect(try site.usage(of: "ci").waitingWrites == (isShared ? 10 : 30))
    }

    @Test func aMemberThatHasLaggedDoesNotMakeTheTenantPayTwice() throws {
        let site = try TenantSite(members: 3, writeRate: 10_000) { $0.snapshotCount = 100_000 }
        let leader = try #require(site.cluster.leader)
        let follower = (leader + 1) % 3
        site.cluster.cutOff = [follower]
        for _ in 0..<60 { #expect(try site.put("/ci/k", bytes: 10_000, at: leader) == nil) }
        site.cluster.cutOff = []
        #expect(try site.cluster.run { $0[follower].core.revision == $0[leader].core.revision })
        let asked = site.cluster.clock.now()
        #expect(try site.put("/ci/k", bytes: 1, at: follower) == nil)
        #expect(site.cluster.clock.now() - asked < .seconds(7))
    }

    @Test func waitingWritesUseOnlyTheirTenantsMemoryAndStrangersUseNone() throws {
        let site = try TenantSite(writeRate: 1) { $0.clientMemoryBytes = 3 << 20 }
        try site.enableAuthentication([("ci", "/ci/", "/ci0"), ("shop", "/shop/", "/shop0")])
        let member = site.cluster[0]
        #expect(try site.put("/ci/first", bytes: 1000) == nil)
        let body = try TenantSite.put("/ci/k", bytes: 100_000)
        #expect(try site.error(of: body, as: .certificate(commonName: "shop")) == .permissionDenied)
        member.post(
            (100..<130).map { ClientRequest(callID: $0, body: body, credentials: .certificate(commonName: "ci")) })
        #expect(try site.put("/shop/k", bytes: 100_000) == nil)
        #expect(try site.usage(of: "ci").waitingWrites == 10)
        #expect(member.responses.values.count { $0 == .failure(.tooManyRequests) } == 20)
    }

    // MARK: A full store

    private func smallStore(hasReserve: Bool? = nil) throws -> TenantSite {
        try TenantSite {
            ($0.quotaBytes, $0.smallestReserve, $0.hasReserve) = (4 << 20, 16 << 20, hasReserve)
            $0.shortestHistory = .seconds(1)
        }
    }

    @Test(arguments: [nil, false]) func aFullStoreRefusesOnlyTheTenantThatHasFilledIt(hasReserve: Bool?) throws {
        let site = try smallStore(hasReserve: hasReserve)
        _ = try #require(try (0..<500).first { try site.put("/ci/job-\($0)/log", bytes: 50_000) == .noSpace })
        try site.cluster.pass(.seconds(1))
        #expect(try site.put("/shop/order", bytes: 50_000) == (hasReserve == nil ? nil : .noSpace))
        guard hasReserve == nil else { return }
        #expect(site.cluster[0].core.statistics().reserve.filling?.name == "/ci/")
        #expect(try site.usage(of: "ci").refusedForSpace == 1 && !site.usage(of: "ci").isSlowed)
        try site.restart(0)
        #expect(try site.put("/ci/other/log", bytes: 200_000) == .noSpace)
        #expect(try site.put("/shop/next", bytes: 50_000) == nil)
    }

    @Test func theReserveOutlastsTheLastTenantUntilThereIsRoom() throws {
        let site = try smallStore()
        _ = try #require(try (0..<500).first { try site.put("/ci/\($0)", bytes: 50_000) == .noSpace })
        #expect(try site.error(of: KV.delete(from: "_", to: "a")) == nil)
        try site.restart(0)
        try site.cluster.pass(.seconds(2))
        #expect(try site.put("/shop/order", bytes: 1000) == nil)
        #expect(try site.error(of: KV.delete(from: "/ci/", to: "/ci0")) == nil)
        #expect(try site.cluster.run { $0[0].core.statistics().reserve.size == 0 })
        #expect(!site.cluster[0].core.applier.alarms.contains(.noSpace))
    }

    @Test func aTenantThatRewritesAKeyIsSlowedBeforeHistoryIsCompacted() throws {
        let site = try smallStore()
        let store = site.cluster[0].core.applier.store
        var slowedAt: Instant?
        for _ in 0..<400 where store.compactRevision < 0 {
            #expect(try site.put("/ci/state", bytes: 50_000) == nil)
            if slowedAt == nil, try site.usage(of: "ci").isSlowed { slowedAt = site.cluster.clock.now() }
        }
        #expect(store.compactRevision > 0 && store.counters.putBytes > 5 << 20)
        #expect(site.cluster.clock.now() - (try #require(slowedAt)) > .seconds(8))
        #expect(try !site.usage(of: "shop").isSlowed)
    }
}
