import Foundation
import HTTPTestSupport
import Logging
import MartletServer
import ServiceLifecycle
import Synchronization
import TestSupport
import Testing

@Suite(.serialized, .needsOwnProcess) struct EmbeddedMemberTests {
    typealias Failure = EmbeddedMember.Failure

    @Test func servesOnChosenPortsAndKeepsItsData() async throws {
        try await withDirectory { directory in
            let log = RecordedLog()
            try await running([.init(dataDirectory: directory)], log: log) { ready in
                try await ready[0].put("a", "1")
                let members = try await ready[0].post("/v3/cluster/member/list", "{}")
                for part in ready[0].clientURLs + ready[0].peerURLs + ["\(ready[0].memberID)"] {
                    #expect(members.contains(part))
                }
            }
            #expect(log.messages.withLock { $0.contains("ready to serve client requests") })
            try await running([.init(dataDirectory: directory)]) { ready in
                let has = try await ready[0].has("a", "1")
                #expect(has)
            }
        }
    }

    @Test func stopsWithItsServiceGroup() async throws {
        try await withDirectory { directory in
            let log = RecordedLog()
            let member = EmbeddedMember(.init(dataDirectory: directory), logger: log.logger)
            let group = ServiceGroup(services: [member], logger: log.logger)
            async let run: Void = group.run()
            try await member.ready()
            await group.triggerGracefulShutdown()
            try await run
            #expect(log.messages.withLock { $0.contains("closed etcd server") })
            #expect(await #expect(throws: Failure.self) { try await member.ready() }?.kind == .stopped)
            #expect(await #expect(throws: Failure.self) { try await member.run() }?.kind == .configuration)
        }
    }

    @Test func stopsWhileItWaitsForItsClusterOrItsDirectory() async throws {
        try await withDirectory { directory in
            try await running([.init(dataDirectory: directory + "/used")]) { _ in
                let cases = [
                    (try cluster(of: ["a", "b", "c"], in: directory)[0], "serving peer traffic"),
                    (.init(dataDirectory: directory + "/used"), "waiting for the data directory"),
                ]
                for (configuration, message) in cases {
                    let log = RecordedLog()
                    let member = EmbeddedMember(configuration, logger: log.logger)
                    let (run, patient, hasty) = (
                        Task { try await member.run() }, Task { try await member.ready() },
                        Task { try await member.ready() }
                    )
                    try #require(await becomesTrue { log.messages.withLock { $0.contains(message) } })
                    hasty.cancel()
                    await #expect(throws: CancellationError.self) { try await hasty.value }
                    run.cancel()
                    try await run.value
                    #expect(await #expect(throws: Failure.self) { try await patient.value }?.kind == .stopped)
                }
            }
        }
    }

    @Test func aFailedStartThrowsAndLeavesTheDirectoryFree() async throws {
        try await withDirectory { directory in
            try await running([.init(dataDirectory: directory + "/other")]) { other in
                let changes: [(Failure.Kind, String, (inout EmbeddedMember.Configuration) -> Void)] = [
                    (.configuration, "5 times", { $0.electionTimeout = .milliseconds(100) }),
                    (.configuration, "heartbeat", { $0.heartbeatInterval = .seconds(-1) }),
                    (.configuration, "eventLoops", { $0.eventLoops = 0 }),
                    (.configuration, "comma", { $0.name = "a,b" }),
                    (.configuration, "scheme", { $0.clientAddresses = ["ftp://127.0.0.1:1"] }),
                    (.configuration, "reserving", { $0.cluster = .founding(["default": "http://127.0.0.1:0"]) }),
                    (.configuration, "local name", { $0.cluster = .founding(["b": "http://127.0.0.1:1"]) }),
                    (.configuration, "key/cert", { $0.clientAddresses = ["https://127.0.0.1:0"] }),
                    (.configuration, ".alone", { $0.cluster = .founding([:]) }),
                    (.configuration, ".alone", { $0.cluster = .discovering(domain: "") }),
                    (.configuration, ".alone", { $0.cluster = .discovering(at: [], token: "t") }),
                    (.configuration, "https", { $0.clientTLS = .init(certificateFile: "c", keyFile: "k") }),
                    (.configuration, "https", { $0.peerTLS = .init(certificateFile: "c", keyFile: "k") }),
                    (
                        .configuration, "trustedAuthoritiesFile is empty",
                        {
                            $0.peerAddresses = ["https://127.0.0.1:0"]
                            $0.peerTLS = .init(certificateFile: "c", keyFile: "k", trustedAuthoritiesFile: "")
                        }
                    ),
                    (
                        .unreachable, "cluster info",
                        { $0.cluster = .joining(["default": "http://127.0.0.1:1", "b": "http://127.0.0.1:2"]) }
                    ),
                    (.disk, "not a directory", { $0.dataDirectory = "/dev/null/data" }),
                    (.listen, "in use", { $0.clientAddresses = [.init(other[0].clientURLs[0])] }),
                    (.listen, "in use", { $0.peerAddresses = [.init(other[0].peerURLs[0])] }),
                ]
                for (kind, text, change) in changes {
                    var configuration = EmbeddedMember.Configuration(dataDirectory: directory + "/data")
                    change(&configuration)
                    let member = EmbeddedMember(configuration, logger: RecordedLog().logger)
                    let failure = try await #require(throws: Failure.self) { try await member.run() }
                    #expect(failure.kind == kind && failure.description.contains(text), "\(failure)")
                    await #expect(throws: failure) { try await member.ready() }
                }
            }
            try await running([.init(dataDirectory: directory + "/data")]) { try await $0[0].put("a", "1") }
        }
    }

    @Test func aBusyPeerPortFoundsNoCluster() async throws {
        try await withDirectory { directory in
            try await running([.init(dataDirectory: directory + "/other")]) { other in
                var configuration = EmbeddedMember.Configuration(dataDirectory: directory + "/data")
                configuration.peerAddresses = [.init(other[0].peerURLs[0])]
                let member = EmbeddedMember(configuration, logger: RecordedLog().logger)
                await #expect(throws: Failure.self) { try await member.run() }
                #expect(!FileManager.default.fileExists(atPath: configuration.dataDirectory))
            }
        }
    }

    @Test func tooFewDescriptorsAreThrown() async throws {
        try await withDirectory { directory in
            var configuration = EmbeddedMember.Configuration(dataDirectory: directory)
            configuration.eventLoops = 200
            var limit = rlimit()
            getrlimit(Int32(RLIMIT_NOFILE.rawValue), &limit)
            var lower = rlimit(rlim_cur: 512, rlim_max: limit.rlim_max)
            setrlimit(Int32(RLIMIT_NOFILE.rawValue), &lower)
            defer { setrlimit(Int32(RLIMIT_NOFILE.rawValue), &limit) }
            let member = EmbeddedMember(configuration, logger: RecordedLog().logger)
            let failure = try await #require(throws: Failure.self) { try await member.run() }
            #expect(failure.description.contains("file descriptor limit"))
        }
    }

    @Test func noSocketPassesToAChildProcess() async throws {
        func inherited() throws -> Set<String> {
            let files = FileManager.default
            return try Set(
                files.contentsOfDirectory(atPath: "/proc/self/fd").filter { fcntl(Int32($0)!, F_GETFD) == 0 }
                    .compactMap { try? files.destinationOfSymbolicLink(atPath: "/proc/self/fd/\($0)") }
                    .filter { $0.hasPrefix("socket:") })
        }
        try await withDirectory { directory in
            let before = try inherited()
            try await running(cluster(of: ["a", "b"], in: directory)) { _ in
                // A socket that is opened at this moment has no flag yet.
                let first = try inherited()
                let areFlagged = try await becomesTrue { try first.intersection(inherited()).isSubset(of: before) }
                #expect(areFlagged)
            }
        }
    }

    /// The descriptor of the log is replaced by one that cannot be written to.
    @Test func aDiskFailureIsThrown() async throws {
        try await withDirectory { directory in
            let member = EmbeddedMember(.init(dataDirectory: directory), logger: RecordedLog().logger)
            let run = Task { try await member.run() }
            let ready = try await member.ready()
            try await ready.put("a", "1")
            let files = FileManager.default
            // Direct writes have a descriptor of their own.
            let log = try files.contentsOfDirectory(atPath: "/proc/self/fd").filter {
                let path = (try? files.destinationOfSymbolicLink(atPath: "/proc/self/fd/\($0)")) ?? ""
                return path.hasPrefix(directory) && (path.hasSuffix(".wal") || path.contains(".wal "))
            }.compactMap { Int32($0) }
            try #require(!log.isEmpty)
            let useless = open("/dev/null", O_RDONLY)
            for descriptor in log { dup2(useless, descriptor) }
            close(useless)
            await #expect(throws: (any Error).self) { try await ready.put("a", "2") }
            #expect(await #expect(throws: Failure.self) { try await run.value }?.kind == .disk)
            try await running([.init(dataDirectory: directory)]) { ready in
                let has = try await ready[0].has("a", "1")
                #expect(has)
            }
        }
    }

    @Test func aMemberJoinsAndIsRemoved() async throws {
        try await withDirectory { directory in
            try await running([.init(name: "a", dataDirectory: directory + "/a")]) { first in
                try await first[0].put("a", "1")
                let address = try EmbeddedMember.Address(reserving: "http://127.0.0.1:0")
                try await first[0].post("/v3/cluster/member/add", #"{"peerURLs":["\#(address)"],"isLearner":true}"#)
                var configuration = EmbeddedMember.Configuration(name: "b", dataDirectory: directory + "/b")
                configuration.cluster = .joining(["a": .init(first[0].peerURLs[0]), "b": address])
                let member = EmbeddedMember(configuration, logger: RecordedLog().logger)
                let run = Task { try await member.run() }
                let ready = try await member.ready()
                #expect(ready.clusterID == first[0].clusterID)
                try await first[0].post("/v3/cluster/member/remove", #"{"ID":"\#(ready.memberID)"}"#)
                #expect(await #expect(throws: Failure.self) { try await run.value }?.kind == .removed)
            }
        }
    }

    @Test func theExampleRunsAndIsTheArticlesCode() async throws {
        let program = URL(fileURLWithPath: CommandLine.arguments[0]).deletingLastPathComponent()
            .appendingPathComponent("embedded-members")
        let result = try await Subprocess.run(program.path)
        let lines = result.text.split(separator: "\n")
        #expect(result.status == 0 && result.errors.isEmpty, "\(result.errorText)")
        #expect(lines.count == 4 && Set(lines.dropFirst().map { $0.split(separator: " ")[1] }).count == 1)
        func text(_ path: String) throws -> String {
            try String(contentsOfFile: "\(PackageFiles.root)/\(path)", encoding: .utf8)
        }
        let code = try text("Examples/EmbeddedMembers/main.swift")
        let blocks = try text("Sources/Server/MartletServer/MartletServer.docc/EmbedAMember.md")
            .components(separatedBy: "```swift\n").dropFirst().map { $0.components(separatedBy: "```")[0] }
        #expect(blocks.count == 2 && blocks.allSatisfy(code.contains))
    }
}
