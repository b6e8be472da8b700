import Foundation
import TestSupport
import Testing

/// Commands of etcdctl that run until they are interrupted: what they print and do at a Martlet is what they do at an
/// etcd 3.5.1.
@Suite(.serialized, .needsOwnProcess) struct LongCommandTests {
    /// A command that runs beside the test.
    private struct Command {
        let child: ChildProcess
        let path: String
        let input: Pipe?

        var output: String {
            get throws {
                try String(contentsOfFile: path, encoding: .utf8)
                    // The keys of locks and elections have the ID of a lease in them.
                    .replacing(/\/[0-9a-f]{8,}/, with: "/LEASE")
            }
        }

        func write(_ line: String) throws {
            try input?.fileHandleForWriting.write(contentsOf: Data((line + "\n").utf8))
        }

        func end(by signal: ChildProcess.Signal = .interrupt) async throws -> String {
            child.signal(signal)
            let end = await child.waitForEnd()
            #expect(end != nil, "a command does not end")
            return try output
        }

        /// Waits until it has printed that.
        func wait(for text: String) async throws {
            guard try await becomesTrue({ try output.contains(text) }) else {
                throw ClusterUnderTest.Failed(description: "no \"\(text)\" in \"\(try output)\"")
            }
        }
    }

    private struct Session {
        let ctl: String
        let server: TestServer
        let directory: String

        func start(_ arguments: String..., input: Pipe? = nil) throws -> Command {
            let path = "\(directory)/\(UUID().uuidString)"
            let all = ["--endpoints", server.endpoint] + arguments
            guard let input else {
                return Command(
                    child: try ChildProcess(
                        ctl, all, environment: ["ETCDCTL_API": "3"], outputPath: path, errorPath: path + ".err"),
                    path: path, input: nil)
            }
            try Data().write(to: URL(fileURLWithPath: path))
            let output = try #require(FileHandle(forWritingAtPath: path))
            defer { try? output.close() }
            return Command(
                child: try ChildProcess(
                    ctl, all, input: input.fileHandleForReading.fileDescriptor, output: output.fileDescriptor),
                path: path, input: input)
        }

        @discardableResult
        func run(_ arguments: String...) async throws -> String {
            let result = try await EtcdCtl(path: ctl, endpoint: server.endpoint).run(arguments)
            #expect(result.status == 0, "\(arguments): \(result.errorText)")
            return result.text
        }
    }

    /// Runs the same at both servers.
    private func compare(
        _ version: String, _ purpose: String, _ body: (Session) async throws -> [String]
    ) async throws -> [String]? {
        let purpose = "\(purpose) by etcdctl \(version)"
        guard let martlet = Programs.martlet(for: purpose), let etcd = Programs.etcd35(for: purpose),
            let ctl = Programs.etcdctl(version, for: purpose)
        else { return nil }
        var printed: [[String]] = []
        for program in [etcd, martlet] {
            let directory = try PackageFiles.temporaryDirectory("commands")
            defer { try? FileManager.default.removeItem(atPath: directory) }
            printed.append(
                try await withServer(program) { try await body(Session(ctl: ctl, server: $0, directory: directory)) })
        }
        #expect(printed[1] == printed[0])
        return printed[0]
    }

    @Test(arguments: ["3.5", "3.4"]) func interactiveWatch(version: String) async throws {
        let printed = try await compare(version, "interactive watch") { session in
            let watch = try session.start("watch", "-i", input: Pipe())
            try watch.write("watch a")
            try watch.write("watch --prev-kv --prefix b")
            try await session.server.awaitOpenWatches(2)
            for (key, value) in [("a", "1"), ("b/1", "1"), ("c", "1"), ("b/1", "2")] {
                try await session.run("put", key, value)
                if key != "c" { try await watch.wait(for: "\(key)\n\(value)\n") }
            }
            try await session.run("del", "b/1")
            try await watch.wait(for: "DELETE\nb/1\n2\nb/1\n\n")
            try watch.write("watch --rev 2 c")
            try await watch.wait(for: "\nc\n1\n")
            return [try await watch.end()]
        }
        if let printed { #expect(printed[0].split(separator: "\n").count { $0 == "PUT" } == 4) }
    }

    @Test(arguments: ["3.5", "3.4"]) func locksAndElections(version: String) async throws {
        let printed = try await compare(version, "locks and elections") { session in
            let first = try session.start("lock", "l")
            try await first.wait(for: "l/")
            let second = try session.start("lock", "l")
            try await Task.sleep(for: .milliseconds(300))
            let waiting = try second.output
            var printed = [waiting, try await first.end()]
            try await second.wait(for: "l/")
            printed.append(try await second.end())

            let leader = try session.start("elect", "e", "one")
            try await leader.wait(for: "one")
            let observer = try session.start("elect", "-l", "e")
            try await observer.wait(for: "one")
            let next = try session.start("elect", "e", "two")
            try await Task.sleep(for: .milliseconds(300))
            printed.append(try next.output)
            printed.append(try await leader.end())
            try await next.wait(for: "two")
            try await observer.wait(for: "two")
            printed += [try await next.end(), try await observer.end()]
            return printed + [try await session.run("get", "--prefix", "")]
        }
        if let printed { #expect(printed[0].isEmpty && printed[2].contains("l/LEASE") && printed.last == "") }
    }

    @Test(arguments: ["3.5", "3.4"]) func keptLease(version: String) async throws {
        _ = try await compare(version, "a lease that is kept alive") { session in
            func keep(_ key: String) async throws -> (lease: String, keeper: Command) {
                let lease = String(try await session.run("lease", "grant", "6").split(separator: " ")[1])
                let keeper = try session.start("lease", "keep-alive", lease)
                try await keeper.wait(for: "keepalived")
                try await session.run("put", "--lease", lease, key, "v")
                return (lease, keeper)
            }
            // Without its renewals the older lease would end first.
            let (lease, keeper) = try await keep("k")
            _ = try await keep("left").keeper.end()
            let watch = try session.start("watch", "--rev", "1", "left")
            try await watch.wait(for: "DELETE\nleft\n\n")
            let kept = try await session.run("get", "k")
            let lines = try await keeper.end().replacing(lease, with: "LEASE").split(separator: "\n")
            let said = Set(lines.map(String.init))
            #expect(kept == "k\nv\n")
            return [kept] + said.sorted() + [try await watch.end()]
        }
    }

    /// Everything goes over, whichever of the two is the source.
    @Test(arguments: ["3.5", "3.4"]) func mirror(version: String) async throws {
        let purpose = "make-mirror by etcdctl \(version)"
        guard let martlet = Programs.martlet(for: purpose), let etcd = Programs.etcd35(for: purpose),
            let ctl = Programs.etcdctl(version, for: purpose)
        else { return }
        for (source, target) in [(martlet, etcd), (etcd, martlet)] {
            let directory = try PackageFiles.temporaryDirectory("mirror")
            defer { try? FileManager.default.removeItem(atPath: directory) }
            try await withServer(source) { source in
                try await withServer(target) { target in
                    let (from, to) = (
                        Session(ctl: ctl, server: source, directory: directory),
                        Session(ctl: ctl, server: target, directory: directory)
                    )
                    for i in 0..<20 { try await from.run("put", "k/\(i)", "old") }
                    let mirror = try from.start("make-mirror", target.endpoint)
                    func awaitCopy(of key: String) async throws {
                        let isCopied = try await becomesTrue { try await !to.run("get", key).isEmpty }
                        try #require(isCopied, "\(key) from \(source.program)")
                    }
                    try await awaitCopy(of: "k/9")
                    for i in 0..<20 where i % 3 > 0 { try await from.run("put", "k/\(i)", "new \(i)") }
                    try await from.run("del", "k/1", "k/13")
                    try await from.run("put", "last", "1")
                    try await awaitCopy(of: "last")
                    let there = try await to.run("get", "--prefix", "")
                    let here = try await from.run("get", "--prefix", "")
                    #expect(there == here, "from \(source.program) to \(target.program)")
                    #expect(here.contains("new 8") && !here.contains("k/10"))
                    _ = try await mirror.end()
                }
            }
        }
    }
}
