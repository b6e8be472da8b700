import Foundation
import HTTP2TestSupport
import MartletEtcdProto
import NIOCore
import NIOPosix
import SwiftProtobuf
import TestSupport
import Testing

/// Clients that send and never read, on both ports, while another client puts.
@Suite(.serialized, .needsOwnProcess) struct HostileConnectionTests {
    struct Flood: Sendable, CustomTestStringConvertible {
        var name: String
        var toPeerPort = false
        /// Sent once.
        var start: [UInt8] = []
        /// Sent again and again.
        var part: [UInt8]
        /// Whether each part needs a connection of its own. When the server ends one, another follows in any case.
        var isSentOnce = false
        var testDescription: String { name }
    }

    private static func requests(_ path: String) -> [UInt8] {
        Array(String(repeating: "GET \(path) HTTP/1.1\r\nHost: a\r\n\r\n", count: 1000).utf8)
    }

    private static let isSoak = ProcessInfo.processInfo.environment["MARTLET_SOAK"] != nil
    private static let duration = Duration.seconds(isSoak ? 20 : 2)

    /// One connection's worth of calls that are begun.
    private static func calls(_ behind: (UInt32) -> [UInt8]) -> [UInt8] {
        var bytes = Frame.hello
        for number in 0..<5000 as Range<UInt32> {
            let stream = 2 * number + 1
            bytes += Frame.headers(stream, Call.fields(path)) + behind(stream)
        }
        return bytes
    }

    private static func frames(_ frame: [UInt8]) -> [UInt8] { (0..<1000).flatMap { _ in frame } }

    /// Of each type of frame, behind a call that is open.
    private static let frameFloods = [
        Flood(
            name: "CONTINUATION", start: Frame.hello + Frame.headers(1, Call.fields(path), endHeaders: false),
            part: frames(Frame.continuation(1, [("a", "b")], endHeaders: false))),
        Flood(
            name: "HEADERS and RST_STREAM",
            part: calls { Frame.reset($0) }, isSentOnce: true),
        Flood(name: "PING", start: open, part: frames(Frame.ping())),
        Flood(name: "SETTINGS", start: open, part: frames(Frame.settings([(4, 100_000)]))),
        Flood(name: "HEADERS", part: calls { _ in [] }, isSentOnce: true),
        Flood(name: "DATA", start: open, part: frames(Frame.data(1, [0]))),
        Flood(name: "empty DATA", start: open, part: frames(Frame.data(1, []))),
        Flood(name: "PRIORITY", start: open, part: frames(Frame.priority(1))),
        Flood(name: "PUSH_PROMISE", start: open, part: frames(Frame.raw(type: 5, flags: 4, stream: 1, [0, 0, 0, 2]))),
        Flood(name: "GOAWAY", start: open, part: frames(Frame.goAway())),
        Flood(name: "WINDOW_UPDATE", start: open, part: frames(Frame.windowUpdate(0, 1))),
        Flood(
            name: "frames of an unknown type", start: open, part: frames(Frame.raw(type: 77, flags: 0, stream: 0, [1]))),
    ]

    private static let path = "/etcdserverpb.KV/Put"
    private static let open = Frame.hello + Frame.headers(1, Call.fields(path))

    static let floods =
        (isSoak ? frameFloods : Array(frameFloods.prefix(4))) + [
            Flood(name: "metrics, pipelined", part: requests("/metrics")),
            Flood(name: "unknown paths, pipelined", part: requests("/x")),
            Flood(name: "versions of a peer, pipelined", toPeerPort: true, part: requests("/version")),
            Flood(name: "unknown paths of a peer, pipelined", toPeerPort: true, part: requests("/x")),
        ]

    /// Without optimisation the requests that one read brings take the event loop seconds; `make soak` has a release
    /// build.
    private static let isOptimised = ProcessInfo.processInfo.environment["MARTLET_BINARY"] != nil

    @Test("They cost the member little memory, and others little time", arguments: floods)
    func neverReads(flood: Flood) async throws {
        guard let program = Programs.martlet(for: "clients that never read") else { return }
        try await withServer(program, arguments: MemberStopwatch.arguments) { server in
            let client = try await UnaryClient.connect(to: server)
            let put = KVRequest.put(.with { $0.key = Data("k".utf8) })
            for _ in 0..<10 { _ = try await client.call(put) }
            let before = try #require(server.residentBytes)

            var attackers: [Task<Void, Never>] = []
            for _ in 0..<4 {
                attackers.append(Task { await Self.attack(server, with: flood) })
            }
            var (latencies, most): ([Duration], Int) = ([], before)
            let start = ContinuousClock.now
            while ContinuousClock.now - start < Self.duration || latencies.count < 2 {
                let stopwatch = MemberStopwatch(server)
                if case .failure(_, let text) = try await client.call(put) { Issue.record("a put has failed: \(text)") }
                latencies.append(stopwatch.elapsed)
                most = max(most, server.residentBytes ?? 0)
            }
            for attacker in attackers { attacker.cancel() }
            latencies.sort()
            let slow = latencies[latencies.count * 99 / 100]
            print("flood of \(flood.name): \(latencies.count) puts, 99 % within \(slow), \((most - before) >> 20) MiB")
            #expect(latencies[latencies.count - 1] < (Self.isOptimised ? .seconds(1) : .seconds(10)))
            if Self.isOptimised { #expect(latencies.count > 30) }
            #expect(most - before < 64 << 20)
            for attacker in attackers { await attacker.value }
            await client.close()
        }
    }

    /// Sends parts as fast as the socket takes them, until the task is cancelled.
    private static func attack(_ server: TestServer, with flood: Flood) async {
        let port = flood.toPeerPort ? server.options.peerPort : server.options.clientPort
        while !Task.isCancelled {
            let connection = ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
                .channelOption(.autoRead, value: false).connect(host: "127.0.0.1", port: port)
            guard let channel = try? await connection.get() else { continue }
            await withTaskCancellationHandler {
                // The server may end the connection at any time.
                try? await channel.writeAndFlush(ByteBuffer(bytes: flood.start))
                let part = ByteBuffer(bytes: flood.part)
                repeat {
                    do { try await channel.writeAndFlush(part) } catch { break }
                } while !flood.isSentOnce && !Task.isCancelled
                try? await channel.close()
            } onCancel: {
                channel.close(promise: nil)
            }
        }
    }
}
