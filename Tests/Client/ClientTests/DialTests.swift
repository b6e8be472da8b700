import Logging
import LoggingTestSupport
import MartletClient
import NIOCore
import NIOPosix
import TestSupport
import Testing

/// Which address a name leads to, and which calls are repeated when a connection ends.
@Suite(.needsOwnProcess) struct DialTests {
    private struct Unknown: Error {}

    /// The addresses of `member.test`.
    private let record = Locked<[String]>([])
    private let log = RecordedLog()

    private func withNamedClient(port: Int, _ body: (EtcdClient) async throws -> Void) async throws {
        var configuration = withoutKeepalive(["member.test:\(port)"])
        configuration.timeout = patience
        configuration.resolver = { [record] name in
            guard name == "member.test", case let found = record.value, !found.isEmpty else { throw Unknown() }
            return found
        }
        try await EtcdClient.withClient(configuration, logger: Logger(label: "client") { [log] _ in log }, body)
    }

    /// Accepts connections, and says nothing.
    private func listenSilently(at host: String, port: Int, accepted: Locked<Int>) async throws -> any Channel {
        try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton).childChannelInitializer { channel in
            accepted.change { $0 += 1 }
            return channel.eventLoop.makeSucceededVoidFuture()
        }.bind(host: host, port: port).get()
    }

    /// Starts a server that allows one call at a time. It answers the first call of a connection with the frames of
    /// `script`, and then closes the connection.
    private func listenForOneCall(port: Int, _ script: @escaping @Sendable (Frame) -> [Frame]) async throws
        -> ScriptedServer
    {
        try await ScriptedServer(host: "127.0.0.2", port: port, maxStreams: 1) { frame, client in
            guard frame.kind == .headers, frame.stream == 1 else { return }
            client.send(script(frame))
            // The server closes only its own half, so that no reset overtakes the frames.
            client.close(mode: .output, promise: nil)
        }
    }

    enum Ending: CaseIterable { case goAwayBelow, refusal, goAwayAbove, cancellation, close }

    @Test func onlyAChangeThatTheServerHasNotTakenIsRepeated() async throws {
        try await withCluster(.martlet) { members, direct in
            let port = members[0].options.clientPort
            let (current, calls) = (Locked(Ending.close), Locked<[String?]>([]))
            let server = try await listenForOneCall(port: port) { [record] request in
                record.change { $0 = ["127.0.0.1"] }
                calls.change { $0.append(request.fields[":authority"]) }
                return switch current.value {
                case .goAwayBelow: [.goAway(last: 0)]
                case .refusal: [.reset(request.stream, code: 7), .goAway(last: request.stream)]
                case .goAwayAbove: [.goAway(last: request.stream)]
                case .cancellation: [.reset(request.stream, code: 8)]
                case .close: []
                }
            }
            defer { server.close() }
            for ending in Ending.allCases {
                current.change { $0 = ending }
                record.change { $0 = ["127.0.0.2"] }
                let key = ByteString("\(ending)")
                try await withNamedClient(port: port) { client in
                    if [.goAwayBelow, .refusal].contains(ending) {
                        try await client.put(key, "")
                        #expect(try await direct.get(key)?.version == 1)
                    } else {
                        #expect(await failure { try await client.put(key, "") }?.isOutcomeUnknown == true, "\(ending)")
                        #expect(try await client.get(key) == nil)
                    }
                }
            }
            #expect(calls.value == Ending.allCases.map { _ in "member.test:\(port)" })
        }
    }

    /// All but the first wait for a free stream when the connection closes, or the server declines them all.
    @Test(arguments: [false, true]) func changesThatHaveNotLeftAreRepeated(goesAway: Bool) async throws {
        try await withCluster(.martlet) { members, direct in
            let port = members[0].options.clientPort
            let server = try await listenForOneCall(port: port) { [record] _ in
                record.change { $0 = ["127.0.0.1"] }
                return goesAway ? [.goAway(last: 0)] : []
            }
            defer { server.close() }
            record.change { $0 = ["127.0.0.2"] }
            try await withNamedClient(port: port) { client in
                await withDiscardingTaskGroup { group in
                    for _ in 0..<20 { group.addTask { _ = try? await client.put("k", "") } }
                }
            }
            #expect(try await direct.get("k")?.version == (goesAway ? 20 : 19))
        }
    }

    @Test func addressesThatRefuseOrSayNothingArePassedOver() async throws {
        try await withCluster(.martlet) { members, _ in
            let (port, accepted) = (members[0].options.clientPort, Locked(0))
            let silent = try await listenSilently(at: "127.0.0.2", port: port, accepted: accepted)
            defer { silent.close(promise: nil) }
            record.change { $0 = ["127.0.0.3", "127.0.0.2", "127.0.0.1"] }
            try await withNamedClient(port: port) { try await $0.put("k", "") }
            try await eventually { accepted.value == 1 }

            // The record changes while the dial waits.
            record.change { $0 = ["127.0.0.2"] }
            try await withNamedClient(port: port) { client in
                try await eventually { accepted.value == 2 }
                record.change { $0 = ["127.0.0.1"] }
                try await client.put("k", "")
            }
            #expect(accepted.value == 2)
        }
    }

    @Test func aMirrorThatCannotBeginWarnsOnceAndLogsItsRecovery() async throws {
        try await withCluster(.martlet) { members, _ in
            record.change { $0 = ["127.0.0.3"] }
            try await withNamedClient(port: members[0].options.clientPort) { client in
                let mirror = Reading(client.mirror(.all))
                try await eventually { !log.lines(with: "all endpoints fail").isEmpty }
                record.change { $0 = [] }
                try await eventually {
                    await failure { _ = try await client.withTimeout(.milliseconds(200)).get("k") }?.message
                        .contains("Unknown") == true
                }
                #expect(log.lines(with: "serves again").isEmpty)
                record.change { $0 = ["127.0.0.1"] }
                try await eventually { mirror.last != nil }
                #expect(log.lines(with: "all endpoints fail").map { $0.contains("refused") } == [true])
                #expect(log.lines(with: "serves again").count == 1)
            }
        }
    }
}
