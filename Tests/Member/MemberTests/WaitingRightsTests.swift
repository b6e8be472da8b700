import Base
import ClusterSimulation
import Foundation
import MartletApply
import MartletAuth
import MartletEtcdProto
import MartletMemberCore
import Platform
import Simulation
import SwiftProtobuf
import Testing

/// A read that waits is judged by the rights of the state that it shows.
@Suite struct WaitingRightsTests {
    enum Read: CaseIterable { case key, serializable, sorted, stream, txn, serializableTxn, bounded }
    typealias Login = UsersSite.Login
    typealias Change = UsersSite.Change
    private typealias Site = UsersSite

    private func request(_ read: Read, _ callID: UInt64, _ credentials: ClientCredentials) throws -> ClientRequest {
        let range = Etcdserverpb_RangeRequest.with {
            $0.key = Data("k0".utf8)
            if read != .key { $0.rangeEnd = Data("l".utf8) }
            if read == .sorted { $0.sortTarget = .value }
            $0.serializable = read == .serializable || read == .serializableTxn
        }
        let txn = Etcdserverpb_TxnRequest.with { $0.success = [.with { $0.requestRange = range }] }
        let body: ClientRequest.Body =
            switch read {
            case .key, .serializable, .sorted, .bounded: .range(try range.serializedBytes())
            case .stream: .rangeStream(try range.serializedBytes())
            case .txn: .txn(try txn.serializedBytes(), .linearizableRead)
            case .serializableTxn: .txn(try txn.serializedBytes(), .serializableRead)
            }
        return ClientRequest(
            callID: callID, body: body, credentials: credentials, maxStaleness: read == .bounded ? .seconds(5) : nil)
    }

    private func error(_ result: Result<[UInt8], EtcdError>) -> EtcdError? {
        if case .failure(let error) = result { error } else { nil }
    }

    /// `oldAuthRevision` is what etcd answers to any change during a read. Clients log in again after it.
    private func refusal(after change: Change) -> EtcdError? {
        switch change {
        case .otherUser: nil
        case .permissionRevoked, .roleRevoked: .permissionDenied
        case .deleted, .addedAgain, .newPassword: .oldAuthRevision
        }
    }

    @Test(arguments: Login.allCases, Change.allCases) func readsThatWaitForTheDisk(login: Login, change: Change) throws
    {
        let site = try Site(members: 1) { $0.fetchesAllRows = true }
        let credentials = try site.credentials(login)
        site.cluster.busyBackends = [0]
        let requests = try zip(Read.allCases, 100...).map { try request($0, $1, credentials) }
        site.cluster[0].post(requests)
        try site.cluster.pass(.milliseconds(100))
        try site.make(change)
        try #require(site.cluster[0].responses.isEmpty)
        site.cluster.busyBackends = []
        for (read, request) in zip(Read.allCases, requests) {
            #expect(error(try site.response(request.callID, at: 0)) == refusal(after: change), "\(read)")
        }
    }

    /// The first of them have their revision already. The others begin anew when they get a place.
    @Test(arguments: [Change.otherUser, .permissionRevoked]) func readsThatWaitForAPlace(change: Change) throws {
        let site = try Site(members: 1) { $0.readSlice = 10 }
        let requests = try (100..<150).map { try request(.sorted, $0, .certificate(commonName: "alice")) }
        site.cluster[0].post(requests)
        try site.cluster.pass(.milliseconds(50))
        try site.make(change)
        try site.put(["k0"], "later")
        let results = try requests.map { try site.response($0.callID, at: 0) }
        let values = try results.map { result in
            try error(result)?.message ?? KV.pairs(try result.get())["k0"]
        }
        #expect(Set(values) == ["old", refusal(after: change)?.message ?? "later"])
    }

    @Test func readsThatWaitWhileAuthenticationIsEnabled() throws {
        let site = try Site(members: 1, isEnabled: false) { $0.fetchesAllRows = true }
        site.cluster.busyBackends = [0]
        site.cluster[0].post([try request(.key, 2, .none), try request(.key, 3, .certificate(commonName: "alice"))])
        try site.cluster.pass(.milliseconds(100))
        try site.change(.authEnable, Etcdserverpb_AuthEnableRequest())
        try #require(site.cluster[0].responses.isEmpty)
        site.cluster.busyBackends = []
        #expect(error(try site.response(2, at: 0)) == .userEmpty)
        #expect(error(try site.response(3, at: 0)) == nil)
    }

    /// The errors are those of etcd, which looks at the credentials after the read index.
    @Test(arguments: [
        (Login.simpleToken, Change.otherUser, EtcdError?.none), (.certificate, .otherUser, nil),
        (.certificate, .newPassword, nil), (.signedToken, .otherUser, .oldAuthRevision),
        (.simpleToken, .permissionRevoked, .permissionDenied), (.simpleToken, .deleted, .invalidAuthToken),
        (.certificate, .deleted, .permissionDenied),
    ])
    func readsThatWaitForAReadIndex(login: Login, change: Change, expected: EtcdError?) throws {
        let site = try Site()
        let (behind, credentials) = ((site.leader + 1) % 3, try site.credentials(login))
        site.cluster.stopReading(behind, capacity: 100)
        try site.make(change)
        var requests = try zip([Read.key, .stream, .txn, .bounded], 100...).map { try request($0, $1, credentials) }
        requests[3].maxStaleness = .milliseconds(900)
        site.cluster[behind].post(requests)
        try site.cluster.pass(.milliseconds(100))
        try #require(site.cluster[behind].responses.isEmpty)
        site.cluster.resumeReading(behind)
        for request in requests { #expect(error(try site.response(request.callID, at: behind)) == expected) }
    }

    /// The follower learns of the change after the leader has answered.
    @Test(arguments: [Change.otherUser, .permissionRevoked, .deleted]) func keysOfALease(change: Change) throws {
        let site = try Site()
        let behind = (site.leader + 1) % 3
        let lease = Etcdserverpb_LeaseGrantRequest.with { ($0.id, $0.ttl) = (7, 1000) }
        try site.ask(.leaseGrant(try lease.serializedBytes()))
        try site.cluster.pass(.milliseconds(200))
        site.cluster.stopReading(behind, capacity: 100)
        try site.make(change)
        try site.put(["k-later"], "v", lease: 7)
        let body = ClientRequest.Body.lease(LeaseRequest(.timeToLive(keys: true), of: LeaseID(7)))
        site.cluster[behind].post([ClientRequest(callID: 2, body: body, credentials: .certificate(commonName: "alice"))]
        )
        try site.cluster.pass(.milliseconds(200))
        site.cluster.resumeReading(behind)
        let result = try site.response(2, at: behind)
        #expect(error(result) == refusal(after: change))
        guard change == .otherUser else { return }
        #expect(try Etcdserverpb_LeaseTimeToLiveResponse(serializedBytes: result.get()).keys == [Data("k-later".utf8)])
    }

    /// The file is behind, and the last `HashKV` waits for the others.
    @Test(arguments: [false, true]) func hashesAndSnapshots(isRevoked: Bool) throws {
        let site = try Site(members: 1)
        let grant = Etcdserverpb_AuthUserGrantRoleRequest.with { ($0.user, $0.role) = ("alice", "root") }
        site.cluster.busyBackends = [0]
        try site.change(.authUserGrantRole, grant)
        try site.put(["a", "b", "c"], String(repeating: "v", count: 400_000))
        try site.put(["d", "e", "f", "g"], String(repeating: "v", count: 350_000))
        let bodies: [ClientRequest.Body] = Array(repeating: .hashKV([]), count: 20) + [.hash, .snapshot]
        site.cluster[0].post(
            zip(bodies, 100...).map {
                ClientRequest(callID: $1, body: $0, credentials: .certificate(commonName: "alice"))
            })
        try site.cluster.step()
        try isRevoked ? site.revoke(role: "root") : site.make(.otherUser)
        try #require((119...121).allSatisfy { site.cluster[0].responses[$0] == nil })
        site.cluster.busyBackends = []
        for callID: UInt64 in 119...121 {
            #expect(error(try site.response(callID, at: 0)) == (isRevoked ? .permissionDenied : nil), "\(callID)")
        }
    }
}
