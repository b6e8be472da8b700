import Base
import Foundation
import MartletClientAPI
import MartletEtcdProto
import MartletHTTP2
import MartletMVCC
import MartletMemberCore
import NIOCore
import NIOEmbedded
import StoreTestSupport
import SwiftProtobuf
import Testing

/// A unary response that is longer than its window, between a real store and a connection.
@Suite struct LongResponseTests {
    private let loop = EmbeddedEventLoop()
    private let member = FakeMember()
    private let connection = FakeConnection(id: 1)
    private let real: TestStore
    private let service: CallService<FakeConnection>

    private static let range = Etcdserverpb_RangeRequest.with { ($0.key, $0.rangeEnd) = (Data("k".utf8), Data([0])) }

    init() throws {
        real = try TestStore()
        for i in 0..<9 { try real.put("k\(i)", "value") }
        service = makeService(loop, member)
    }

    /// Makes the call, and answers with its first piece.
    private func begin(_ method: MartletClientAPI.Method, _ request: [UInt8]) throws {
        var calls = [call(1, method, request)]
        service.receive(&calls, on: connection)
        #expect(try #require(member.submissions.last?.last).partSize > 0)
        var (budget, out) = (ReadBudget(units: .max, partSize: 40), [UInt8]())
        let begun =
            method == .txn
            ? try real.store.beginTxn(TxnCommand(request), in: request, header: TestStore.header, &budget, into: &out)
            : try real.store.beginRange(
                RangeCommand(request), in: request, header: TestStore.header, &budget, into: &out)
        let run = try #require(begun)
        while try !run.step(in: real.store, &budget, keeping: 40) {}
        try answer(.success(run.takeResponse()), next: run.takeRest())
    }

    private func answer(_ result: Result<[UInt8], EtcdError>, next: RangeCursor? = nil) throws {
        member.answer([(try #require(member.submissions.last?.last).callID, result)], next: next)
        loop.run()
    }

    /// - Returns: false if no part is asked for.
    private func answerPart() throws -> Bool {
        guard service.callsInFlight > 0, case .rangePart(let cursor)? = member.submissions.last?.last?.body else {
            return false
        }
        var (budget, out) = (ReadBudget(units: .max, partSize: 20), [UInt8]())
        let next = try real.store.appendPart(from: cursor, isHeld: true, header: TestStore.header, &budget, into: &out)
        try answer(.success(out), next: next)
        return true
    }

    private var received: [UInt8] {
        connection.events.flatMap { if case .piece(_, let bytes, _) = $0 { bytes } else { [UInt8]() } }
    }

    private var failure: String? {
        connection.events.compactMap { if case .fail(_, _, let message) = $0 { message } else { nil } }.first
    }

    private func revokePins(through revision: Int64) {
        var batch = ResponseBatch()
        batch.revokedPinRevision = revision
        member.deliver(batch)
        loop.run()
    }

    @Test func eachPieceWaitsForTheClient() throws {
        try begin(.range, Self.range.serializedBytes())
        var pieces = 0
        while !connection.events.contains(.end(1)) {
            #expect(try !answerPart())
            service.drained(1, on: connection)
            try #require(try answerPart())
            pieces += 1
        }
        #expect(try Etcdserverpb_RangeResponse(serializedBytes: received) == real.range(Self.range) && pieces > 3)
        #expect(service.counters.finished(.range, .ok) == 1 && service.counters.bytesSent == received.count)
        #expect(connection.workBytes == 0)
    }

    /// Each first part is held without asking, so a burst must not get full windows.
    @Test(arguments: [false, true]) func theWindowsOfABurstStayWithinTheMemory(isChange: Bool) throws {
        let put = Etcdserverpb_RequestOp.with { $0.requestPut.key = Data("k".utf8) }
        let txn = Etcdserverpb_TxnRequest.with {
            $0.success = (isChange ? [put] : []) + [.with { $0.requestRange = Self.range }]
        }
        var calls = try (1...3000).map { call($0, .txn, try txn.serializedBytes()) }
        service.receive(&calls, on: connection)
        let partSizes = member.submissions.joined().map { Int($0.partSize) }
        #expect(partSizes.first == 1 << 20 && 2 * partSizes.reduce(0, +) < 384 << 20)
    }

    @Test func aSortedStreamIsOneMessageInPieces() throws {
        var range = Self.range
        range.sortTarget = .mod
        try begin(.rangeStream, range.serializedBytes())
        repeat { service.drained(1, on: connection) } while try answerPart()
        #expect(try Etcdserverpb_RangeStreamResponse(serializedBytes: received).rangeResponse == real.range(range))
    }

    @Test func aResponseWithARevokedPinIsReadAtOnceIfItFits() throws {
        try begin(.range, Self.range.serializedBytes())
        revokePins(through: real.store.currentRevision - 1)
        #expect(try !answerPart())
        connection.room = 50
        revokePins(through: real.store.currentRevision)
        #expect(try !answerPart())
        connection.room = .max
        revokePins(through: real.store.currentRevision)
        #expect(member.submissions.last?.last?.partSize == ClientRequest.unlimitedPartSize)
        while try answerPart() {}
        #expect(try Etcdserverpb_RangeResponse(serializedBytes: received) == real.range(Self.range))
        #expect(connection.events.contains(.end(1)))
    }

    /// Java's stubs take a call's first message for its result, and drop an error that follows it.
    @Test(arguments: 0..<16) func aResponseThatFailsStaysIncompleteAtEachDepth(after parts: Int) throws {
        let read = Etcdserverpb_RequestOp.with { $0.requestRange = Self.range }
        let txn = Etcdserverpb_TxnRequest.with {
            $0.success = [read, .with { $0.requestTxn.success = [read, read] }, read]
        }
        try begin(.txn, txn.serializedBytes())
        for _ in 0..<parts {
            service.drained(1, on: connection)
            try #require(try answerPart())
        }
        service.drained(1, on: connection)
        try answer(.failure(.compacted))
        for _ in 0..<4 { service.drained(1, on: connection) }
        #expect(try received.count < (real.txn(txn).serializedBytes() as [UInt8]).count)
        // A nested transaction goes through the log, like a change.
        #expect(failure?.hasPrefix("martlet: the change was applied") == true && connection.workBytes == 0)
    }

    @Test func aRangeThatFailsEndsWithTheMembersError() throws {
        try begin(.range, Self.range.serializedBytes())
        service.drained(1, on: connection)
        try answer(.failure(.compacted))
        #expect(try received.count < (real.range(Self.range).serializedBytes() as [UInt8]).count)
        #expect(failure == EtcdError.compacted.message && service.counters.finished(.range, .outOfRange) == 1)
    }
}
