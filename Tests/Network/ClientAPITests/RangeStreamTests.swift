import MartletClientAPI
import MartletEtcdProto
import MartletHTTP2
import MartletMVCC
import MartletMemberCore
import MartletMemberRuntime
import NIOCore
import NIOEmbedded
import StoreTestSupport
import SwiftProtobuf
import Synchronization
import TestSupport
import Testing

/// A streamed range between the member and a connection: one message at a time, and only when the client has taken the
/// one before.
@Suite(.needsOwnProcess) struct RangeStreamTests {
    private let loop = EmbeddedEventLoop()
    private let member = FakeMember()
    private let connection = FakeConnection(id: 1)

    private func start(
        _ service: CallService<FakeConnection>, _ message: [UInt8] = keyed("k"), deadline: NIODeadline? = nil
    ) {
        var calls = [call(1, .rangeStream, message, deadline: deadline)]
        service.receive(&calls, on: connection)
    }

    /// Answers what the member was asked last.
    private func answer(_ result: Result<[UInt8], EtcdError>, next: RangeCursor? = nil) throws {
        member.answer([(try #require(member.submissions.last?.last).callID, result)], next: next)
        loop.run()
    }

    private func takeEvents() -> [FakeConnection.Event] {
        defer { connection.events = [] }
        return connection.events.filter { $0 != .flush }
    }

    private func cursor() throws -> RangeCursor { try TestStore().store.beginStream(keyed("k")) }

    @Test func readsWhenTheClientHasTakenWhatThereWas() throws {
        let service = makeService(loop, member)
        let cursor = try cursor()
        start(service, deadline: .now() + TimeAmount(patience))
        guard case .rangeStream(keyed("k"))? = member.submissions.last?.last?.body else {
            Issue.record("\(member.submissions)")
            return
        }
        try answer(.success([1]), next: cursor)
        #expect(takeEvents() == [.send(1, [1])])
        #expect(member.submissions.count == 1 && service.callsInFlight == 0)

        service.drained(1, on: connection)
        #expect(member.submissions.count == 2)
        guard case .rangePart(let asked)? = member.submissions.last?.last?.body else {
            Issue.record("\(member.submissions)")
            return
        }
        #expect(asked === cursor)
        #expect(member.submissions[1][0].deadline == member.submissions[0][0].deadline)
        // Twice would be two messages in memory.
        service.drained(1, on: connection)
        #expect(member.submissions.count == 2)

        // One that found nothing yet is not sent; the next is asked for at once.
        try answer(.success([]), next: cursor)
        #expect(takeEvents() == [])
        #expect(member.submissions.count == 3)
        try answer(.success([2, 3]))
        #expect(takeEvents() == [.send(1, [2, 3]), .end(1)])
        service.drained(1, on: connection)
        #expect(member.submissions.count == 3 && service.callsInFlight == 0)
        #expect(service.counters.finished(.rangeStream, .ok) == 1)
        #expect(service.counters.bytesSent == 3)
    }

    @Test func endsWithTheMembersError() throws {
        let service = makeService(loop, member)
        start(service)
        try answer(.success([1]), next: cursor())
        service.drained(1, on: connection)
        try answer(.failure(.compacted))
        #expect(takeEvents() == [.send(1, [1]), .fail(1, 11, EtcdError.compacted.message)])
        #expect(service.counters.finished(.rangeStream, .outOfRange) == 1)

        start(service)
        try answer(.success([1]), next: cursor())
        // A member without room for requests only delays the next part.
        member.state.withLock { $0.isFull = true }
        service.drained(1, on: connection)
        #expect(takeEvents() == [.send(1, [1])] && service.callsInFlight == 0)
        member.state.withLock { $0.isFull = false }
        loop.advanceTime(by: .seconds(1))
        try answer(.success([2]))
        #expect(takeEvents() == [.send(1, [2]), .end(1)])
    }

    /// `etcdctl get --stream --sort-by=CREATE`: etcd sends another order as one message.
    @Test func sendsSortedRangesAtOnce() throws {
        let service = makeService(loop, member)
        let request = keyed("k") + [0x30, 0x02]
        start(service, request)
        guard case .range(request)? = member.submissions.last?.last?.body else {
            Issue.record("\(member.submissions)")
            return
        }
        try answer(.success([1, 2]))
        #expect(takeEvents() == [.send(1, [0x0A, 2, 1, 2]), .end(1)])
        #expect(member.submissions.count == 1 && service.callsInFlight == 0)
        #expect(service.counters.finished(.rangeStream, .ok) == 1)
    }

    /// Whoever is slow costs nothing after he is gone.
    @Test func endsWithItsCall() throws {
        let service = makeService(loop, member)
        start(service)
        try answer(.success([1]), next: cursor())
        service.cancelled(1, on: connection)
        service.drained(1, on: connection)
        #expect(member.submissions.count == 1)
        #expect(service.counters.finished(.rangeStream, .cancelled) == 1)

        // While the member reads.
        start(service)
        try answer(.success([1]), next: cursor())
        service.drained(1, on: connection)
        service.cancelled(1, on: connection)
        _ = takeEvents()
        try answer(.success([2]), next: cursor())
        #expect(takeEvents() == [])
        service.drained(1, on: connection)
        #expect(member.submissions.count == 3)
        #expect(service.counters.finished(.rangeStream, .cancelled) == 2)

        start(service, deadline: .now() - .seconds(1))
        try answer(.success([1]), next: cursor())
        service.cancelled(1, on: connection)
        #expect(service.counters.finished(.rangeStream, .deadlineExceeded) == 1)
    }

    @Test func refusesWhatEtcdDoesNotStream() {
        let service = makeService(loop, member)
        let key = keyed("k")
        for (message, error) in [
            ([], EtcdError.emptyKey), (key + [0x28, 0x09], .invalidSortOption),
            (key + [0x28, 0x02], .streamCannotSort),
            (key + [0x28, 0x01, 0x30, 0x01], .streamCannotSort), (key + [0x28, 0x02, 0x30, 0x01], .streamCannotSort),
            (key + [0x50, 0x01], .streamCannotFilter), (key + [0x68, 0x01], .streamCannotFilter),
        ] {
            start(service, message)
            #expect(takeEvents() == [.fail(1, error.code.rawValue, error.message)])
        }
        #expect(EtcdError.streamCannotSort.message == "RangeStream does not support custom sort orders")
        #expect(EtcdError.streamCannotFilter.message == "RangeStream does not support revision filters")
        #expect(member.submissions.isEmpty)
        start(service, key + [0x28, 0x01])
        #expect(member.submissions.count == 1)
    }
}
