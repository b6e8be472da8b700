import Base
import Foundation
import MartletClientAPI
import MartletEtcdProto
import MartletHTTP2
import MartletMVCC
import MartletMemberCore
import MartletTenancy
import MartletWatch
import NIOCore
import NIOEmbedded
import SwiftProtobuf
import Synchronization
import Testing

/// Calls of the watch service on their way to the member.
@Suite struct WatchStreamTests {
    private let loop = EmbeddedEventLoop()
    private let member = FakeMember()
    private let connection = FakeConnection(id: 1)

    private func watch(_ service: CallService<FakeConnection>, stream: StreamID) throws {
        let request = Etcdserverpb_WatchRequest.with { $0.createRequest.key = Data("k".utf8) }
        let call = StreamingCall(stream: stream, method: Method.watch.rawValue, deadline: nil, metadata: nil)
        var events: [StreamEvent] = [.opened(call), .message(stream, try request.serializedBytes())]
        service.receive(&events, on: connection)
    }

    /// Answers the watch requests that the member has got, as a member with the tenant `k` does.
    /// - Returns: the number of those requests.
    private func answerWithTenant() throws -> Int {
        let tenant = try Tenant(name: "k", prefix: "k")
        let table = TenantTable([.init(key: tenant.key, value: tenant.encoded, created: 1, hasLease: false)])
        let header = ResponseHeader(clusterID: .init(1), memberID: .none, term: .zero)
        let requests: [ClientRequest] = member.submissions.flatMap { $0 }
        member.state.withLock { $0.submissions = [] }
        var batch = ResponseBatch()
        batch.watches = [.tenantsChanged(WatchTenants(table))]
        for request in requests {
            guard case .watch(.revision(let id, _, _)) = request.body else { continue }
            batch.watches.append(.answer(.revision(current: 1, compacted: -1, published: 1), to: id, header))
        }
        member.deliver(batch)
        loop.run()
        return requests.count
    }

    /// The embedded loop's time stands still unless the test advances it, so `run()` never passes a pause.
    @Test func aTenantCreatesManyWatchesInStepsWithPausesBetween() throws {
        let service = makeService(loop, member)
        try watch(service, stream: 1)
        #expect(try answerWithTenant() == 1)
        var events: [StreamEvent] = try (1...900).map { id in
            let request = Etcdserverpb_WatchRequest.with {
                $0.createRequest.key = Data("k".utf8)
                $0.createRequest.watchID = Int64(id)
            }
            return .message(1, try request.serializedBytes())
        }
        service.receive(&events, on: connection)
        #expect(connection.events.contains(.pause(1)))
        for _ in 0..<50 {
            #expect(try answerWithTenant() + answerWithTenant() <= 150)
            loop.advanceTime(by: .microseconds(100))
        }
        let created: [Int64] = try connection.events.compactMap { event in
            guard case .send(_, let bytes) = event else { return nil }
            return try Etcdserverpb_WatchResponse(serializedBytes: bytes).watchID
        }
        #expect(created == Array(0...900))
        #expect(connection.events.last { $0 == .pause(1) || $0 == .resume(1) } == .resume(1))
    }

    /// Its client had not yet heard of the shutdown, which would wait for it.
    @Test func oneThatComesDuringAShutdownEnds() throws {
        let service = makeService(loop, member)
        service.drain()
        try watch(service, stream: 1)
        #expect(connection.events.contains(.fail(1, EtcdError.stopped.code.rawValue, EtcdError.stopped.message)))
    }

    /// A member in quarantine serves no watches, whether or not their clients require a leader.
    @Test func allEnd() throws {
        let service = makeService(loop, member)
        try watch(service, stream: 1)
        try watch(service, stream: 3)
        #expect(member.submissions.flatMap { $0 }.count == 2)
        #expect(!connection.events.contains { if case .fail = $0 { true } else { false } })
        var batch = ResponseBatch()
        batch.watches = [.ended(.quarantined)]
        try #require(member.state.withLock { $0.sinks.last }).deliver(batch)
        loop.run()
        let error = EtcdError.quarantined
        for stream in [1, 3] as [StreamID] {
            #expect(connection.events.contains(.fail(stream, error.code.rawValue, error.message)))
        }
    }
}
