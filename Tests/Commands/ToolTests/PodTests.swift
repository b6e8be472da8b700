import Foundation
import TestSupport
import Testing

/// What the Helm chart's pods do with their volumes. Tests/Systems/chart runs whole clusters.
@Suite(.serialized) struct PodTests {
    private func withStoppedMember(_ body: (_ directory: String) async throws -> Void) async throws {
        guard let martlet = Programs.martlet(for: "martletctl kubernetes") else { return }
        try await withDirectory { directory in
            let server: TestServer = try await TestServer.start(martlet, .init(dataDirectory: directory + "/old"))
            try await EtcdCtl(path: tool("martletctl"), endpoint: server.endpoint)
                .run(["snapshot", "save", directory + "/backup.db"]).succeeded()
            await server.stop()
            try await body(directory)
        }
    }

    /// With `echo` as the server. The other pods' names are malformed, so no DNS is asked.
    private func arguments(_ data: String, replicas: Int) -> [String] {
        [
            "kubernetes", "run", "--pod=db-0", "--replicas=\(replicas)", "--domain=.invalid", "--data-dir=\(data)",
            "--", "/bin/echo",
        ]
    }

    private func run(_ data: String, replicas: Int) async throws -> Subprocess.Result {
        try await Subprocess.run(tool("martletctl"), arguments(data, replicas: replicas), timeout: .seconds(20))
    }

    @Test func aRestoredPodDoesNotStartBesideSilentOnes() async throws {
        try await withStoppedMember { directory in
            let data: String = directory + "/restored"
            try await Subprocess.run(
                tool("martletutl"), ["snapshot", "restore", directory + "/backup.db", "--data-dir", data]
            ).succeeded()
            let pod: ChildProcess = try ChildProcess(
                tool("martletctl"), arguments(data, replicas: 3), outputPath: directory + "/output",
                errorPath: directory + "/log")
            defer { pod.signal(.kill) }
            try await eventually {
                try String(contentsOfFile: directory + "/log", encoding: .utf8)
                    .contains("Waiting to start a restored cluster")
            }
            #expect(await pod.waitForEnd(timeout: .seconds(3)) == nil)
            pod.signal(.kill)
            _ = await pod.waitForEnd(timeout: .seconds(10))
            #expect(try contents(directory + "/output").isEmpty)
            #expect(try await run(data, replicas: 1).succeeded().contains("--name=db-0"))
        }
    }

    @Test func theHookRefusesARollbackToAnotherCluster() async throws {
        let result: Subprocess.Result = try await Subprocess.run(
            "/usr/bin/env",
            [
                "MARTLET_STATEFUL_SET=db-r1", tool("martletctl"), "kubernetes", "shrink", "--pod=db-0", "--replicas=3",
                "--domain=.invalid",
            ])
        #expect(result.status == 1 && result.errorText.contains("--no-hooks"))
        // Alone, that flag would start the other cluster beside this one.
        let before: String = result.errorText.components(separatedBy: "--no-hooks")[0]
        #expect(before.contains("`kubectl delete statefulset --cascade=foreground db-r1`"))
    }

    @Test func aFounderGetsItsFirstFlagsAgain() async throws {
        try await withStoppedMember { directory in
            #expect(try await !run(directory + "/old", replicas: 1).succeeded().contains("--initial-cluster"))
            try Data("42".utf8).write(to: URL(fileURLWithPath: directory + "/old/founding-token"))
            #expect(try await run(directory + "/old", replicas: 1).succeeded().contains("--initial-cluster-token=42"))
        }
    }

    @Test(arguments: [(0o2700, false), (0o2750, true)])
    func onlyAccessForOthersIsWarnedOf(mode: Int, warns: Bool) async throws {
        guard let martlet = Programs.martlet(for: "the mode of the data directory") else { return }
        try await withDirectory { directory in
            try FileManager.default.setAttributes([.posixPermissions: mode], ofItemAtPath: directory)
            let server: TestServer = try await TestServer.start(martlet, .init(dataDirectory: directory))
            await server.stop()
            #expect(server.log.contains("check file permission") == warns)
        }
    }
}
