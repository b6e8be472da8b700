import MartletClientAPI
import MartletEtcdProto
import MartletHTTP2
import MartletMemberCore
import NIOCore
import NIOEmbedded
import Synchronization
import Testing

/// Which error a call gets when several apply: that of etcd's first check.
@Suite struct ArrivalOrderTests {
    struct Case: Sendable, CustomTestStringConvertible {
        var state: MemberState
        var method: Method
        var message: [UInt8] = []
        var metadata: CallMetadata?
        /// Nil if the call goes on.
        var error: EtcdError?

        var testDescription: String { "\(method) \(message) at \(state.conditions)" }
    }

    private static let cutOff: MemberState = MemberState(.cutOff)
    private static let hasLeader: CallMetadata = CallMetadata(requiresLeader: true)
    private static let badVersion: CallMetadata = CallMetadata(requiresLeader: true, clientAPIVersion: [0xFF])

    /// An empty request is invalid for most of these; the others are not passed to the member.
    private static let methods: [Method] = [
        .range, .rangeStream, .put, .deleteRange, .memberAdd, .memberUpdate, .healthCheck, .healthWatch, .healthList,
        .watch, .leaseKeepAlive,
    ]

    private static let emptyRequests: [Case] = methods.flatMap { (method: Method) -> [Case] in
        [
            Case(state: cutOff, method: method, metadata: hasLeader, error: .noLeader),
            Case(state: cutOff, method: method, metadata: badVersion, error: .invalidClientAPIVersion),
        ]
    }

    private static let others: [Case] = [
        Case(state: .serving, method: .range, metadata: hasLeader, error: .emptyKey),
        Case(state: cutOff, method: .range, error: .emptyKey),
        Case(state: MemberState(.electing), method: .range, metadata: hasLeader, error: .noLeader),
        Case(state: MemberState(.electing), method: .range, message: keyed("k"), metadata: hasLeader),
        Case(state: MemberState(.electing), method: .watch, metadata: hasLeader),
        Case(state: MemberState(.replaying), method: .watch),
        Case(state: cutOff, method: .reflection, metadata: hasLeader),
        Case(state: cutOff, method: .put, message: [0xFF], metadata: hasLeader, error: .malformedRequest),
        Case(state: cutOff, method: .healthCheck, message: [0xFF], metadata: hasLeader, error: .malformedRequest),
        Case(state: cutOff, method: .rangeStream, message: [0xFF], metadata: hasLeader, error: .noLeader),
        Case(state: cutOff, method: .healthCheck),
    ]

    @Test(arguments: emptyRequests + others) func theFirstCheckDecides(each: Case) {
        let member: FakeMember = FakeMember()
        member.state.withLock { $0.currentState = each.state }
        let loop: EmbeddedEventLoop = EmbeddedEventLoop()
        let service: CallService<FakeConnection> = makeService(loop, member)
        let connection: FakeConnection = FakeConnection(id: 1)
        if each.method.isClientStream {
            var events: [StreamEvent] = [
                .opened(StreamingCall(stream: 1, method: each.method.rawValue, deadline: nil, metadata: each.metadata))
            ]
            service.receive(&events, on: connection)
        } else {
            var calls: [UnaryCall] = [call(1, each.method, each.message, metadata: each.metadata)]
            service.receive(&calls, on: connection)
        }
        let failures: [FakeConnection.Event] = connection.events.filter { if case .fail = $0 { true } else { false } }
        let expected: [FakeConnection.Event] = each.error.map { [.fail(1, $0.code.rawValue, $0.message)] } ?? []
        #expect(failures == expected)
        service.cancelled(1, on: connection)
        loop.advanceTime(by: .seconds(1))
    }

    @Test func theMemberChecksForALeaderToo() {
        let status: ClientRequest = ClientRequest(callID: 1, body: .status, requiresLeader: true)
        #expect(Self.cutOff.admission(of: status) == .refuse(.noLeader))
    }
}
