import Foundation
import MartletClientAPI
import MartletEtcdProto
import MartletHTTP2
import MartletMemberCore
import MartletWatch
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
