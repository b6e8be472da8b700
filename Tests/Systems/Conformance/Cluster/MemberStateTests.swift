import Foundation
import MartletClientAPI
import MartletEtcdProto
import SwiftProtobuf
import TestSupport
import Testing

/// Every method at members that are founding, joining, returning, learning or cut off, with and without a token. The
/// states that a process passes too quickly are in `MemberTests.AdmissionTests`.
@Suite(.serialized, .needsOwnProcess) struct MemberStateTests {
    private enum Expected: Equatable {
        case served
        case held
        /// With one of these texts.
        case refused([String])
    }

    private static let stranger = Expected.refused(["user name is empty", "authentication failed"])
    private static let noLeader: Expected = .refused(["etcdserver: no leader"])

    /// Waits for the calls that must end; those that must be held get another half second to show that they are not.
    private func expect(
        _ walk: MethodWalk, _ state: String, _ expected: (MartletClientAPI.Method) -> Expected
    ) async throws {
        func wanted(_ call: MethodWalk.Call) -> Expected {
            let wanted: Expected = expected(call.method)
            if call.method.isHealth, wanted == Self.noLeader { return wanted }
            return call.method.service.hasPrefix("grpc.") ? .served : wanted
        }
        _ = await becomesTrue { walk.calls.allSatisfy { wanted($0) == .held || $0.outcome() != nil } }
        if walk.calls.contains(where: { wanted($0) == .held }) { try await Task.sleep(for: .milliseconds(500)) }
        for call in walk.calls {
            switch (wanted(call), call.outcome()) {
            case (.served, .served), (.held, nil): break
            case (.refused(let texts), .refused(let text)) where texts.contains(where: text.contains): break
            case (let wanted, let got): Issue.record("\(state): \(call): \(wanted) expected, got \(got as Any)")
            }
        }
    }

    private func walk(
        _ options: TestServer.Options, _ state: String, token: String?, requiresLeader: Bool = false,
        isEmpty: Bool = false, _ expected: (MartletClientAPI.Method) -> Expected
    ) async throws {
        let walk = try await MethodWalk(at: options, token: token, requiresLeader: requiresLeader, isEmpty: isEmpty)
        try await expect(walk, "\(state) \(token == nil ? "without" : "with") a token", expected)
        await walk.close()
    }

    /// Waits until the member listens, and checks that it calls itself alive but not ready.
    private func awaitListener(_ i: Int, _ cluster: ClusterUnderTest) async throws {
        let options = cluster.members[i].options
        try await cluster.wait("the client port") {
            (try? await RawHTTP.ask("GET", "/livez", port: options.clientPort))?.status == 200
        }
        for path in ["/version", "/metrics"] {
            #expect(try await RawHTTP.ask("GET", path, port: options.clientPort)?.status == 200, "\(path)")
        }
        let client = try await UnaryClient.connect(to: options)
        #expect(
            try await client.call(MartletClientAPI.Method.healthCheck.path, []) == .message([0x08, 2]), "NOT_SERVING")
        await client.close()
    }

    @Test func aFounderWithoutItsQuorumHoldsEverythingAndStopsAtOnce() async throws {
        guard let martlet = Programs.martlet(for: "a founder without its quorum") else { return }
        let directory = try PackageFiles.temporaryDirectory("founder")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        var options = TestServer.Options(dataDirectory: directory)
        options.initialCluster = "m1=\(options.peerURL),m2=http://127.0.0.1:\(LoopbackPorts.next())"
        let server = try TestServer(martlet, options)
        let listens = try await becomesTrue {
            try #require(server.isRunning, "\(server.log)")
            return (try? await RawHTTP.ask("GET", "/livez", port: options.clientPort)) != nil
        }
        try #require(listens)
        let walk = try await MethodWalk(at: options, token: nil)
        try await expect(walk, "founding") { _ in .held }
        #expect(await server.stop()?.status == ChildProcess.Signal.terminate.rawValue)
        try await expect(walk, "stopping") { _ in .refused(["server stopped"]) }
        await walk.close()
    }

    @Test func everyMethodInEveryState() async throws {
        guard let martlet = Programs.martlet(for: "the methods in a member's states") else { return }
        let directory = try PackageFiles.temporaryDirectory("jwt")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        try String(repeating: "k", count: 32).write(toFile: directory + "/key", atomically: false, encoding: .utf8)
        let arguments = [
            "--auth-token=jwt,priv-key=\(directory)/key,sign-method=HS256", "--bcrypt-cost=4",
            "--strict-reconfig-check=false",
        ]
        try await ClusterUnderTest.with([martlet, martlet, martlet], arguments: arguments) { cluster in
            try await cluster.put(MethodWalk.key, "value", at: 0)
            let admin = try await AuthClient.connect(to: try #require(cluster.members[0].server))
            try await admin.addUser("root", "p", roles: ["root"])
            try await admin.expect(
                "Auth/AuthEnable", Etcdserverpb_AuthEnableRequest(), as: Etcdserverpb_AuthEnableResponse.self)
            let token = try await admin.logIn("root", "p")
            for isLearner in [true, false] {
                let port = LoopbackPorts.next()
                let added: Etcdserverpb_MemberAddResponse = try await admin.expect(
                    "Cluster/MemberAdd",
                    Etcdserverpb_MemberAddRequest.with {
                        $0.peerUrls = ["http://127.0.0.1:\(port)"]
                        $0.isLearner = isLearner
                    }, token: token)
                await cluster.adopt(added.members.map { ($0.id, $0.id == added.member.id ? port : 0) })
                if isLearner { try await cluster.restart(3) }
            }
            await admin.connection.close()
            try await walkStates(cluster, token)
        }
    }

    /// Member 3 is a learner, member 4 a voter that has not started.
    private func walkStates(_ cluster: ClusterUnderTest, _ token: String) async throws {
        let options = cluster.members.map(\.options)
        try await walk(options[3], "learner", token: nil) { $0 == .authStatus ? .served : Self.stranger }
        for i in 1...2 { await cluster.crash(i) }
        for (i, state) in [(0, "cut off"), (3, "learner, cut off")] {
            let client = try await UnaryClient.connect(to: options[i])
            try await cluster.wait("the loss of the leader") {
                try await client.call(MartletClientAPI.Method.status.path, [], metadata: [("hasleader", "true")])
                    == .failure(.noLeader)
            }
            await client.close()
            for token in [token, nil] {
                try await walk(options[i], state, token: token, requiresLeader: true) { _ in Self.noLeader }
            }
        }
        await cluster.crash(3)
        try await walk(options[0], "cut off, empty requests", token: nil, requiresLeader: true, isEmpty: true) { _ in
            Self.noLeader
        }

        try cluster.launch(4) { _ in }
        try await awaitListener(4, cluster)
        try await walk(options[4], "joining", token: token) { _ in .held }
        let atJoining = try await MethodWalk(at: options[4], token: nil)
        try await expect(atJoining, "joining without a token") { _ in .held }

        await cluster.stop(0)
        try cluster.launch(0) { _ in }
        try await awaitListener(0, cluster)
        try await walk(options[0], "returning", token: token) { $0 == .status ? .served : .held }
        let atReturning = try await MethodWalk(at: options[0], token: nil)
        try await expect(atReturning, "returning without a token") { $0 == .status ? Self.stranger : .held }

        // The strangers are judged by the state that arrives. What root has given up on must not happen now.
        try await cluster.startAll()
        for walk in [atJoining, atReturning] {
            try await expect(walk, "caught up") { $0 == .authStatus ? .served : Self.stranger }
            await walk.close()
        }
        cluster.rootPassword = "p"
        #expect(try await cluster.get(MethodWalk.key, at: 4) == "value")
        let users: Etcdserverpb_AuthUserListResponse = try await cluster.ask(
            0, "Auth/UserList", Google_Protobuf_Empty())
        #expect(users.users == ["root"])
    }
}
