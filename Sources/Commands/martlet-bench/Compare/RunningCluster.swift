internal import Foundation
internal import MartletEtcdProto
internal import MartletHTTP2
internal import NIOCore
internal import NIOPosix
internal import Synchronization

/// A new cluster of one program on the loopback interface, with default settings.
final class RunningCluster {
    private let program: String
    private let directory: URL
    private let firstPort: Int
    private var client: ClientConfiguration = ClientConfiguration()
    private var processes: [Process] = []
    private var signals: [any DispatchSourceSignal] = []
    /// The leader's client port.
    private var port: Int = 0
    /// All connections share it, and leave the other cores to the server.
    private let loop: any EventLoop = MultiThreadedEventLoopGroup.singleton.next()

    /// Syncs are delayed by strace's fault injection.
    init(_ program: String, _ setting: Workload.Setting, in parent: String, firstPort: Int) throws {
        let (members, syncDelay): (Int, Int) = (setting.members, setting.syncDelay)
        directory = URL(filePath: parent).appending(path: "martlet-bench-\(UUID())")
        self.program = program
        self.firstPort = firstPort
        try FileManager.default.createDirectory(at: directory, withIntermediateDirectories: false)
        let certificate: TestCertificate?
        do { certificate = setting.isSecure ? try TestCertificate(in: directory) : nil } catch {
            try? FileManager.default.removeItem(at: directory)
            throw error
        }
        if let certificate { client = try certificate.client() }
        let host: String = (setting.isSecure ? "https" : "http") + "://127.0.0.1"
        let peers: [String] = (0..<members).map { "\(host):\(firstPort + members + $0)" }
        let founders: String = peers.enumerated().map { "m\($0)=\($1)" }.joined(separator: ",")
        // With -D the server remains the child process.
        let delay: [String] = [
            "strace", "-D", "-f", "--seccomp-bpf", "-qq", "-o", "/dev/null", "-e", "trace=fsync,fdatasync", "-e",
            "inject=fsync,fdatasync:delay_exit=\(syncDelay * 1000)",
        ]
        for member in 0..<members {
            let client: String = "\(host):\(firstPort + member)"
            let process: Process = Process()
            process.executableURL = URL(filePath: "/usr/bin/env")
            process.arguments =
                (syncDelay > 0 ? delay : []) + [
                    program, "--name=m\(member)", "--data-dir=\(directory.path)/m\(member)",
                    "--listen-client-urls=\(client)", "--advertise-client-urls=\(client)",
                    "--listen-peer-urls=\(peers[member])", "--initial-advertise-peer-urls=\(peers[member])",
                    "--initial-cluster=\(founders)", "--quota-backend-bytes=\(8 << 30)",
                ]
            process.arguments? += certificate?.flags ?? []
            try Data().write(to: log(of: member))
            process.standardInput = FileHandle.nullDevice
            process.standardError = try FileHandle(forWritingTo: log(of: member))
            try process.run()
            processes.append(process)
        }
        // The members are in process groups of their own, which Ctrl-C does not reach.
        signals = Self.endingSignals.map { [processes, directory] number in
            signal(number, SIG_IGN)
            let source: any DispatchSourceSignal = DispatchSource.makeSignalSource(signal: number)
            source.setEventHandler {
                Self.end(processes, removing: directory)
                exit(128 + number)
            }
            source.resume()
            return source
        }
    }

    private static let endingSignals: [Int32] = [SIGINT, SIGTERM, SIGHUP]

    /// Ends the members and removes their data.
    func stop() {
        Self.end(processes, removing: directory)
        for source in signals { source.cancel() }
        for number in Self.endingSignals { signal(number, SIG_DFL) }
    }

    /// The load fails when a signal has ended the members, and two removals at once would each stop halfway.
    private static let ending: Mutex<Void> = Mutex(())

    private static func end(_ processes: [Process], removing directory: URL) {
        ending.withLock { _ in
            for process in processes where process.isRunning { kill(process.processIdentifier, SIGKILL) }
            while processes.contains(where: \.isRunning) { usleep(10_000) }
            try? FileManager.default.removeItem(at: directory)
        }
    }

    private func log(of member: Int) -> URL { directory.appending(path: "m\(member).log") }

    /// Waits until every member has said that it serves clients, which shows that the ports are theirs.
    func waitForLeader() async throws {
        for _ in 0..<600 {
            let logs: [String] = try processes.indices.map {
                String(decoding: try Data(contentsOf: log(of: $0)), as: UTF8.self)
            }
            if let ended = processes.firstIndex(where: { !$0.isRunning }) {
                throw LoadFailure(description: "a member of \(program) has ended:\n\(logs[ended].suffix(1500))")
            }
            if logs.allSatisfy({ $0.contains("ready to serve client requests") }) {
                for member in processes.indices {
                    port = firstPort + member
                    if (try? await leads()) == true { return }
                }
            }
            try await Task.sleep(for: .milliseconds(50))
        }
        throw LoadFailure(description: "the cluster has no leader after 30 s")
    }

    private func leads() async throws -> Bool {
        let status: WireMessage = try await call(Request(path: "/etcdserverpb.Maintenance/Status", message: []))
        return try status.message(1)?.unsigned(2) == status.unsigned(4)
    }

    // MARK: Load

    /// Opens connections to the leader while `body` runs.
    func withConnections<R>(_ count: Int, _ body: ([GRPCClientConnection]) async throws -> R) async throws -> R {
        try await withConnections(to: Array(repeating: port, count: count), body)
    }

    func withConnectionToEach<R>(_ body: ([GRPCClientConnection]) async throws -> R) async throws -> R {
        try await withConnections(to: processes.indices.map { firstPort + $0 }, body)
    }

    private func withConnections<R>(
        to ports: [Int], _ body: ([GRPCClientConnection]) async throws -> R
    ) async throws -> R {
        var connections: [GRPCClientConnection] = []
        defer { for connection in connections { _ = connection.close() } }
        for port in ports {
            connections.append(
                try await GRPCClientConnection.connect(
                    host: "127.0.0.1", port: port, group: loop, configuration: client
                )
                .get())
        }
        return try await body(connections)
    }

    func call(_ request: Request) async throws -> WireMessage {
        try await withConnections(1) {
            try WireMessage(try await $0[0].call(path: request.path, message: request.message).get())
        }
    }

    /// Runs all traffic at once.
    @discardableResult
    func run(_ traffic: [Traffic], until end: Traffic.End) async throws -> [Traffic.Outcome] {
        try await withConnections(traffic.reduce(0) { $0 + $1.connections }) { connections in
            var unused: ArraySlice<GRPCClientConnection> = connections[...]
            let runs: [EventLoopFuture<Traffic.Outcome>] = traffic.map { traffic in
                defer { unused.removeFirst(traffic.connections) }
                return traffic.run(on: Array(unused.prefix(traffic.connections)), until: end)
            }
            return try await EventLoopFuture.whenAllSucceed(runs, on: loop).get()
        }
    }

    // MARK: Resources

    /// Of all members together.
    func usage() throws -> [ProcessUsage] {
        try processes.map { process in
            guard let usage = ProcessUsage(of: Int(process.processIdentifier)) else {
                throw LoadFailure(description: "a member has ended")
            }
            return usage
        }
    }

    /// The counters of the data's device, once all that the members and the kernel have put off is written.
    func settledDeviceUsage() async throws -> DeviceUsage? {
        // A member commits its backend before it hashes the file.
        try await withConnectionToEach { connections in
            for each in connections {
                _ = try await each.call(path: "/etcdserverpb.Maintenance/Hash", message: []).get()
            }
        }
        try Process.check(["sync", "--file-system", directory.path])
        return DeviceUsage(under: directory.path)
    }

    /// A lone member has committed its backend after this time. Of three members' work, up to 4 MiB each may still
    /// wait.
    var commitDelay: Duration { .milliseconds(processes.count == 1 ? 1150 : 250) }

    /// The members' processor seconds for `body`, with the commit of the backend that follows it.
    func processorTime<R>(of body: () async throws -> R) async throws -> (seconds: Double, result: R) {
        let before: Double = try usage().reduce(0) { $0 + $1.processorSeconds }
        let result: R = try await body()
        try await Task.sleep(for: commitDelay)
        return (try usage().reduce(0) { $0 + $1.processorSeconds } - before, result)
    }
}
