import MartletClientAPI
import MartletEtcdProto
import MartletMemberCore
import NIOEmbedded
import Testing

/// Calls of the cluster and maintenance services on their way to the member.
@Suite struct ClusterRequestTests {
    private let loop = EmbeddedEventLoop()
    private let member = FakeMember()

    private func receive(_ method: Method, _ message: [UInt8]) -> FakeConnection {
        let connection = FakeConnection(id: 1)
        var calls = [call(1, method, message)]
        makeService(loop, member).receive(&calls, on: connection)
        return connection
    }

    private static func urls(_ field: Int, _ urls: String...) -> [UInt8] {
        var bytes: [UInt8] = []
        for url in urls { Wire.appendBytesField(field, url.utf8, to: &bytes) }
        return bytes
    }

    static let requests: [(method: Method, message: [UInt8], body: String)] = [
        (.memberList, [], "memberList(linearizable: false)"),
        (.memberList, [0x08, 0, 0x08, 1], "memberList(linearizable: true)"),
        (
            .memberAdd, urls(1, "http://b:1", "http://a:1") + [0x10, 1],
            #"memberAdd(peerURLs: ["http://a:1", "http://b:1"], isLearner: true)"#
        ),
        (
            .memberUpdate, [0x08, 0x1A] + urls(2, "http://b:1", "http://a:1"),
            #"memberUpdate(1a, peerURLs: ["http://b:1", "http://a:1"])"#
        ),
        (.memberRemove, [0x08, 0x1A], "memberRemove(1a)"),
        (.memberPromote, [0x08, 0x1A], "memberPromote(1a, forwarded: false, token: nil)"),
        (.moveLeader, [0x08, 0x1A], "moveLeader(to: 1a)"),
        (.hashKV, [0x08, 7], "hashKV([8, 7])"),
        // An unknown field.
        (.status, [0x0A, 0], "status"),
    ]

    @Test(arguments: requests) func accepted(method: Method, message: [UInt8], body: String) throws {
        let connection = receive(method, message)
        #expect(connection.events.isEmpty)
        let request = try #require(member.submissions.first?.first)
        #expect("\(request.body)" == body)
    }

    /// A known field of another wire type, an incomplete field, and members without valid URLs.
    static let refusals: [(method: Method, message: [UInt8], error: EtcdError)] = [
        (.memberList, [0x0A, 0], .malformedRequest), (.memberRemove, [0x0A, 0], .malformedRequest),
        (.memberAdd, [0x08, 1], .malformedRequest), (.hashKV, [0x0A, 0], .malformedRequest),
        (.status, [0x0A], .malformedRequest), (.memberAdd, [], .badMemberURLs),
        (.memberAdd, urls(1, "http://a:1", "a"), .badMemberURLs), (.memberUpdate, [0x08, 1], .badMemberURLs),
    ]

    @Test(arguments: refusals) func refused(method: Method, message: [UInt8], error: EtcdError) {
        let connection = receive(method, message)
        #expect(connection.events == [.fail(1, error.code.rawValue, error.message)])
        #expect(member.submissions.isEmpty)
    }
}
