import Foundation
import MartletEtcdProto
import NIOCore
import NIOPosix
import SwiftProtobuf
import TestSupport
import Testing

/// Connections that nobody uses, more than the process may open files for: the member keeps what it needs for itself
/// and for those that are connected.
@Suite(.serialized, .needsOwnProcess) struct IdleConnectionTests {
    private static let purpose = "idle connections at a low limit of open files"
    /// Soft and hard limit of the server; etcd needs more than 150.
    private static let fileLimit = 300

    /// A member whose process may open `fileLimit` files and cannot raise that.
    private func withLimitedMember(
        _ program: ServerProgram, security: TestSecurity? = nil, _ body: (TestServer) async throws -> Void
    ) async throws {
        let directory = try PackageFiles.temporaryDirectory("member")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        var options = TestServer.Options(dataDirectory: directory + "/data")
        options.wrapper = ["/bin/sh", "-c", "ulimit -n \(Self.fileLimit) && exec \"$@\"", "sh"]
        options.security = security
        let server = try await TestServer.start(program, options)
        do {
            try await body(server)
        } catch {
            await server.crash()
            throw error
        }
        #expect(await server.stop()?.status == ChildProcess.Signal.terminate.rawValue)
    }

    private func connect(_ count: Int, to port: Int) async throws -> [any Channel] {
        var channels: [any Channel] = []
        for _ in 0..<count {
            channels.append(
                try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
                    .connect(host: "127.0.0.1", port: port).get())
        }
        return channels
    }

    private func put(_ client: UnaryClient, bytes: Int) async throws {
        let request = KVRequest.put(
            .with { put in
                put.key = Data("k".utf8)
                put.value = Data(count: bytes)
            })
        guard case .message = try await client.call(request.path, request.bytes()) else {
            Issue.record("a put has failed")
            return
        }
    }

    @Test(
        "Puts go on, the log gets new segments, no core is busy, and there is room again later",
        arguments: [false, true])
    func idleConnections(secure: Bool) async throws {
        guard let program = Programs.martlet(for: Self.purpose) else { return }
        let directory = try PackageFiles.temporaryDirectory("tls")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        var security: TestSecurity?
        if secure {
            guard let authority = try await TestAuthority.make(in: directory, for: Self.purpose) else { return }
            security = TestSecurity(
                authority: authority.certificate, server: try await authority.issue("server", commonName: "server"),
                client: try await authority.issue("client", commonName: "client"))
        }
        try await withLimitedMember(program, security: security) { server in
            let client = try await UnaryClient.connect(to: server)
            try await put(client, bytes: 1)
            // With TLS their handshakes never end.
            let idle = try await connect(400, to: server.options.clientPort)
            let idlePeers = try await connect(400, to: server.options.peerPort)
            #expect(await becomesTrue { server.log.ranges(of: "too many connections").count >= 2 })
            let before = try #require(server.processorTime)
            try await Task.sleep(for: .seconds(2))
            let after = try #require(server.processorTime)
            #expect(after - before < .milliseconds(400))

            // More than a segment of 64 MiB.
            for _ in 0..<70 { try await put(client, bytes: 1 << 20) }
            let names = try FileManager.default.contentsOfDirectory(
                atPath: server.options.dataDirectory + "/member/wal")
            #expect(names.contains { $0.hasPrefix("0000000000000001-") })
            #expect(server.isRunning)
            #expect(server.log.split(separator: "\n").count { $0.contains("too many connections") } == 2)

            // Some handshakes have taken too long meanwhile.
            for channel in idle + idlePeers { try? await channel.close() }
            let late = try await UnaryClient.connect(to: server)
            let stopwatch = MemberStopwatch(server)
            try await put(late, bytes: 1)
            #expect(stopwatch.elapsed < .seconds(2))
            await late.close()
            await client.close()
        }
    }

    private static let prlimit = "/usr/bin/prlimit"

    /// Sets the soft limit of a process that runs.
    private func limitFiles(of server: TestServer, to limit: Substring) async throws {
        let result = try await Subprocess.run(Self.prlimit, ["--pid", "\(server.pid)", "--nofile=\(limit):"])
        #expect(result.status == 0, "\(result.errorText)")
    }

    /// Soft and hard limit, as they are written.
    private func limits(of server: TestServer) throws -> [Substring] {
        let text = try String(contentsOfFile: "/proc/\(server.pid)/limits", encoding: .utf8)
        let line = try #require(text.split(separator: "\n").first { $0.hasPrefix("Max open files") })
        return Array(line.split(separator: " ")[3...4])
    }

    @Test("A process that has no files left waits for some instead of asking for ever")
    func noFilesLeft() async throws {
        guard let program = Programs.martlet(for: Self.purpose) else { return }
        guard FileManager.default.isExecutableFile(atPath: Self.prlimit) else {
            Skip.test("a process without files (no prlimit; get it with `apt-get install util-linux`)")
            return
        }
        try await withServer(program) { server in
            let client = try await UnaryClient.connect(to: server)
            // Only a response shows that the member has accepted the connection.
            try await put(client, bytes: 1)
            try await limitFiles(of: server, to: "10")
            let waiting = try await connect(3, to: server.options.clientPort)
            #expect(await becomesTrue { server.log.contains("cannot accept connections") })
            let before = try #require(server.processorTime)
            try await Task.sleep(for: .seconds(2))
            let after = try #require(server.processorTime)
            #expect(after - before < .milliseconds(400))
            try await put(client, bytes: 1)

            try await limitFiles(of: server, to: try limits(of: server)[1])
            let late = try await UnaryClient.connect(to: server)
            try await put(late, bytes: 1)
            await late.close()
            await client.close()
            for channel in waiting { try await channel.close() }
        }
    }

    @Test("The soft limit is raised to the hard one")
    func raisesTheSoftLimit() async throws {
        guard let program = Programs.martlet(for: Self.purpose) else { return }
        let directory = try PackageFiles.temporaryDirectory("member")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        var options = TestServer.Options(dataDirectory: directory + "/data")
        options.wrapper = ["/bin/sh", "-c", "ulimit -Sn 256 && ulimit -Hn 900 && exec \"$@\"", "sh"]
        let server = try await TestServer.start(program, options)
        #expect(try limits(of: server) == ["900", "900"])
        await server.stop()
    }
}
