import Base
import ClusterSimulation
import Foundation
import MartletApply
import MartletAuth
import MartletEtcdProto
import MartletMVCC
import MartletMemberCore
import MartletTenancy
import MartletWatch
import Platform
import Simulation
import SwiftProtobuf
import Testing

/// The tenant `next` has got `/team/` after a predecessor, who wrote `/team/secret` and `/team/kept`. The first of them
/// is deleted. The role `audit` also covers the prefix, the role `half` a part of it, and the role `next` covers more.
@Suite("The history floor of a tenant") struct HistoryFloorTests {
    private let site: TenantSite
    /// A revision at which both of the predecessor's keys existed.
    private let before: Int64
    private let floor: Int64

    init() throws {
        let site = try TenantSite(members: 3)
        func revision() -> Int64 { site.cluster[0].core.applier.store.currentRevision }
        for key in ["/team/secret", "/team/kept", "/u"] { try #require(try site.put(key, bytes: 1) == nil) }
        before = revision()
        try #require(try site.error(of: KV.delete(from: "/team/secret", to: "")) == nil)
        var tenant = try Tenant(name: "next", prefix: "/team/")
        tenant.historyFloor = revision() + 1
        try site.define(tenant)
        floor = revision()
        try site.enableAuthentication([
            ("next", "/team/", "/v"), ("audit", "/", "0"), ("half", "/team/k", "/team/l"), ("second", "x", "y"),
        ])
        self.site = site
    }

    private func grant(_ role: String, to user: String) throws {
        let request = Etcdserverpb_AuthUserGrantRoleRequest.with { ($0.user, $0.role) = (user, role) }
        try #require(try site.error(of: .auth(.change(.authUserGrantRole, request.serializedBytes()))) == nil)
    }

    private func range(_ key: String = "/team/", _ end: String = "/team0", at revision: Int64)
        -> Etcdserverpb_RangeRequest
    {
        .with { ($0.key, $0.rangeEnd, $0.revision) = (Data(key.utf8), Data(end.utf8), revision) }
    }

    private func error(of range: Etcdserverpb_RangeRequest, as user: String = "next", at member: Int = 0) throws
        -> EtcdError?
    {
        try site.error(of: .range(range.serializedBytes()), at: member, as: .certificate(commonName: user))
    }

    /// Returns every kind of request that contains a range of the prefix at `revision`.
    private func reads(at revision: Int64) throws -> [ClientRequest.Body] {
        var ranges: [Etcdserverpb_RangeRequest] = Array(repeating: range(at: revision), count: 4)
        ranges[1].serializable = true
        ranges[2].countOnly = true
        ranges[3].keysOnly = true
        ranges.append(range("/team/secret", "", at: revision))
        let read = Etcdserverpb_RequestOp.with { $0.requestRange = ranges[0] }
        let stale = Etcdserverpb_RequestOp.with { $0.requestRange = ranges[1] }
        let nested = Etcdserverpb_RequestOp.with { $0.requestTxn.success = [.with { $0.requestTxn.success = [read] }] }
        let put = Etcdserverpb_RequestOp.with { $0.requestPut.key = Data("/team/new".utf8) }
        func txn(_ success: [Etcdserverpb_RequestOp], else failure: [Etcdserverpb_RequestOp] = []) throws -> [UInt8] {
            try Etcdserverpb_TxnRequest.with { ($0.success, $0.failure) = (success, failure) }.serializedBytes()
        }
        var bodies: [ClientRequest.Body] = [
            .txn(try txn([read]), .linearizableRead), .txn(try txn([stale]), .serializableRead),
            .txn(try txn([nested]), .write), .txn(try txn([put, nested]), .write),
            .txn(try txn([put], else: [read]), .write),
        ]
        for range in ranges {
            bodies.append(.range(try range.serializedBytes()))
            bodies.append(.rangeStream(try range.serializedBytes()))
        }
        return bodies
    }

    /// Returns the responses that a new watch of the prefix gets, with previous values.
    private func watch(from revision: Int64, as user: String = "next") throws -> [Etcdserverpb_WatchResponse] {
        var hub = WatchHub(header: ResponseHeader(clusterID: ClusterID(1), memberID: .none, term: .zero))
        var subject = WatchSubject(KeyRange(key: Array("/team/".utf8), rangeEnd: Array("/team0".utf8)))
        subject.hasPrevious = true
        var description = WatchDescription(subject)
        description.startRevision = revision
        let stream: Int = hub.open()
        hub.receive(.create(description), on: stream)
        var responses: [[UInt8]] = []
        for _ in 0..<20 {
            site.cluster[0].post(
                hub.takeFeedRequests().map {
                    ClientRequest(callID: 0, body: .watch($0), credentials: .certificate(commonName: user))
                })
            try site.cluster.step()
            for message in site.cluster[0].takeWatchMessages() { hub.receive(message) }
            hub.work()
            hub.takeOutput { _, output in responses += output.messages.map { Array(output.bytes[$0]) } }
        }
        return try responses.map { try Etcdserverpb_WatchResponse(serializedBytes: $0) }
    }

    @Test func everyReadBelowTheFloorIsCompactedAndProposesNothing() throws {
        for body in try reads(at: before) + reads(at: floor - 1) {
            #expect(try site.error(of: body, at: 1, as: .certificate(commonName: "next")) == .compacted, "\(body)")
        }
        #expect(site.cluster[1].core.applier.store.currentRevision == floor)
        for body in try reads(at: floor) + reads(at: 0) + reads(at: -1) {
            #expect(try site.error(of: body, at: 1, as: .certificate(commonName: "next")) == nil, "\(body)")
        }
    }

    @Test func theFloorHoldsOnlyForWhatIsReadThroughTheTenantsRole() throws {
        for user in ["second", "audit", "half", "root"] { try grant("next", to: user) }
        #expect(try error(of: range(at: before), as: "second") == .compacted)
        #expect(try error(of: range(at: before), as: "audit") == nil)
        #expect(try error(of: range(at: before), as: "root") == nil)
        #expect(try error(of: range(at: before), as: "half") == .compacted)
        #expect(try error(of: range("/team/kept", "", at: before), as: "half") == nil)
        #expect(try error(of: range("/team0", "/v", at: before)) == nil)
        #expect(try error(of: range("/team/z", "/v", at: before)) == .compacted)
    }

    @Test func aWatchBelowTheFloorIsCancelledAndCanResumeThere() throws {
        try #require(try site.put("/team/secret", bytes: 2) == nil)
        for start in [1, before, floor - 1] {
            let responses = try watch(from: start)
            #expect(responses.flatMap(\.events).isEmpty)
            #expect(responses.last?.canceled == true && responses.last?.compactRevision == floor)
        }
        let resumed = try watch(from: floor).flatMap(\.events)
        #expect(resumed.map(\.kv.modRevision) == [floor + 1] && resumed.map(\.hasPrevKv) == [false])
        #expect(try watch(from: 0).map(\.canceled) == [false])
        for user in ["audit", "root"] { #expect(try watch(from: 1, as: user).flatMap(\.events).count == 4) }
        try #require(try site.error(of: KV.compact(at: floor + 1)) == nil)
        #expect(try watch(from: 1).last?.compactRevision == floor + 1)
    }

    @Test func theFloorOutlastsARestartAndHoldsAtAMemberThatIsCutOff() throws {
        try site.cluster.pass(.milliseconds(500))
        try site.restart(2)
        #expect(try error(of: range(at: before), at: 2) == .compacted)
        site.cluster.cutOff = [2]
        var stale = range(at: before)
        stale.serializable = true
        #expect(try error(of: stale, at: 2) == .compacted)
    }

    @Test func aLaterWriteOfTheDefinitionCanRaiseTheFloor() throws {
        var tenant = try Tenant(name: "next", prefix: "/team/", maxBytes: 1000)
        tenant.historyFloor = floor
        try site.define(tenant)
        #expect(try error(of: range(at: floor)) == nil)
        tenant.historyFloor = floor + 2
        try site.define(tenant)
        #expect(try error(of: range(at: floor + 1)) == .compacted)
        #expect(try error(of: range(at: floor + 2)) == nil)
    }
}
