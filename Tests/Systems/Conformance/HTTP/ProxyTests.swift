import Foundation
import HTTPTestSupport
import MartletEtcdProto
import NIOCore
import SwiftProtobuf
import TestSupport
import Testing

/// A member behind the proxies of `deploy/proxies`, with mutual TLS on both sides, and what proxies send.
@Suite(.serialized, .needsOwnProcess) struct ProxyTests {
    @Test(arguments: ["haproxy", "nginx"]) func grpcAndJSONPass(name: String) async throws {
        let purpose = "a member behind \(name)"
        guard FileManager.default.isExecutableFile(atPath: "/usr/sbin/\(name)") else {
            return Skip.test("\(purpose) (get it with `apt-get install \(name)`)")
        }
        let directory = try PackageFiles.temporaryDirectory("proxy")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        guard let martlet = Programs.martlet(for: purpose), let etcdctl = Programs.etcdctl("3.5", for: purpose),
            let authority = try await TestAuthority.make(in: directory, for: purpose)
        else { return }
        let security = TestSecurity(
            authority: authority.certificate, server: try await authority.issue("server", commonName: "member"),
            client: try await authority.issue("client", commonName: "alice"))
        try await ClusterUnderTest.with([martlet], security: security) { cluster in
            let port = LoopbackPorts.next()
            let proxy = try start(name, at: port, to: cluster.members[0].options.clientPort, security, in: directory)
            defer { proxy.signal(.kill) }
            let client = EtcdCtl(path: etcdctl, endpoint: "127.0.0.1:\(port)", security: security)
            try await cluster.wait("the proxy") {
                try #require(
                    proxy.isRunning, "\((try? String(contentsOfFile: directory + "/log", encoding: .utf8)) ?? "")")
                return try await client.run(["put", "k", "v"]).status == 0
            }
            #expect(try await client.run(["get", "k"]).text == "k\nv\n")
            #expect(try await client.run(["lock", "l", "echo", "held"]).text == "held\n")
            let connection = try await UnaryClient.connect(port: port, security: security)
            let create = Etcdserverpb_WatchRequest.with { $0.createRequest.key = Data("k".utf8) }
            let created = await connection.exchange(
                "/etcdserverpb.Watch/Watch", try create.serializedBytes(), timeout: TimeAmount(patience))
            #expect(try Etcdserverpb_WatchResponse(serializedBytes: try #require(created)).created)
            await connection.close()
            for version in ["--http1.1", "--http2"] {
                let range = try await Subprocess.run(
                    "/usr/bin/curl",
                    [
                        "-sS", version, "--cacert", security.authority, "--cert", security.client.certificate, "--key",
                        security.client.key, "-d", #"{"key":"aw=="}"#, "https://127.0.0.1:\(port)/v3/kv/range",
                    ])
                #expect(range.text.contains(#""value":"dg==""#), "\(version): \(range.text) \(range.errorText)")
            }
        }
    }

    /// A free port may begin like the member's port in the file.
    @Test(arguments: ["haproxy", "nginx"], [22000, 23790]) func anyPortFitsTheFile(name: String, port: Int) throws {
        let text = try configuration(name, at: port, to: 23788, authority: "/ca.pem", in: "/proxy")
        #expect(Set(text.matches(of: /127\.0\.0\.1:(\d+)/).map { Int($0.1) }) == [port, 23788])
        #expect(Set(text.matches(of: /\S+\.pem/).map(\.0)) == ["/ca.pem", "/proxy/proxy.pem"])
    }

    private func configuration(_ name: String, at port: Int, to member: Int, authority: String, in directory: String)
        throws -> String
    {
        let path = PackageFiles.root + "/deploy/proxies/" + (name == "nginx" ? "nginx.conf" : "haproxy.cfg")
        return try String(contentsOfFile: path, encoding: .utf8).substituting([
            "/etc/martlet/authority.pem": authority, "/etc/martlet": directory, ":12379": ":\(port)",
            ":2379": ":\(member)",
        ])
    }

    private func start(
        _ name: String, at port: Int, to member: Int, _ security: TestSecurity, in directory: String
    ) throws -> ChildProcess {
        func read(_ path: String) throws -> String { try String(contentsOfFile: path, encoding: .utf8) }
        try (read(security.server.certificate) + read(security.server.key))
            .write(toFile: directory + "/proxy.pem", atomically: false, encoding: .utf8)
        var text = try configuration(name, at: port, to: member, authority: security.authority, in: directory)
        let path = directory + "/proxy.conf"
        if name == "nginx" {
            let folders = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map { "\($0)_temp_path \(directory);" }
            text =
                "daemon off; master_process off; pid \(directory)/pid; events {}\n"
                + "http {\naccess_log off; \(folders.joined(separator: " "))\n\(text)}"
        }
        try text.write(toFile: path, atomically: false, encoding: .utf8)
        return try ChildProcess(
            "/usr/sbin/\(name)", name == "nginx" ? ["-e", "stderr", "-c", path] : ["-db", "-f", path],
            outputPath: directory + "/log", errorPath: directory + "/log")
    }

    /// Java's HttpClient and `curl --http2` offer h2c.
    @Test func aConnectionServesOnAfterADeclinedUpgrade() async throws {
        guard let martlet = Programs.martlet(for: "a declined upgrade") else { return }
        try await withServer(martlet) { server in
            let socket = try await HTTPSocket(port: server.options.clientPort)
            for count in 1...2 {
                try await socket.post("/v3/kv/range", #"{"key":"aw=="}"#, "Connection: Upgrade\r\nUpgrade: h2c\r\n")
                try await socket.wait { $0.ranges(of: "HTTP/1.1 200").count == count }
            }
            await socket.close()
        }
    }
}
