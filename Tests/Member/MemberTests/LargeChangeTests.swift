import Base
import ClusterSimulation
import Foundation
import MartletApply
import MartletBackend
import MartletEtcdProto
import MartletMVCC
import MartletMemberCore
import PlatformSim
import Simulation
import SwiftProtobuf
import Testing

/// Deletions of more keys than a member takes in one iteration.
@Suite struct LargeChangeTests {
    enum Change: CaseIterable { case delete, txn, revocation }

    private static let keys = 300
    private static let delete = Etcdserverpb_DeleteRangeRequest.with {
        ($0.key, $0.rangeEnd, $0.prevKv) = (Data("k".utf8), Data("l".utf8), true)
    }

    private static func put(_ key: String, lease: Int64 = 0) -> Etcdserverpb_RequestOp {
        .with { ($0.requestPut.key, $0.requestPut.lease) = (Data(key.utf8), lease) }
    }

    private static func txn(_ operations: [Etcdserverpb_RequestOp]) throws -> ClientRequest.Body {
        .txn(try Etcdserverpb_TxnRequest.with { $0.success = operations }.serializedBytes(), .write)
    }

    private func request(_ change: Change) throws -> ClientRequest.Body {
        switch change {
        case .delete: .deleteRange(try Self.delete.serializedBytes())
        case .txn: try Self.txn([Self.put("a"), .with { $0.requestDeleteRange = Self.delete }, Self.put("z")])
        case .revocation: .leaseRevoke(LeaseID(7))
        }
    }

    private func start(on disk: SimDisk, slice: Int) throws -> SimulatedMember {
        var configuration = SimulatedMember.configuration()
        configuration.applySlice = slice
        let member = try SimulatedMember(on: disk, clock: ManualClock(), configuration: configuration)
        #expect(member.run { $0.isReady })
        return member
    }

    private func filled(slice: Int) throws -> SimulatedMember {
        let member = try start(on: SimDisk(), slice: slice)
        let grant = Etcdserverpb_LeaseGrantRequest.with { ($0.id, $0.ttl) = (7, 1000) }
        let fill = try Self.txn((0..<Self.keys).map { Self.put("k\($0)", lease: 7) })
        for (id, body) in zip(1..., [.leaseGrant(try grant.serializedBytes()), fill]) {
            member.post([ClientRequest(callID: UInt64(id), body: body)])
            #expect(member.run { $0.responses[UInt64(id)] != nil })
        }
        return member
    }

    /// A member that has been given the change, as call 3.
    private func changing(_ change: Change, slice: Int) throws -> SimulatedMember {
        let member = try filled(slice: slice)
        member.post([ClientRequest(callID: 3, body: try request(change))])
        return member
    }

    private func step(_ member: SimulatedMember) {
        member.iterate()
        member.writeLog()
        member.writeBackend()
        member.clock.advance(.milliseconds(10))
    }

    private func keyCount(_ store: KeyValueStore) throws -> Int {
        let all = Etcdserverpb_RangeRequest.with { ($0.key, $0.rangeEnd) = (Data([0]), Data([0])) }
        var out: [UInt8] = []
        let header = ResponseHeader(clusterID: ClusterID(1), memberID: MemberID(1), term: Term(1))
        try store.range(try all.serializedBytes(), header: header, into: &out)
        let response = try Etcdserverpb_RangeResponse(serializedBytes: out)
        #expect(response.count == response.kvs.count)
        return response.kvs.count
    }

    @Test func aListOfLeasesTakesManyIterations() throws {
        let member = try start(on: SimDisk(), slice: 20)
        for id in 1...Int64(Self.keys) {
            let grant = Etcdserverpb_LeaseGrantRequest.with { ($0.id, $0.ttl) = (id, 100_000 - 100 * id) }
            member.post([ClientRequest(callID: UInt64(id), body: .leaseGrant(try grant.serializedBytes()))])
        }
        #expect(member.run { $0.responses.count == Self.keys })
        member.post([ClientRequest(callID: 1001, body: .leases)])
        member.iterate()
        // The second client does not get the list that was begun before its request.
        member.post([ClientRequest(callID: 1002, body: .leaseRevoke(LeaseID(1)))])
        #expect(member.run { $0.responses[1002] != nil })
        #expect(member.responses[1001] == nil)
        member.post([ClientRequest(callID: 1003, body: .leases)])
        #expect(member.run { $0.responses[1003] != nil })
        let lists = try [1001, 1003].map {
            try Etcdserverpb_LeaseLeasesResponse(serializedBytes: try #require(member.responses[$0]).get()).leases
        }
        #expect(lists[0].map(\.id).filter { $0 != 1 } == (2...Int64(Self.keys)).reversed())
        #expect(lists.map(\.count) == [Self.keys, Self.keys - 1])
    }

    @Test(arguments: [false, true]) func eachOfManyListsIsAnsweredOnceWhoeverCancels(ofKeys: Bool) throws {
        let member = try filled(slice: 10)
        for id in 10..<Int64(60) {
            let grant = Etcdserverpb_LeaseGrantRequest.with { ($0.id, $0.ttl) = (id, 1000) }
            member.post([ClientRequest(callID: UInt64(id), body: .leaseGrant(try grant.serializedBytes()))])
        }
        #expect(member.run { $0.responses.count == 52 })
        let list: ClientRequest.Body = ofKeys ? .lease(LeaseRequest(.timeToLive(keys: true), of: LeaseID(7))) : .leases
        for (first, kept) in [(UInt64(100), [0, 7, 19]), (200, []), (300, [12])] as [(UInt64, [UInt64])] {
            let ids = first..<first + 20
            // The second half arrives while a list is being made.
            for half in [ids.prefix(10), ids.suffix(10)] {
                member.post(half.map { ClientRequest(callID: $0, body: list) })
                member.iterate()
            }
            member.post(ids.filter { !kept.contains($0 - first) }.map { ClientRequest(callID: $0, body: .cancel) })
            #expect(member.run { member in ids.allSatisfy { member.responses[$0] != nil } })
            for _ in 0..<50 { step(member) }
            #expect(ids.filter { member.responses[$0] != .failure(.canceled) }.map { $0 - first } == kept)
            for id in kept { #expect(try #require(member.responses[first + id]).get().count > 200) }
        }
    }

    @Test func theKeysOfALeaseTakeManyIterationsAndAreThoseOfOneMoment() throws {
        let member = try filled(slice: 10)
        let list = ClientRequest.Body.lease(LeaseRequest(.timeToLive(keys: true), of: LeaseID(7)))
        member.post([ClientRequest(callID: 3, body: list), ClientRequest(callID: 4, body: list)])
        for _ in 0..<5 { step(member) }
        member.post([ClientRequest(callID: 5, body: try Self.txn([Self.put("k99"), Self.put("z", lease: 7)]))])
        #expect(member.run { $0.responses[5] != nil })
        try #require(member.responses[3] == nil)
        // The first list has begun, and the second has waited too long.
        member.clock.advance(.seconds(60))
        #expect(member.run { $0.responses[3] != nil && $0.responses[4] != nil })
        let response = try Etcdserverpb_LeaseTimeToLiveResponse(serializedBytes: #require(member.responses[3]).get())
        #expect(response.keys == (0..<Self.keys).map { "k\($0)" }.sorted().map { Data($0.utf8) })
        #expect(response.grantedTtl == 1000 && member.responses[4] == .failure(.timeout))
    }

    @Test func aLongListYieldsToAShortOneAndEndsWhenNobodyWantsIt() throws {
        let member = try filled(slice: 10)
        let grant = Etcdserverpb_LeaseGrantRequest.with { ($0.id, $0.ttl) = (8, 1000) }
        let fill = try Self.txn((0..<40).map { Self.put("m\($0)", lease: 8) })
        member.post([
            ClientRequest(callID: 3, body: .leaseGrant(try grant.serializedBytes())),
            ClientRequest(callID: 4, body: fill),
        ])
        #expect(member.run { $0.responses[4] != nil })
        var requests = [7, 7, 8].map { LeaseRequest(.timeToLive(keys: true), of: LeaseID($0)) }
        requests[1].responseLimit = 30
        member.post(zip(5..., requests).map { ClientRequest(callID: $0, body: .lease($1)) })
        #expect(member.run { $0.responses[7] != nil })
        #expect(try (31..<200).contains(#require(member.responses[6]).get().count) && member.responses[5] == nil)
        member.post([ClientRequest(callID: 5, body: .cancel)])
        member.iterate()
        #expect(member.responses[5] == .failure(.canceled))
    }

    @Test(arguments: Change.allCases) func takesManyIterationsAndIsOneRevision(change: Change) throws {
        let (member, whole) = (try changing(change, slice: 20), try changing(change, slice: 10_000))
        let store = member.core.applier.store
        let (revision, hash) = (store.currentRevision, try store.hashKV(0))
        var steps = 0
        while store.currentRevision == revision, steps < 200 {
            var batch = EventBatch(from: revision + 1)
            #expect(try store.readEvents(into: &batch) && batch.events.isEmpty)
            #expect(try keyCount(store) == Self.keys && store.hashKV(0) == hash)
            #expect(member.core.statistics().keys == Self.keys)
            step(member)
            steps += 1
        }
        #expect(steps > Self.keys / 20 && store.currentRevision == revision + 1)
        #expect(member.run { $0.responses[3] != nil } && whole.run { $0.responses[3] != nil })
        #expect(try member.responses[3]?.get() == whole.responses[3]?.get())
        #expect(try store.hashKV(0) == whole.core.applier.store.hashKV(0))
        #expect(try keyCount(store) == (change == .txn ? 2 : 0))
    }

    @Test(arguments: Change.allCases) func noCommitHoldsAPartOfItAndAStopFinishesIt(change: Change) throws {
        let member = try changing(change, slice: 20)
        let store = member.core.applier.store
        for _ in 0..<200 where store.liveKeyCount > Self.keys / 2 { step(member) }
        try #require(store.isWriting)
        #expect(store.backend.hasChanges && !store.backend.isCommitting && store.backend.freeze() == nil)
        #expect(member.core.lastWork().commit != nil && store.liveKeyCount <= 2)
    }

    /// The request's read index is that of a put, which waits behind one deletion, and is then applied in the same
    /// iteration as the first step of another.
    @Test func aLeaseShowsAllOfItsKeysOrNone() throws {
        let member = try filled(slice: 20)
        let others = Etcdserverpb_DeleteRangeRequest.with { ($0.key, $0.rangeEnd) = (Data("m".utf8), Data("n".utf8)) }
        let requests: [(UInt64, ClientRequest.Body)] = [
            (10, try Self.txn((0..<Self.keys).map { Self.put("m\($0)") })),
            (11, .deleteRange(try others.serializedBytes())), (12, try KV.put("a", "v")),
            (5, .lease(LeaseRequest(.timeToLive(keys: true), of: LeaseID(7)))), (13, try request(.delete)),
        ]
        for (id, body) in requests {
            member.post([ClientRequest(callID: id, body: body)])
            for _ in 0..<2 { step(member) }
        }
        try #require(member.responses[5] == nil)
        #expect(member.run { $0.responses[5] != nil })
        let response = try Etcdserverpb_LeaseTimeToLiveResponse(serializedBytes: #require(member.responses[5]).get())
        #expect([0, Self.keys].contains(response.keys.count))
    }
}
