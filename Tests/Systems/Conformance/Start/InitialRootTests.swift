import Foundation
import MartletEtcdProto
import SwiftProtobuf
import TestSupport
import Testing

/// `--initial-root-password-file`.
@Suite(.serialized, .needsOwnProcess) struct InitialRootTests {
    private static let quick: [String] = ["--heartbeat-interval=30", "--election-timeout=300"]

    private func with(_ body: (ServerProgram, _ directory: String, _ flags: [String]) async throws -> Void) async throws
    {
        guard let martlet = Programs.martlet(for: "a first password") else { return }
        let directory = try PackageFiles.temporaryDirectory("root")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        try "\u{FEFF}se cret\r\n\n".write(toFile: directory + "/password", atomically: true, encoding: .utf8)
        try await body(martlet, directory, ["--bcrypt-cost=4", "--initial-root-password-file=\(directory)/password"])
    }

    /// The first call that the member takes, as soon as it listens.
    private func servesAnybody(_ server: TestServer) async throws -> Bool {
        var client: AuthClient?
        _ = await becomesTrue {
            client = try? await AuthClient.connect(to: server)
            return client != nil || !server.isRunning
        }
        guard let client else { throw ClusterUnderTest.Failed(description: server.log) }
        let answer = try await client.call("KV/Range", Etcdserverpb_RangeRequest.with { $0.key = Data([1]) })
        await client.connection.close()
        guard case .failure(_, let text) = answer else { return true }
        try #require(text.contains("user name is empty"))
        return false
    }

    /// The first founder is killed before the others start.
    @Test func noCallIsServedWithoutAUser() async throws {
        try await with { martlet, directory, flags in
            var options = (0..<3).map { TestServer.Options(dataDirectory: "\(directory)/\($0)", arguments: flags) }
            for i in 0..<3 { options[i].name = "m\(i)" }
            let list = options.map { "\($0.name)=\($0.peerURL)" }.joined(separator: ",")
            for i in 0..<3 { options[i].initialCluster = list }
            let first = try TestServer(martlet, options[0])
            #expect(await becomesTrue { FileManager.default.fileExists(atPath: directory + "/0/member/wal") })
            await first.crash()
            let members = try options.map { try TestServer(martlet, $0) }
            for member in members { #expect(try await !servesAnybody(member)) }

            let client = try await AuthClient.connect(to: members[0])
            try await client.expect(
                "Auth/AuthDisable", Etcdserverpb_AuthDisableRequest(), token: client.logIn("root", "se cret"),
                as: Etcdserverpb_AuthDisableResponse.self)
            await client.connection.close()
            await members[0].stop()
            let again = try await TestServer.start(martlet, options[0])
            #expect(try await servesAnybody(again))
            for member in members + [again] { await member.crash() }
        }
    }

    @Test(arguments: ["none", "another password", "no password"]) func anOpenClusterIsClosed(root: String) async throws
    {
        try await with { martlet, directory, flags in
            var options = TestServer.Options(dataDirectory: directory + "/data")
            let open = try await TestServer.start(martlet, options)
            if root != "none" {
                let request = Etcdserverpb_AuthUserAddRequest.with {
                    ($0.name, $0.password, $0.options.noPassword) = ("root", "former", root == "no password")
                }
                try await AuthClient.connect(to: open).expect("Auth/UserAdd", request, as: Google_Protobuf_Empty.self)
            }
            await open.stop()
            options.arguments = flags
            let server = try TestServer(martlet, options)
            #expect(try await !servesAnybody(server))
            #expect(try await !AuthClient.connect(to: server).logIn("root", "se cret").isEmpty)
            await server.stop()
        }
    }

    /// The member had no flag when it saw that. It needs no password file either.
    @Test func aClusterThatWasOpenedOnPurposeStaysOpen() async throws {
        try await with { martlet, directory, flags in
            var options = TestServer.Options(dataDirectory: directory + "/data")
            let first = try await TestServer.start(martlet, options)
            let client = try await AuthClient.connect(to: first)
            try await client.addUser("root", "p", roles: ["root"])
            try await client.enable()
            try await client.expect(
                "Auth/AuthDisable", Etcdserverpb_AuthDisableRequest(), token: client.logIn("root", "p"),
                as: Google_Protobuf_Empty.self)
            await first.stop()
            options.arguments = flags
            try FileManager.default.removeItem(atPath: directory + "/password")
            let server = try await TestServer.start(martlet, options)
            #expect(try await servesAnybody(server))
            #expect(try await MetricsScrape(of: server).samples["martlet_auth_missing"] == 1)
            await server.stop()
        }
    }

    @Test func rootHasItsPasswordAtEtcd34Too() async throws {
        guard let etcd = Programs.etcd34(for: "a first password in a mixed cluster") else { return }
        try await with { martlet, directory, flags in
            var options = (0..<2).map { TestServer.Options(dataDirectory: "\(directory)/\($0)") }
            for i in 0..<2 { options[i].name = "m\(i)" }
            let list = options.map { "\($0.name)=\($0.peerURL)" }.joined(separator: ",")
            for i in 0..<2 { options[i].initialCluster = list }
            let (old, open) = (try TestServer(etcd, options[0]), try TestServer(martlet, options[1]))
            try #require(
                await becomesTrue {
                    let version = try? await RawHTTP.ask("GET", "/version", port: options[1].clientPort)
                    return version?.body.contains(#""etcdcluster":"3.4.0""#) == true
                })
            await open.stop()
            options[1].arguments = flags
            let closed = try TestServer(martlet, options[1])
            #expect(try await !servesAnybody(closed))
            let client = try await AuthClient.connect(to: old)
            try await client.catchUp()
            await #expect(throws: AuthClient.Refused.self) { try await client.logIn("root", "") }
            #expect(try await !client.logIn("root", "se cret").isEmpty)
            for member in [old, closed] { await member.crash() }
        }
    }

    /// The state of root when a member that has joined gets the flag.
    enum Root: CaseIterable {
        case missing
        /// Another member with the flag has died after its first step.
        case halfSetUp
        case otherPassword
        /// Root has the file's password, and authentication was on while the member was down.
        case disabledAgain
    }

    @Test(arguments: Root.allCases) func aMemberThatHasJoinedLeavesAnOperatorsRootAlone(root: Root) async throws {
        try await with { martlet, _, flags in
            try await ClusterUnderTest.with([martlet], arguments: Self.quick) { cluster in
                let learner = try await cluster.addLearner(martlet, arguments: Self.quick)
                await cluster.stop(learner)
                let client = try await AuthClient.connect(to: #require(cluster.members[0].server))
                switch root {
                case .missing: break
                case .halfSetUp: try await client.addUser("root", "se cret")
                case .otherPassword: try await client.addUser("root", "other")
                case .disabledAgain:
                    try await client.addUser("root", "se cret", roles: ["root"])
                    try await client.enable()
                    try await client.expect(
                        "Auth/AuthDisable", Etcdserverpb_AuthDisableRequest(), token: client.logIn("root", "se cret"),
                        as: Google_Protobuf_Empty.self)
                }
                try cluster.launch(learner) { $0.arguments += flags }
                let isOpen = root == .otherPassword || root == .disabledAgain
                let server = try #require(cluster.members[learner].server)
                #expect(try await servesAnybody(server) == isOpen)
                if !isOpen { #expect(try await !client.logIn("root", "se cret").isEmpty) }
            }
        }
    }

    @Test func membersThatHaveAllJoinedCloseTheirClusterTogether() async throws {
        try await with { martlet, _, flags in
            try await ClusterUnderTest.with([martlet], arguments: Self.quick) { cluster in
                for _ in 0..<2 { try await cluster.join(martlet, arguments: Self.quick) }
                try await cluster.remove(0)
                for i in 0..<2 { await cluster.crash(i) }
                for i in 0..<2 { try cluster.launch(i) { $0.arguments += flags } }
                for member in cluster.members {
                    let server = try #require(member.server)
                    #expect(try await !servesAnybody(server))
                    #expect(try await !AuthClient.connect(to: server).logIn("root", "se cret").isEmpty)
                }
            }
        }
    }

    @Test func whiteSpaceAroundThePasswordIsNoPartOfIt() async throws {
        try await with { martlet, directory, flags in
            try " se cret \t\r\n  \n".write(toFile: directory + "/password", atomically: true, encoding: .utf8)
            try await withServer(martlet, arguments: flags) { server in
                let client = try await AuthClient.connect(to: server)
                #expect(try await !client.logIn("root", "se cret").isEmpty)
                await client.close()
            }
        }
    }

    @Test(arguments: [nil, "", "\n", " \t\n", "two\nlines\n", "ze\0ro", String(repeating: "x", count: 73)])
    func aBadFileStopsTheStart(content: String?) async throws {
        try await with { martlet, directory, flags in
            try FileManager.default.removeItem(atPath: directory + "/password")
            try content?.write(toFile: directory + "/password", atomically: true, encoding: .utf8)
            let server = try TestServer(martlet, .init(dataDirectory: directory + "/data", arguments: flags))
            #expect(await server.waitForEnd()?.status == 1)
            #expect(server.log.contains("--initial-root-password-file: "))
            #expect(!FileManager.default.fileExists(atPath: directory + "/data"))
        }
    }
}
