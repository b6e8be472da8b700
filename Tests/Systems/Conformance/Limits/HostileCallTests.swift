import Foundation
import MartletEtcdProto
import NIOCore
import SwiftProtobuf
import TestSupport
import Testing

/// Clients that send what no library does, on both ports of a member, while another one puts.
@Suite(.serialized, .needsOwnProcess) struct HostileCallTests {
    private static let environment = ProcessInfo.processInfo.environment
    private static let isSoak = environment["MARTLET_SOAK"] != nil
    /// Without optimisation everything takes longer; `make soak` has a release build.
    private static let isOptimised = environment["MARTLET_BINARY"] != nil
    /// `MARTLET_SEED=7` runs that one alone.
    private static let seeds: Range<UInt64> =
        environment["MARTLET_SEED"].flatMap { UInt64($0) }.map { $0..<$0 + 1 } ?? 0..<(isSoak ? 30 : 2)

    /// Hostile clients at the same time. Every other one talks to the peer port, every fourth one never reads.
    private static let callers = 8
    /// What each of them does.
    private static let moves = isSoak ? 10_000 : 2_000

    @Test("A member survives them, in little memory, and other clients hardly notice", arguments: seeds)
    func survives(seed: UInt64) async throws {
        guard let program = Programs.martlet(for: "hostile calls") else { return }
        try await withServer(program, arguments: ["--peer-grpc"] + MemberStopwatch.arguments) { server in
            let client = try await UnaryClient.connect(to: server)
            let put = KVRequest.put(.with { $0.key = Data("polite".utf8) })
            for _ in 0..<10 { _ = try await client.call(put) }
            let before = try #require(server.residentBytes)

            let ports = [server.options.clientPort, server.options.peerPort]
            async let hostile: Void = withThrowingTaskGroup(of: Void.self) { group in
                for caller in 0..<Self.callers {
                    group.addTask {
                        var hostile = HostileCaller(seed: seed << 8 | UInt64(caller))
                        try await Self.act(&hostile, port: ports[caller % 2], reads: caller % 4 != 3)
                    }
                }
                try await group.waitForAll()
            }
            let polite = Task {
                var slowest = Duration.zero
                while !Task.isCancelled {
                    let stopwatch = MemberStopwatch(server)
                    guard case .message = try await client.call(put.path, put.bytes()) else { return Duration?.none }
                    slowest = max(slowest, stopwatch.elapsed)
                }
                return slowest
            }
            defer { polite.cancel() }
            try await hostile
            polite.cancel()
            let slowest = try #require(try await polite.value, "a put was refused, seed \(seed)")
            #expect(slowest < (Self.isOptimised ? .seconds(1) : .seconds(5)), "seed \(seed)")
            #expect(server.isRunning, "seed \(seed): \(server.lastLines(5))")
            let after = try #require(server.residentBytes)
            #expect(after - before < 256 << 20, "seed \(seed)")
            await client.close()
        }
    }

    /// One connection after the other, each until the server ends it or the client has had enough.
    private static func act(_ caller: inout HostileCaller, port: Int, reads: Bool) async throws {
        var moves = Self.moves
        while moves > 0 {
            let socket = try await FrameSocket.connect(port: port, reads: reads)
            socket.send(caller.hello())
            while moves > 0, socket.channel.isActive, !caller.leaves() {
                var part: [UInt8] = []
                for _ in 0..<20 { part += caller.next() }
                moves -= 20
                socket.send(part)
                // So that the server reads in between, most of the time.
                if moves % 60 != 0 { try await Task.sleep(for: .milliseconds(1)) }
            }
            socket.channel.close(promise: nil)
        }
    }
}
