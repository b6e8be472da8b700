import MartletClientAPI
import MartletEtcdProto
import MartletHTTP2
import MartletMemberCore
import MartletMemberRuntime
import NIOCore
import NIOEmbedded
import SwiftProtobuf
import Synchronization
import Testing

/// gRPC's health service: what clients hear of the server as a whole.
@Suite struct HealthServiceTests {
    private let loop = EmbeddedEventLoop()
    private let member = FakeMember()
    private let connection = FakeConnection(id: 1)

    private func start(_ service: CallService<FakeConnection>, _ stream: StreamID, _ method: Method, _ name: String) {
        let message = name.isEmpty ? [] : keyed(name)
        var calls = [call(stream, method, message)]
        service.receive(&calls, on: connection)
    }

    private func takeEvents() -> [FakeConnection.Event] {
        defer { connection.events = [] }
        return connection.events.filter { $0 != .flush }
    }

    @Test func saysAtOnceAndThenEachChange() {
        let service = makeService(loop, member)
        start(service, 1, .healthWatch, "")
        start(service, 3, .healthWatch, "etcdserverpb.KV")
        #expect(takeEvents() == [.send(1, [8, 1]), .send(3, [8, 3])])
        loop.advanceTime(by: .seconds(5))
        #expect(takeEvents() == [])

        // In quarantine a member refuses its clients.
        member.state.withLock { $0.servesClients = false }
        start(service, 5, .healthCheck, "")
        #expect(takeEvents() == [.respond(5, [8, 2])])
        loop.advanceTime(by: .seconds(5))
        #expect(takeEvents() == [.send(1, [8, 2])])
        member.state.withLock { $0.servesClients = true }
        loop.advanceTime(by: .seconds(5))
        #expect(takeEvents() == [.send(1, [8, 1])])

        service.cancelled(1, on: connection)
        member.state.withLock { $0.servesClients = false }
        loop.advanceTime(by: .seconds(5))
        #expect(takeEvents() == [])
        #expect(service.counters.finished(.healthWatch, .cancelled) == 1)
        #expect(member.submissions.isEmpty, "a busy member does not hold it up")
    }

    @Test func saysSoBeforeTheServerStops() {
        let service = makeService(loop, member)
        start(service, 1, .healthWatch, "")
        start(service, 3, .healthWatch, "other")
        _ = takeEvents()
        service.drain()
        #expect(takeEvents() == [.send(1, [8, 2]), .end(1), .end(3)])
        loop.advanceTime(by: .seconds(5))
        #expect(takeEvents() == [])
        start(service, 5, .healthWatch, "")
        #expect(takeEvents() == [.send(5, [8, 2]), .end(5)])
    }

    @Test func listsTheServices() throws {
        let service = makeService(loop, member)
        start(service, 1, .healthList, "")
        guard case .respond(1, let bytes)? = takeEvents().first else {
            Issue.record("no answer")
            return
        }
        let response = try Grpc_Health_V1_HealthListResponse(serializedBytes: bytes)
        #expect(response.statuses.mapValues(\.status) == ["": .serving])
    }
}
