import ClusterSimulation
import Foundation
import MartletApply
import MartletEtcdProto
import MartletMVCC
import MartletMemberCore
import PlatformSim
import Simulation
import SwiftProtobuf
import Testing

@Suite("Ranges that other threads read") struct RangePlanTests {
    private func call(_ body: ClientRequest.Body, _ member: SimulatedMember) throws -> [UInt8] {
        member.post([ClientRequest(callID: 1000, body: body)])
        #expect(member.run { $0.responses[1000] != nil })
        return try #require(member.takeResponse(1000)).get()
    }

    /// Its ten keys are in the backend's file.
    private func filled(slice: Int = KeyValueStore.readSlice) throws -> SimulatedMember {
        var configuration = SimulatedMember.configuration()
        (configuration.plannedRangeRows, configuration.readSlice) = (5, slice)
        let member = try SimulatedMember(on: SimDisk(), clock: ManualClock(), configuration: configuration)
        #expect(member.run { $0.isReady })
        for i in 0..<10 { _ = try call(KV.put("key \(i)", "old"), member) }
        _ = member.run(upTo: .seconds(1)) { _ in false }
        member.holdsPlans = true
        return member
    }

    @Test("A slow read delays no put, and shows its revision after a compaction", arguments: [1 << 20, 10])
    func slowRead(limit: Int) throws {
        let member = try filled()
        member.post([ClientRequest(callID: 1, body: try KV.all())])
        #expect(member.run { $0.plans.count == 1 })
        _ = try call(KV.put("key 3", "new"), member)
        _ = try call(KV.compact(at: member.core.applier.store.currentRevision), member)
        #expect(!member.run(upTo: .seconds(1)) { $0.responses[1] != nil || !$0.isCompacting })
        // With the small limit it continues in parts.
        member.readPlans(limit: limit)
        member.holdsPlans = false
        var response = try #require(member.takeResponse(1)).get()
        #expect((member.cursors[1] != nil) == (limit == 10))
        while let next = member.cursors[1] {
            member.post([ClientRequest(callID: 1, body: .rangePart(next))])
            try #require(member.run { $0.responses[1] != nil })
            response += try #require(member.takeResponse(1)).get()
        }
        let pairs = try KV.pairs(response)
        #expect(pairs.count == 10 && pairs.values.allSatisfy { $0 == "old" })
        #expect(member.run { !$0.isCompacting })
    }

    @Test("Of a stream the member reads only the first message itself", arguments: [1 << 20, 10])
    func stream(limit: Int) throws {
        let member = try filled(slice: 3)
        let request = Etcdserverpb_RangeRequest.with { ($0.key, $0.rangeEnd) = (Data([0]), Data([0])) }
        var messages = try call(.rangeStream(try request.serializedBytes()), member)
        var next = member.cursors[1000]
        try #require(next != nil)
        while let cursor = next {
            member.post([ClientRequest(callID: 1, body: .rangePart(cursor))])
            try #require(member.run { $0.plans.count == 1 })
            _ = try call(KV.put("key 9", "new"), member)
            member.readPlans(limit: limit)
            #expect(member.run { $0.responses[1] != nil })
            next = member.cursors[1]
            messages += try #require(member.takeResponse(1)).get()
        }
        let whole = try Etcdserverpb_RangeStreamResponse(serializedBytes: messages).rangeResponse
        #expect(whole.kvs.map(\.key) == (0..<10).map { Data("key \($0)".utf8) } && whole.count == 10)
        #expect(whole.kvs.allSatisfy { $0.value == Data("old".utf8) })
    }

    @Test("A plan that does not fit into its slice counts against the iteration")
    func failedPlans() throws {
        let member = try filled(slice: 20)
        let puts = Etcdserverpb_TxnRequest.with { txn in
            txn.success = (0..<100).map { n in .with { $0.requestPut.key = Data("new \(n)".utf8) } }
        }
        _ = try call(.txn(try puts.serializedBytes(), .write), member)
        let range = Etcdserverpb_RangeRequest.with { ($0.key, $0.rangeEnd) = (Data([0]), Data([0])) }
        var request = ClientRequest(callID: 0, body: .range(try range.serializedBytes() + [7 << 3, 1]))
        request.partSize = 1
        let before = member.core.applier.store.counters.ranges
        member.post(
            (UInt64(0)..<1000).map { number in
                request.callID = number
                return request
            })
        member.iterate()
        #expect(member.plans.isEmpty)
        #expect(
            (1...MemberLimits.readsPerIteration / 20 + 20).contains(member.core.applier.store.counters.ranges - before))
    }

    @Test("Beyond the limit of plans the member answers itself")
    func limit() throws {
        let member = try filled()
        member.post(try (0..<100).map { ClientRequest(callID: $0, body: try KV.all()) })
        #expect(member.run { $0.responses.count == 100 - MemberLimits.rangePlans })
        #expect(member.plans.count == MemberLimits.rangePlans)
        member.readPlans()
        member.post([ClientRequest(callID: 100, body: try KV.all())])
        #expect(member.run { $0.plans.count == 1 })
    }
}
