import Base
import MartletAdmission
import MartletClientAPI
import MartletEtcdProto
import MartletHTTP2
import MartletMemberCore
import NIOCore
import NIOEmbedded
import Testing

/// A client may pair the responses of `LeaseKeepAlive` with its requests by their position.
@Suite struct RenewalOrderTests {
    private let member = FakeMember()
    private let opened = StreamEvent.opened(
        StreamingCall(stream: 1, method: Method.leaseKeepAlive.rawValue, deadline: nil, metadata: nil))

    @Test(arguments: 0...10) func responsesKeepTheOrder(failing: Int) {
        let (loop, connection) = (EmbeddedEventLoop(), FakeConnection(id: 1))
        let service = makeService(loop, member)
        var events = [opened] + (1...10).map { StreamEvent.message(1, [8, $0]) } + [.halfClosed(1)]
        service.receive(&events, on: connection)
        var random = SeededGenerator(seed: UInt64(failing))
        for (index, request) in member.submissions[0].enumerated().shuffled(using: &random) {
            member.answer([(request.callID, index == failing ? .failure(.timeout) : .success([UInt8(index)]))])
            loop.run()
        }
        let error = EtcdError.timeout
        let end: FakeConnection.Event = failing < 10 ? .fail(1, error.code.rawValue, error.message) : .end(1)
        let expected = (0..<failing).map { FakeConnection.Event.send(1, [UInt8($0)]) } + [end]
        #expect(connection.events.filter { $0 != .flush } == expected)
        withExtendedLifetime(service) { loop.advanceTime(by: .seconds(1)) }
    }

    @Test func waitingResponsesPauseTheirStream() {
        let (loop, connection) = (EmbeddedEventLoop(), FakeConnection(id: 1))
        let service = makeService(loop, member)
        for number in 0..<ClientLimits.renewalsPerLoop {
            var events = (number == 0 ? [opened] : []) + [.message(1, [8, 1])]
            service.receive(&events, on: connection)
            if number > 0 { member.answer([(member.submissions[number][0].callID, .success([]))]) }
            loop.run()
        }
        #expect(connection.events.filter { $0 != .flush } == [.pause(1)])
        member.answer([(member.submissions[0][0].callID, .success([]))])
        withExtendedLifetime(service) { loop.advanceTime(by: .seconds(1)) }
        #expect(connection.events.contains(.resume(1)))
    }

    @Test func eachStreamIsAClient() {
        let service = makeService(EmbeddedEventLoop(), member)
        let second = StreamingCall(stream: 3, method: Method.leaseKeepAlive.rawValue, deadline: nil, metadata: nil)
        var events = [opened, .opened(second), .message(1, [8, 1]), .message(3, [8, 1]), .message(1, [8, 2])]
        service.receive(&events, on: FakeConnection(id: 1))
        let clients = member.submissions[0].map(\.client)
        #expect(clients[0] == clients[2] && clients[0] != clients[1])
    }
}
