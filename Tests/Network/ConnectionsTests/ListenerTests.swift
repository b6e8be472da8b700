import Foundation
import Glibc
import Logging
import LoggingTestSupport
import MartletConnections
import NIOCore
import NIOPosix
import Synchronization
import TestSupport
import Testing

@Suite(.needsOwnProcess) struct ListenerTests {
    private struct Listening {
        var port: Int
        var channel: any Channel
        var accepted: Accepted
        var limit: ConnectionLimit
    }

    private final class Accepted: Sendable {
        private let channels = Mutex<[any Channel]>([])
        var all: [any Channel] { channels.withLock { $0 } }
        func note(_ channel: any Channel) { channels.withLock { $0.append(channel) } }

        func wait(for count: Int) async throws {
            _ = await becomesTrue { all.count >= count }
            try #require(all.count == count)
        }
    }

    private func withListener(
        loops: Int, limit: ConnectionLimit = ConnectionLimit(maximum: 1000), _ body: (Listening) async throws -> Void
    ) async throws {
        let group = MultiThreadedEventLoopGroup(numberOfThreads: loops)
        let accepted = Accepted()
        let listener = Listener(group: group, limit: limit)
        let channel = try await listener.bind(accepted: { accepted.note($0) }) {
            $0.bind(host: "127.0.0.1", port: 0)
        }.get()
        let port = try #require(channel.localAddress?.port)
        try await body(Listening(port: port, channel: channel, accepted: accepted, limit: limit))
        try await channel.close()
        try await group.shutdownGracefully()
    }

    private func connect(_ port: Int) async throws -> any Channel {
        try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .connect(host: "127.0.0.1", port: port).get()
    }

    @Test func connectionsWaitInTheKernelWhileALoopIsBehind() async throws {
        try await withListener(loops: 2) { listening in
            var clients = [try await connect(listening.port), try await connect(listening.port)]
            try await listening.accepted.wait(for: 2)
            let other = try #require(listening.accepted.all.first { $0.eventLoop !== listening.channel.eventLoop })
            let gate = DispatchSemaphore(value: 0)
            other.eventLoop.execute { gate.wait() }
            for _ in 0..<100 { clients.append(try await connect(listening.port)) }
            try await Task.sleep(for: .milliseconds(200))
            // Half of all would be the listening loop's.
            #expect(listening.accepted.all.count < 25)
            gate.signal()
            try await listening.accepted.wait(for: 102)
            for client in clients { try await client.close() }
        }
    }

    @Test("As many connections may wait as the kernel allows", arguments: [1, 3]) func backlog(loops: Int) async throws
    {
        let text = try String(contentsOfFile: "/proc/sys/net/core/somaxconn", encoding: .utf8)
        let allowed = try #require(UInt32(text.split(separator: "\n")[0]))
        try await withListener(loops: loops) { listening in
            let channel = listening.channel
            let backlog = try await channel.eventLoop.submit {
                try channel.pipeline.syncOperations.withUnsafeTransportIfAvailable(of: NIOBSDSocket.Handle.self) {
                    // What `ss -l` shows as Send-Q: tcpi_sacked of `tcp_info`, its 8th word.
                    var info = [UInt32](repeating: 0, count: 26)
                    var size = socklen_t(info.count * 4)
                    return getsockopt($0, Int32(IPPROTO_TCP), TCP_INFO, &info, &size) == 0 ? info[7] : 0
                }
            }.get()
            #expect(backlog == min(65_535, allowed))
        }
    }

    @Test("Above the limit connections wait until others are closed, and the log says so once")
    func limit() async throws {
        let log = RecordedLog()
        let limit = ConnectionLimit(maximum: 5, logger: Logger(label: "test") { _ in log })
        try await withListener(loops: 2, limit: limit) { listening in
            var clients: [any Channel] = []
            for _ in 0..<20 { clients.append(try await connect(listening.port)) }
            try await listening.accepted.wait(for: 5)
            try await Task.sleep(for: .milliseconds(300))
            #expect(listening.accepted.all.count == 5)
            for count in 1...3 {
                try await listening.accepted.all[count].close()
                try await listening.accepted.wait(for: 5 + count)
                try await Task.sleep(for: .milliseconds(300))
                #expect(limit.count == 5)
            }
            for client in clients { try? await client.close() }
            try await listening.accepted.wait(for: 20)
            let client = try await connect(listening.port)
            try await listening.accepted.wait(for: 21)
            try await client.close()
        }
        #expect(log.lines(with: "too many connections").count == 1)
    }

    /// NIO says of a task for an ended loop that it will end the process one day.
    @Test("When an event loop has ended the listener asks it for nothing") func endedLoops() async throws {
        let result = await #expect(
            processExitsWith: .success, observing: [\.standardOutputContent, \.standardErrorContent]
        ) {
            let group = MultiThreadedEventLoopGroup(numberOfThreads: 2)
            let listener = Listener(group: group, limit: ConnectionLimit(maximum: 2))
            let accepted = Mutex<[any Channel]>([])
            let note: @Sendable (any Channel) -> Void = { channel in accepted.withLock { $0.append(channel) } }
            let channel = try await listener.bind(accepted: note) { $0.bind(host: "127.0.0.1", port: 0) }.get()
            let port = try #require(channel.localAddress?.port)
            // One connection for each loop; the listener is paused when they end.
            for _ in 0..<2 {
                _ = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
                    .connect(host: "127.0.0.1", port: port).get()
            }
            guard await becomesTrue({ accepted.withLock { $0.count { $0.isActive } } == 2 }) else { return }
            // The hand-over of a connection ends with a task on the listener's loop.
            for loop in Array(group.makeIterator()) + [channel.eventLoop] { try await loop.submit {}.get() }
            try await group.shutdownGracefully()
            try await Task.sleep(for: .milliseconds(100))
            print("ended")
        }
        let output = (result?.standardOutputContent ?? []) + (result?.standardErrorContent ?? [])
        let text = String(decoding: output, as: UTF8.self)
        #expect(text.contains("ended"))
        #expect(!text.contains("EventLoop"), "\(text)")
    }

    @Test("When the system has no room the listener pauses instead of trying for ever", arguments: [EMFILE, ENFILE])
    func noFiles(code: Int32) async throws {
        let log = RecordedLog()
        let limit = ConnectionLimit(maximum: 100, logger: Logger(label: "test") { _ in log })
        try await withListener(loops: 2, limit: limit) { listening in
            let channel = listening.channel
            let start = ContinuousClock.now
            try await channel.eventLoop.submit {
                channel.pipeline.syncOperations.fireErrorCaught(IOError(errnoCode: code, reason: "accept"))
            }.get()
            let client = try await connect(listening.port)
            try await listening.accepted.wait(for: 1)
            #expect(ContinuousClock.now - start > .milliseconds(30))
            try await client.close()
        }
        #expect(log.lines(with: "cannot accept connections").count == 1)
    }
}
