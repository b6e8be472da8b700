import Foundation

/// The launcher of members for tests in Swift: one process of Martlet or etcd, on its own loopback ports.
package final class TestServer: Sendable {
    package struct Options: Sendable {
        /// The data directory; it is not deleted when the server ends.
        package var dataDirectory: String
        package var clientPort: Int
        package var peerPort: Int
        package var arguments: [String]
        package var environment: [String: String]
        /// A command that runs the server as its last argument list, such as `["/usr/bin/nice"]`.
        package var wrapper: [String]
        package var readyWithin: Duration
        package var name = "m1"
        /// The address that it listens on and is reached at.
        package var host = "127.0.0.1"
        /// The network of `host`, if it is not this machine's loopback; `wrapper` must start the server in it.
        package var network: TestNetwork?
        /// The founding members, or the existing members if this one joins; nil for a single-member cluster.
        package var initialCluster: String?
        /// The founding members are discovered as specified by `arguments`; `initialCluster` is not used.
        package var discovers = false
        /// The member joins an existing cluster.
        package var joins = false
        /// TLS on both ports; nil for none.
        package var security: TestSecurity?

        var scheme: String { security == nil ? "http" : "https" }
        package var peerURL: String { "\(scheme)://\(host):\(peerPort)" }

        package init(
            dataDirectory: String, clientPort: Int = LoopbackPorts.next(), peerPort: Int = LoopbackPorts.next(),
            arguments: [String] = [], environment: [String: String] = [:], wrapper: [String] = [],
            readyWithin: Duration = patience
        ) {
            self.dataDirectory = dataDirectory
            self.clientPort = clientPort
            self.peerPort = peerPort
            self.arguments = arguments
            self.environment = environment
            self.wrapper = wrapper
            self.readyWithin = readyWithin
        }
    }

    /// The server ended or reached the timeout before it reported that it serves clients.
    package struct NotReady: Error, CustomStringConvertible {
        package var program: String
        /// How it ended; nil if it was still running and has been killed.
        package var end: ChildProcess.End?
        package var log: String

        package var description: String {
            let how = end.map { "ended with \($0.signalled ? "signal" : "code") \($0.status)" } ?? "not ready in time"
            return "\(program): \(how)\n\(log.split(separator: "\n").suffix(12).joined(separator: "\n"))"
        }
    }

    package let program: ServerProgram
    package let options: Options
    private let child: ChildProcess
    private let logPath: String

    /// The log messages that tools wait for: the first in most versions, the second in 3.4 with structured logging.
    static let readyLines = [
        "ready to serve client requests", "serving client traffic insecurely", "serving client traffic securely",
    ]

    /// `127.0.0.1:port`, as etcdctl takes it.
    package var endpoint: String { "\(options.host):\(options.clientPort)" }
    package var pid: Int32 { child.pid }
    package var isRunning: Bool { child.isRunning }

    /// The command-line arguments for the options.
    package static func arguments(of program: ServerProgram, _ options: Options) -> [String] {
        let client = "\(options.scheme)://\(options.host):\(options.clientPort)"
        let peer = options.peerURL
        return program.arguments + [
            "--name", options.name, "--data-dir", options.dataDirectory, "--listen-client-urls", client,
            "--advertise-client-urls", client, "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
            "--initial-cluster-state", options.joins ? "existing" : "new",
        ] + (options.discovers ? [] : ["--initial-cluster", options.initialCluster ?? "\(options.name)=\(peer)"])
            + (options.security?.serverArguments ?? []) + options.arguments
    }

    /// Starts the server and returns when it serves clients.
    package static func start(_ program: ServerProgram, _ options: Options) async throws -> TestServer {
        let server = try TestServer(program, options)
        func isReady() -> Bool { readyLines.contains(where: server.log.contains) }
        _ = await becomesTrue(within: options.readyWithin) { isReady() || !server.isRunning }
        if isReady() { return server }
        try Task.checkCancellation()
        let ended = !server.isRunning
        server.child.signal(.kill)
        let end = await server.child.waitForEnd()
        throw NotReady(program: program.name, end: ended ? end : nil, log: server.log)
    }

    /// Suspends its execution: a member that is reachable but does not respond.
    package func pause() { child.signal(.stop) }
    package func resume() { child.signal(.resume) }
    package var isPaused: Bool { child.isSuspended }

    /// Starts the server without waiting for anything.
    package init(_ program: ServerProgram, _ options: Options) throws {
        self.program = program
        self.options = options
        logPath =
            FileManager.default.temporaryDirectory.path
            + "/martlet-log-\(options.clientPort)-\(UUID().uuidString.prefix(8))"
        let command = options.wrapper + [program.path] + Self.arguments(of: program, options)
        child = try ChildProcess(
            command[0], Array(command.dropFirst()), environment: options.environment, outputPath: logPath,
            errorPath: logPath)
    }

    deinit {
        child.signal(.kill)
        try? FileManager.default.removeItem(atPath: logPath)
    }

    /// Its output so far.
    package var log: String {
        String(decoding: (try? Data(contentsOf: URL(fileURLWithPath: logPath))) ?? Data(), as: UTF8.self)
    }

    /// The last lines of its output.
    package func lastLines(_ count: Int) -> String {
        log.split(separator: "\n").suffix(count).joined(separator: "\n")
    }

    /// Kills it immediately, like a power failure, but without losing the page cache.
    package func crash() async {
        child.signal(.kill)
        _ = await child.waitForEnd()
    }

    /// Terminates the server and returns how it ended. A server that is paused, or still runs after ``patience``, is
    /// killed, and the result is nil.
    @discardableResult package func stop() async -> ChildProcess.End? {
        child.signal(.terminate)
        if !child.isSuspended, let end = await child.waitForEnd() { return end }
        await crash()
        return nil
    }

    /// Waits for it to end without a signal; nil if it still runs after `timeout`.
    package func waitForEnd(timeout: Duration = patience) async -> ChildProcess.End? {
        await child.waitForEnd(timeout: timeout)
    }

    /// Processor time used so far by all its threads; nil if it has ended.
    package var processorTime: Duration? {
        guard let text = try? String(contentsOfFile: "/proc/\(pid)/stat", encoding: .utf8),
            let name = text.lastIndex(of: ")")
        else { return nil }
        // Fields 14 and 15 of proc(5), in hundredths of a second; the first field after the name is number 3.
        let fields = text[text.index(after: name)...].split(separator: " ")
        return .milliseconds(10 * fields[11...12].reduce(0) { $0 + (Int($1) ?? 0) })
    }

    /// Its resident memory in bytes (`VmRSS`); nil if it has ended.
    package var residentBytes: Int? { statusBytes("VmRSS:") }

    /// Resident memory without the pages of mapped files, in bytes; nil if the process has ended.
    package var anonymousBytes: Int? { statusBytes("RssAnon:") }

    private func statusBytes(_ field: String) -> Int? {
        guard let status = try? String(contentsOfFile: "/proc/\(pid)/status", encoding: .utf8) else { return nil }
        return status.split(separator: "\n").first { $0.hasPrefix(field) }?
            .split { $0 == " " || $0 == "\t" }.dropFirst().first.flatMap { Int($0) }.map { $0 * 1024 }
    }
}

/// Runs `body` with a new member in a temporary data directory, and always cleans up.
package func withServer<T>(
    _ program: ServerProgram, arguments: [String] = [], _ body: (TestServer) async throws -> T
) async throws -> T {
    let directory = try PackageFiles.temporaryDirectory("member")
    defer { try? FileManager.default.removeItem(atPath: directory) }
    let server = try await TestServer.start(
        program, TestServer.Options(dataDirectory: directory + "/data", arguments: arguments))
    do {
        let result = try await body(server)
        await server.stop()
        return result
    } catch {
        await server.crash()
        throw error
    }
}

/// etcd's command-line client for one server.
package struct EtcdCtl: Sendable {
    package var path: String
    package var endpoint: String
    /// nil for a server without TLS.
    package var security: TestSecurity?

    package init(path: String, endpoint: String, security: TestSecurity? = nil) {
        self.path = path
        self.endpoint = endpoint
        self.security = security
    }

    /// The tool waits for ``patience``, unless the arguments have a `--command-timeout`.
    package func run(_ arguments: [String], input: String = "", environment: [String: String] = [:]) async throws
        -> Subprocess.Result
    {
        var flags = ["--endpoints", endpoint] + (security?.clientArguments ?? [])
        if !arguments.contains(where: { $0.hasPrefix("--command-timeout") }) {
            flags += ["dial", "command"].map { "--\($0)-timeout=\(patience.components.seconds)s" }
        }
        return try await Subprocess.run(
            path, flags + arguments, input: Array(input.utf8),
            environment: environment.merging(["ETCDCTL_API": "3"]) { $1 })
    }
}
