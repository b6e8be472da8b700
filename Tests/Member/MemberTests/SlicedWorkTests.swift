import Base
import ClusterSimulation
import Foundation
import MartletApply
import MartletEtcdProto
import MartletMVCC
import MartletMemberCore
import MartletMemberRuntime
import PlatformSim
import Simulation
import SwiftProtobuf
import Testing

/// Requests that mean more work than a member does in one turn.
@Suite("Work in slices") struct SlicedWorkTests {
    private static let everything = Etcdserverpb_RangeRequest.with {
        $0.key = Data([0])
        $0.rangeEnd = Data([0])
    }

    private static func put(_ key: String, _ value: String = "v") -> Etcdserverpb_RequestOp {
        .with {
            $0.requestPut = .with {
                $0.key = Data(key.utf8)
                $0.value = Data(value.utf8)
            }
        }
    }

    private static let read = Etcdserverpb_RequestOp.with { $0.requestRange = everything }

    private static func txn(_ change: (inout Etcdserverpb_TxnRequest) -> Void) throws -> ClientRequest.Body {
        .txn(try Etcdserverpb_TxnRequest.with(change).serializedBytes(), .write)
    }

    /// A member with so many keys.
    private func filled(_ count: Int) throws -> SimulatedMember {
        var configuration = SimulatedMember.configuration()
        configuration.snapshotCount = 100_000
        let member = try SimulatedMember(on: SimDisk(), clock: ManualClock(), configuration: configuration)
        #expect(member.run { $0.isReady })
        let batches = stride(from: 0, to: count, by: 500)
        member.post(
            try batches.map { start in
                let body = try Self.txn { $0.success = (start..<start + 500).map { Self.put("key \($0)") } }
                return ClientRequest(callID: UInt64(start), body: body)
            })
        #expect(member.run { $0.answered == count / 500 })
        for start in batches { _ = try member.takeResponse(UInt64(start))?.get() }
        return member
    }

    /// One turn, one write of the log, and what came of both.
    private func step(_ member: SimulatedMember) {
        member.iterate()
        member.writeLog()
        member.iterate()
        member.writeBackend()
        member.clock.advance(.milliseconds(1))
    }

    @Test func theReadsOfAnAppliedTransactionOutlastTheRequestTimeout() throws {
        let member = try filled(MemberLimits.readsPerIteration * 4)
        let revision = member.core.revision
        member.post([ClientRequest(callID: 1, body: try Self.txn { $0.success = [Self.put("new", "1"), Self.read] })])
        for _ in 0..<20 where member.core.revision == revision { step(member) }
        try #require(member.core.revision > revision && member.responses[1] == nil)
        member.clock.advance(.seconds(10))
        #expect(member.run { $0.responses[1] != nil })
        _ = try #require(member.takeResponse(1)).get()
    }

    @Test("What a transaction reads is answered as it was then, while others write")
    func readsOfATransaction() throws {
        let count = MemberLimits.readsPerIteration
        let member = try filled(count)
        let txn = try Self.txn {
            $0.success = [Self.put("new", "1"), Self.read, Self.put("newer", "2"), Self.read]
        }
        member.post([ClientRequest(callID: 1, body: txn)])
        var turns = 0
        while member.responses[1] == nil {
            member.post([ClientRequest(callID: 2, body: try KV.put("new", "changed \(turns)"))])
            step(member)
            #expect(member.takeResponse(2) != nil)
            turns += 1
            try #require(turns < 200)
        }
        #expect(turns > 4)
        let response = try Etcdserverpb_TxnResponse(serializedBytes: #require(member.takeResponse(1)).get())
        let counts = response.responses.map(\.responseRange.count)
        #expect(counts == [0, Int64(count) + 1, 0, Int64(count) + 2])
        for i in [1, 3] {
            let new = response.responses[i].responseRange.kvs.first { $0.key == Data("new".utf8) }
            #expect(new?.value == Data("1".utf8))
        }
    }

    @Test("Compares that take many slices hold up what is committed behind them, and nothing else")
    func comparesOfManyKeys() throws {
        let member = try filled(MemberLimits.readsPerIteration * 3 / 2)
        let compare = Etcdserverpb_Compare.with {
            $0.key = Data("key".utf8)
            $0.rangeEnd = Data("kez".utf8)
            $0.target = .value
            $0.result = .equal
            $0.value = Data("v".utf8)
        }
        let txn = try Self.txn {
            $0.compare = [compare]
            $0.success = [Self.put("decided", "yes")]
            $0.failure = [Self.put("decided", "no")]
        }
        member.post([
            ClientRequest(callID: 1, body: txn), ClientRequest(callID: 2, body: try KV.put("decided", "later")),
        ])
        member.iterate()
        member.writeLog()
        member.iterate()
        #expect(member.answered == 0)
        // The member goes on at once, and answers meanwhile from the state before.
        #expect(try #require(member.wakeAt) <= member.clock.now())
        member.post([ClientRequest(callID: 3, body: try KV.get("decided", serializable: true))])
        member.iterate()
        let before = try KV.pairs(#require(member.takeResponse(3)).get())
        #expect(member.run { $0.responses[2] != nil })
        let response = try Etcdserverpb_TxnResponse(serializedBytes: #require(member.takeResponse(1)).get())
        #expect(response.succeeded)
        #expect(before.isEmpty)
        member.post([ClientRequest(callID: 4, body: try KV.get("decided", serializable: true))])
        member.iterate()
        #expect(try KV.pairs(#require(member.takeResponse(4)).get()) == ["decided": "later"])
    }

    @Test("Many large reads of one client hold up the reads of others no longer than one would")
    func readsTakeTurns() throws {
        let member = try filled(8000)
        let greedy = (0..<30).map { UInt64(10 + $0) }
        member.post(try greedy.map { ClientRequest(callID: $0, client: 1, body: try KV.all()) })
        member.iterate()
        member.post([
            ClientRequest(callID: 1, client: 2, body: try KV.all()),
            ClientRequest(callID: 2, client: 3, body: try KV.get("key 1", serializable: true)),
        ])
        #expect(member.run { $0.responses[1] != nil && $0.responses[2] != nil })
        #expect(greedy.count { member.responses[$0] != nil } < 10)
        #expect(member.run { member in greedy.allSatisfy { member.responses[$0] != nil } })
        for callID in greedy { #expect(try KV.pairs(#require(member.takeResponse(callID)).get()).count == 8000) }
    }

    @Test("A read whose client has gone ends at once", arguments: [true, false]) func cancelledRead(hashes: Bool) throws
    {
        let member = try filled(8000)
        let body = hashes ? ClientRequest.Body.hashKV([]) : try KV.all()
        member.post([3, 4].map { ClientRequest(callID: $0, client: 1, body: body) })
        member.iterate()
        #expect(member.answered == 0)
        member.post([ClientRequest(callID: 3, client: 1, body: .cancel)])
        // Neither one that is unknown nor one that has been answered gets another answer.
        member.post([ClientRequest(callID: 3, client: 1, body: .cancel), ClientRequest(callID: 5, body: .cancel)])
        #expect(member.run { $0.responses[3] != nil })
        #expect(member.takeResponse(3) == .failure(.canceled))
        #expect(member.responses[4] == nil)
        #expect(member.run { $0.responses[4] != nil })
        _ = try #require(member.takeResponse(4)).get()
        #expect(member.answered == 0)
    }

    @Test("The hash of a large store may outlast the limit for a change") func slowHash() throws {
        let member = try filled(8000)
        member.post([ClientRequest(callID: 3, client: 1, body: .hashKV([]))])
        member.iterate()
        #expect(member.answered == 0)
        member.clock.advance(.seconds(20))
        #expect(member.run { $0.responses[3] != nil })
        _ = try #require(member.takeResponse(3)).get()
    }

    @Test("A compaction waits for reads that need what it removes")
    func compactionBehindReads() throws {
        let member = try filled(4000)
        member.post([ClientRequest(callID: 1, body: try KV.all())])
        member.iterate()
        #expect(member.responses[1] == nil)
        for i in 0..<4000 where i % 10 == 0 {
            member.post([ClientRequest(callID: 2, body: try KV.put("key \(i)", "new"))])
        }
        step(member)
        let revision = member.core.applier.store.currentRevision
        member.post([ClientRequest(callID: 3, body: try KV.compact(at: revision))])
        #expect(member.run { $0.responses[1] != nil && !$0.isCompacting })
        let pairs = try KV.pairs(#require(member.takeResponse(1)).get())
        #expect(pairs.count == 4000 && pairs.values.allSatisfy { $0 == "v" })
        #expect(member.core.applier.store.counters.compactedRows >= 400)
    }

    @Test("A streamed range shows one revision, a slice at a time, and holds up no compaction")
    func streamedRange() throws {
        let member = try filled(4000)
        var whole = Etcdserverpb_RangeResponse()
        var body = ClientRequest.Body.rangeStream(try Self.everything.serializedBytes())
        var messages = 0
        let revision = member.core.applier.store.currentRevision
        while true {
            member.post([ClientRequest(callID: 1, body: body)])
            #expect(member.run { $0.responses[1] != nil })
            let message = try #require(member.takeResponse(1)).get()
            try whole.merge(
                serializedBytes: Etcdserverpb_RangeStreamResponse(serializedBytes: message).rangeResponse
                    .serializedBytes() as [UInt8])
            messages += 1
            guard let next = member.cursors[1] else { break }
            body = .rangePart(next)
            member.post([ClientRequest(callID: 2, body: try KV.put("key \(messages * 999)", "new"))])
            #expect(member.run { $0.takeResponse(2) != nil })
        }
        #expect(messages >= 4)
        #expect(whole.kvs.count == 4000 && whole.count == 4000 && whole.header.revision == revision)
        #expect(whole.kvs.allSatisfy { $0.value == Data("v".utf8) })

        // One that is not continued keeps nothing from being removed, and ends when its client comes back.
        member.post([ClientRequest(callID: 1, body: .rangeStream(try Self.everything.serializedBytes()))])
        #expect(member.run { $0.takeResponse(1) != nil })
        let next = try #require(member.cursors[1])
        member.post([ClientRequest(callID: 2, body: try KV.put("new", "new"))])
        #expect(member.run { $0.takeResponse(2) != nil })
        let newest = member.core.applier.store.currentRevision
        member.post([ClientRequest(callID: 3, body: try KV.compact(at: newest))])
        #expect(member.run { $0.responses[3] != nil && !$0.isCompacting })
        member.post([ClientRequest(callID: 1, body: .rangePart(next))])
        #expect(member.run { $0.responses[1] != nil })
        #expect(throws: EtcdError.compacted) { try member.takeResponse(1)?.get() }
    }

    /// A member with more in it than a response that is read at once, and the beginning of the response to a range over
    /// all of it.
    private func partlyAnswered() throws -> (SimulatedMember, ClientRequest, RangeCursor, [UInt8]) {
        let member = try filled(0)
        let value = String(repeating: "v", count: 1 << 20)
        for i in 0..<20 {
            member.post([ClientRequest(callID: 1, body: try KV.put("key \(i)", value))])
            #expect(member.run { $0.takeResponse(1) != nil })
        }
        var request = ClientRequest(callID: 1, body: try KV.all())
        request.partSize = 1 << 20
        member.post([request])
        #expect(member.run { $0.responses[1] != nil })
        let beginning = try #require(member.takeResponse(1)).get()
        let next = try #require(member.cursors[1])
        #expect(beginning.count < 2 << 20, "more than the window is kept")
        #expect(beginning.count + (next.left ?? 0) > 20 << 20)
        // What it needs is no longer the newest.
        member.post([ClientRequest(callID: 2, body: try KV.put("key 19", "new"))])
        #expect(member.run { $0.takeResponse(2) != nil })
        let compaction = ClientRequest(
            callID: 3, body: try KV.compact(at: member.core.applier.store.currentRevision))
        return (member, compaction, next, beginning)
    }

    @Test("Compactions wait for the client that takes a long response")
    func longResponse() throws {
        var (member, compaction, rest, response): (SimulatedMember, ClientRequest, RangeCursor?, [UInt8]) =
            try partlyAnswered()
        member.post([compaction])
        #expect(member.run { $0.responses[3] != nil })
        while let next = rest {
            #expect(member.isCompacting)
            member.post([ClientRequest(callID: 1, body: .rangePart(next))])
            #expect(member.run { $0.responses[1] != nil })
            response += try #require(member.takeResponse(1)).get()
            rest = member.cursors[1]
        }
        let pairs = try KV.pairs(response)
        #expect(pairs.count == 20 && pairs.values.allSatisfy { $0.utf8.count == 1 << 20 })
        #expect(member.run { !$0.isCompacting })
    }

    @Test("A response that moves keeps its history, however long it takes", arguments: [false, true])
    func movingResponse(isPhysical: Bool) throws {
        var (member, compaction, rest, response): (SimulatedMember, ClientRequest, RangeCursor?, [UInt8]) =
            try partlyAnswered()
        let revision = member.core.applier.store.currentRevision
        let request = Etcdserverpb_CompactionRequest.with { ($0.revision, $0.physical) = (revision, isPhysical) }
        compaction.body = .compaction(try request.serializedBytes())
        member.post([compaction])
        while let next = rest {
            member.clock.advance(isPhysical ? MemberLimits.awaitedPinDuration / 2 : MemberLimits.pinDuration / 2)
            #expect(!member.run(upTo: .milliseconds(300)) { $0.responses[3] != nil && !$0.isCompacting })
            member.post([ClientRequest(callID: 1, body: .rangePart(next))])
            #expect(member.run { $0.responses[1] != nil })
            response += try #require(member.takeResponse(1)).get()
            rest = member.cursors[1]
        }
        #expect(try KV.pairs(response).count == 20 && member.revokedPinRevision > 0)
        #expect(member.run { $0.responses[3] != nil && !$0.isCompacting })
    }

    @Test("A client that stops in the middle of a long response holds up compactions for some minutes only")
    func abandonedResponse() throws {
        let (member, compaction, rest, _) = try partlyAnswered()
        member.post([compaction])
        #expect(member.run { $0.responses[3] != nil })
        #expect(!member.run(upTo: .seconds(5)) { !$0.isCompacting })
        #expect(member.revokedPinRevision == 0)
        member.clock.advance(MemberLimits.pinDuration)
        #expect(member.run { $0.revokedPinRevision == rest.pin?.revision } && member.isCompacting)
        member.clock.advance(MemberLimits.pinRevocationTimeout)
        #expect(member.run { !$0.isCompacting })
        member.post([ClientRequest(callID: 1, body: .rangePart(rest))])
        #expect(member.run { $0.responses[1] != nil })
        #expect(throws: EtcdError.compacted) { try member.takeResponse(1)?.get() }
    }

    @Test("Members that nobody has asked do not read for a transaction")
    func onlyTheAskedMemberReads() throws {
        let cluster = try SimulatedCluster(3)
        #expect(try cluster.run { $0.leader != nil && (0..<3).allSatisfy { i in cluster[i].isReady } })
        let txn = try Self.txn { $0.success = [Self.put("a"), Self.read, Self.read] }
        let before = (0..<3).map { cluster[$0].core.applier.store.counters.ranges }
        _ = try ask(txn, at: 0, cluster).get()
        #expect(
            try cluster.run { cluster in
                (0..<3).allSatisfy { cluster[$0].core.applier.store.currentRevision == 2 }
            })
        let after = (0..<3).map { cluster[$0].core.applier.store.counters.ranges }
        #expect(zip(after, before).map(-) == [2, 0, 0])
    }
}
