import Foundation
import TestSupport
import Testing

/// What etcdctl prints of watches, leases and locks, at a Martlet and at an etcd 3.5.1: it must be the same.
@Suite(.serialized, .needsOwnProcess) struct WatchClientTests {
    @Test(arguments: ["3.5", "3.4"]) func sessionAgrees(version: String) async throws {
        let purpose = "watches and leases by etcdctl \(version)"
        guard let martlet = Programs.martlet(for: purpose), let etcd = Programs.etcd35(for: purpose),
            let ctl = Programs.etcdctl(version, for: purpose)
        else { return }
        let expected = try await Self.session(ctl, etcd)
        let printed = try await Self.session(ctl, martlet)
        #expect(printed == expected)
        // The control: there was something to compare.
        #expect(expected["from now on"]?.contains("DELETE") ?? false)
        #expect(expected["history"]?.contains("leased") ?? false)
    }

    /// Watches run while keys change; then leases and a lock.
    private static func session(_ ctl: String, _ program: ServerProgram) async throws -> [String: String] {
        let directory = try PackageFiles.temporaryDirectory("watch")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let server = try await TestServer.start(
            program,
            TestServer.Options(
                dataDirectory: directory + "/data", clientPort: LoopbackPorts.next(), peerPort: LoopbackPorts.next()))
        let client = EtcdCtl(path: ctl, endpoint: server.endpoint)
        func run(_ arguments: String...) async throws -> String { try await client.run(arguments).text }
        _ = try await run("put", "a", "0")

        let watches: KeyValuePairs = [
            "from now on": ["watch", "--prefix", "--prev-kv", ""], "one key": ["watch", "a"],
            "a range": ["watch", "b", "d"], "history": ["watch", "--rev", "2", "--prefix", "a"],
        ]
        var children: [(name: String, child: ChildProcess, output: String)] = []
        for (name, arguments) in watches {
            let output = "\(directory)/\(name)"
            let child = try ChildProcess(
                ctl, ["--endpoints", server.endpoint] + arguments, environment: ["ETCDCTL_API": "3"],
                outputPath: output, errorPath: output + ".err")
            children.append((name, child, output))
        }
        /// Puts a value in the range of each watch, and waits until all have printed it.
        func fence(_ value: String) async throws {
            for key in ["c", "a"] { _ = try await run("put", key, value) }
            for (name, _, output) in children {
                let last = "\(name == "a range" ? "c" : "a")\n\(value)\n"
                let isPrinted = try await becomesTrue {
                    try String(contentsOfFile: output, encoding: .utf8).hasSuffix(last)
                }
                try #require(isPrinted, "\(program): \(name)")
            }
        }
        try await server.awaitOpenWatches(watches.count)
        var printed: [String: String] = [:]
        for (key, value) in [("a", "1"), ("b", "1"), ("a", "2"), ("d", "1")] { _ = try await run("put", key, value) }
        printed["deleted"] = try await run("del", "a", "c")

        let lease = try await run("lease", "grant", "1000").split(separator: " ")[1]
        _ = try await run("put", "--lease", "\(lease)", "a", "leased")
        let keys = try await run("lease", "timetolive", "\(lease)", "--keys")
        printed["keys of the lease"] = "\(keys.contains("attached keys([a])"))"
        printed["renewed"] = try await run("lease", "keep-alive", "--once", "\(lease)")
            .replacing("\(lease)", with: "LEASE")
        printed["revoked"] = try await run("lease", "revoke", "\(lease)").replacing("\(lease)", with: "LEASE")
        printed["gone"] = try await run("lease", "timetolive", "\(lease)").replacing("\(lease)", with: "LEASE")
        printed["locked"] = try await run("lock", "name", "echo", "held")
        try await fence("before the compaction")
        printed["compacted"] = try await run("compact", "5")

        try await fence("after the compaction")
        for (name, child, output) in children {
            #expect(child.isRunning, "\(program): the watch \"\(name)\" ended")
            child.signal(.terminate)
            _ = await child.waitForEnd()
            printed[name] = try String(contentsOfFile: output, encoding: .utf8)
                // The keys of locks have the ID of a lease in them.
                .replacing(/name\/[0-9a-f]+/, with: "name/LEASE")
        }
        #expect(server.isRunning, "\(program) ended")
        await server.stop()
        return printed
    }
}

extension TestServer {
    /// Waits until the server has `count` watches. etcdctl does not print that it has created one.
    func awaitOpenWatches(_ count: Int) async throws {
        let areOpen = try await becomesTrue {
            let page = try await RawHTTP.ask("GET", "/metrics", port: options.clientPort)
            return page?.body.contains("etcd_debugging_mvcc_watcher_total \(count)\n") ?? false
        }
        try #require(areOpen, "\(program) does not have \(count) watches")
    }
}
