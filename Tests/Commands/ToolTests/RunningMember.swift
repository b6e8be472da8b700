import Base
import Foundation
import MartletClient
import TestSupport
import Testing

/// A server with a client and `martletctl`.
struct RunningMember {
    let server: TestServer
    let client: EtcdClient

    /// Martlet, and the releases of etcd whose watches differ.
    static let kinds = ["martlet", "etcd 3.5", "etcd 3.7"]

    static func program(_ kind: String) -> ServerProgram? {
        switch kind {
        case "etcd 3.5": Programs.etcd35(for: "martletctl")
        case "etcd 3.7": Programs.etcd37(for: "martletctl")
        default: Programs.martlet(for: "martletctl")
        }
    }

    static func with(
        _ kind: String = "martlet", arguments: [String] = [], _ body: (RunningMember) async throws -> Void
    ) async throws {
        guard let program = program(kind) else { return }
        try await withServer(program, arguments: arguments + ["--bcrypt-cost=4", "--unsafe-no-fsync"]) { server in
            try await connected(to: [server.endpoint]) { try await body(RunningMember(server: server, client: $0)) }
        }
    }

    static func connected(to endpoints: [String], _ body: (EtcdClient) async throws -> Void) async throws {
        let client = try EtcdClient(.init(endpoints: endpoints)).withTimeout(patience)
        let task = Task { await client.run() }
        defer { task.cancel() }
        try await body(client)
    }

    /// - Parameter line: words between spaces.
    @discardableResult func ctl(_ line: String, input: String = "") async throws -> Subprocess.Result {
        try await EtcdCtl(path: tool("martletctl"), endpoint: server.endpoint)
            .run(
                line.split(separator: " ").map(String.init), input: input,
                environment: ["XDG_STATE_HOME": server.options.dataDirectory + "-state"])
    }

    func json(_ line: String) async throws -> JSON { try JSON.parse(try await ctl(line + " -w json").output) }

    /// All keys with their values and leases.
    func state() async throws -> [ByteString: String] {
        let entries = try await client.page(.all, limit: 100_000).entries
        return Dictionary(uniqueKeysWithValues: entries.map { ($0.key, "\($0.value) \($0.lease?.rawValue ?? 0)") })
    }

    /// Starts `martletctl` with the words of `line`, and sends all its output to the file `log`.
    func start(_ line: String, log: String) throws -> ChildProcess {
        try ChildProcess(
            tool("martletctl"), ["--endpoints", server.endpoint] + line.split(separator: " ").map(String.init),
            outputPath: log, errorPath: log)
    }

    /// Makes a continuous backup of the present state, and returns the start of a `backup get` that reads it.
    /// - Parameter flags: further flags for both commands, such as a user.
    func backUp(to directory: String, flags: String = "") async throws -> String {
        let backup = try start("backup run \(directory)/backup \(flags)", log: directory + "/backup.log")
        defer { backup.signal(.kill) }
        let get = "backup get \(directory)/backup \(flags)"
        try await eventually { try await ctl("\(get) any").status == 0 }
        return get
    }

    /// Runs `body` with a `martletctl` that reaches the member through a proxy with a namespace.
    func withProxy(namespace: String, _ body: (EtcdCtl) async throws -> Void) async throws {
        try await withDirectory { directory in
            let address: String = "127.0.0.1:\(LoopbackPorts.next())"
            let flags: [String] = ["--namespace", namespace, "--endpoints", server.endpoint, "--listen-addr", address]
            let proxy = try ChildProcess(
                server.program.path, ["grpc-proxy", "start"] + flags, outputPath: directory + "/log",
                errorPath: directory + "/log")
            defer { proxy.signal(.kill) }
            try await body(EtcdCtl(path: tool("martletctl"), endpoint: address))
        }
    }

    /// Users root and ann, who may read and write `/ann/`.
    func enableAuthentication() async throws {
        for line in [
            "user add root:rootword", "user grant-role root root", "user add ann:annword", "role add own",
            "role grant-permission own readwrite /ann/ --prefix", "user grant-role ann own", "auth enable",
        ] { try await ctl(line).succeeded() }
    }
}
