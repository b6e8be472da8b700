import Foundation
import MartletBolt
import MartletOperations
import TestSupport
import Testing

/// What the Helm chart's pods do with their volumes. Tests/Systems/chart runs whole clusters.
@Suite(.serialized, .needsOwnProcess) struct PodTests {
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
        try await Subprocess.run(tool("martletctl"), arguments(data, replicas: replicas))
    }

    /// Starts a pod, and returns when it has logged `reason`. Its output is in the directory's file `output`.
    private func podThatWaits(
        for reason: String, in directory: String, _ arguments: [String], environment: [String: String] = [:]
    ) async throws -> ChildProcess {
        let log = directory + "/log"
        let pod = try ChildProcess(
            tool("martletctl"), arguments, environment: environment, outputPath: directory + "/output", errorPath: log)
        do { try await eventually { try String(contentsOfFile: log, encoding: .utf8).contains(reason) } } catch {
            pod.signal(.kill)
            throw error
        }
        return pod
    }

    @Test func aRestoredPodDoesNotStartBesideSilentOnes() async throws {
        try await withStoppedMember { directory in
            let data: String = directory + "/restored"
            try await Subprocess.run(
                tool("martletutl"), ["snapshot", "restore", directory + "/backup.db", "--data-dir", data]
            ).succeeded()
            let pod = try await podThatWaits(
                for: "Waiting to start a restored cluster", in: directory, arguments(data, replicas: 3))
            defer { pod.signal(.kill) }
            #expect(await pod.waitForEnd(timeout: .seconds(3)) == nil)
            pod.signal(.kill)
            _ = await pod.waitForEnd()
            #expect(try contents(directory + "/output").isEmpty)
            #expect(try await run(data, replicas: 1).succeeded().contains("--name=db-0"))
        }
    }

    @Test func aPodWhoseVolumeKnowsOfItsRemovalWaitsForTheOthers() async throws {
        guard let martlet = Programs.martlet(for: "martletctl kubernetes") else { return }
        try await withStoppedMember { directory in
            let data = directory + "/old"
            let database = try DatabaseFile(inDirectory: data, lockTimeout: .zero).open(writing: true)
            let transaction = try database.beginWrite()
            var members = try #require(try transaction.bucket(Array("members".utf8))).cursor()
            _ = try members.first()
            let id = members.key
            try transaction.createBucketIfMissing(Array("members_removed".utf8)).put(id, Array("removed".utf8))
            try transaction.commit()
            try database.close()
            let pod = try await podThatWaits(
                for: "Waiting for the cluster that has removed this member", in: directory, arguments(data, replicas: 3)
            )
            defer { pod.signal(.kill) }
            #expect(try contents(directory + "/output").isEmpty)
            let refusal = await #expect(throws: TestServer.NotReady.self) {
                try await TestServer.start(martlet, .init(dataDirectory: data))
            }
            #expect(refusal?.log.contains("permanently removed") == true, "the control")
        }
    }

    @Test(arguments: ["database", "log", "record"]) func aCopiedVolumeStartsNoMember(evidence: String) async throws {
        guard let martlet = Programs.martlet(for: "martletctl kubernetes") else { return }
        try await withDirectory { directory in
            let data = directory + "/data"
            func url(_ namespace: String) -> String { "http://db-0.db-headless.\(namespace).svc.invalid:2380" }
            func start(in namespace: String) async throws -> Subprocess.Result {
                var words = arguments(data, replicas: 1)
                words[4] = "--domain=db-headless.\(namespace).svc.invalid"
                return try await Subprocess.run(tool("martletctl"), words)
            }
            let server = try await TestServer.start(martlet, .init(dataDirectory: data))
            let ctl = EtcdCtl(path: tool("martletctl"), endpoint: server.endpoint)
            let id = String(try await ctl.run(["member", "list"]).succeeded().prefix { $0 != "," })
            let database = URL(fileURLWithPath: data + "/member/snap/db")
            await server.stop()
            let checkpoint = try Data(contentsOf: database)
            let again = try await TestServer.start(martlet, server.options)
            try await ctl.run(["member", "update", id, "--peer-urls", url("production")]).succeeded()
            await again.stop()
            if evidence == "log" { try checkpoint.write(to: database) }
            if evidence == "record" {
                try await start(in: "production").succeeded()
                try FileManager.default.removeItem(at: database)
            }
            let refusal = try await start(in: "copy")
            #expect(refusal.status == 1 && refusal.text.isEmpty && refusal.errorText.contains(url("production")))
            try await start(in: "production").succeeded()
            guard evidence == "database" else { return }
            let advised = ["--name=db-0", "--initial-advertise-peer-urls=\(url("copy"))"]
            #expect(refusal.errorText.contains(advised.joined(separator: " ")))
            try await Subprocess.run(tool("martletutl"), ["recover", data, "--yes"] + advised).succeeded()
            try await start(in: "copy").succeeded()
        }
    }

    @Test func aCopyOfTheNamespaceWritesNoBackup() async throws {
        try await withDirectory { directory in
            let words = [
                "backup", "run", directory + "/remote", "--local-dir=\(directory)/local", "--endpoints=db..invalid:1",
            ]
            for (namespace, line) in [("copy", "belongs to the release"), ("production", "copying to")] {
                let pod = try await podThatWaits(
                    for: line, in: directory, words,
                    environment: ["MARTLET_RELEASE_NAMESPACE": "production", "NAMESPACE": namespace])
                pod.signal(.kill)
                _ = await pod.waitForEnd()
                #expect(FileManager.default.fileExists(atPath: directory + "/remote") == (namespace == "production"))
            }
        }
    }

    @Test func aWaitingPodFollowsItsRelease() async throws {
        try await withStoppedMember { directory in
            func write(_ text: String, _ key: String) throws {
                try text.write(toFile: "\(directory)/\(key)", atomically: true, encoding: .utf8)
            }
            func hasSaid(_ text: String) throws -> Bool {
                try String(contentsOfFile: directory + "/log", encoding: .utf8).contains(text)
            }
            let data: String = directory + "/restored"
            try await Subprocess.run(
                tool("martletutl"), ["snapshot", "restore", directory + "/backup.db", "--data-dir", data]
            ).succeeded()
            try write("3", "replicas")
            let pod: ChildProcess = try ChildProcess(
                tool("martletctl"), arguments(data, replicas: 3), environment: ["MARTLET_RELEASE_DIR": directory],
                outputPath: directory + "/output", errorPath: directory + "/log")
            defer { pod.signal(.kill) }
            try await eventually { try hasSaid("Waiting to start a restored cluster") }
            try write("1", "replicas")
            try await eventually { try !contents(directory + "/output").isEmpty }
        }
    }

    @Test(arguments: [("before-upgrade", ""), ("before-upgrade", "db-r1"), ("rollback", "db-r1"), ("rollback", "db")])
    func theHookNeedsNoQuorumToRemoveNobody(occasion: String, running: String) async throws {
        try await Subprocess.run(
            tool("martletctl"), ["kubernetes", "shrink", "--pod=db-0", "--replicas=1", "--domain=.invalid"],
            environment: [
                "MARTLET_SHRINK_OCCASION": occasion, "MARTLET_STATEFUL_SET": running, "MARTLET_RUNNING_REPLICAS": "1",
            ]
        ).succeeded()
    }

    @Test(arguments: ["MARTLET_SERVED_RECORD", "MARTLET_RESTORED_RECORD"])
    func aReleaseThatHadDataFoundsNothing(variable: String) async throws {
        try await withDirectory { directory in
            let pod = try await podThatWaits(
                for: "Waiting to enter", in: directory, arguments(directory + "/data", replicas: 1),
                environment: [variable: "db"])
            defer { pod.signal(.kill) }
            #expect(try contents(directory + "/output").isEmpty)
        }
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
