import Foundation
import MartletClient
import TestSupport
import Testing

let isSoak = ProcessInfo.processInfo.environment["MARTLET_SOAK"] != nil

/// One of our programs, from the build of the tests.
func tool(_ name: String) -> String {
    URL(fileURLWithPath: CommandLine.arguments[0]).deletingLastPathComponent().path + "/" + name
}

func utl(_ arguments: [String], input: String = "") async throws -> Subprocess.Result {
    try await Subprocess.run(tool("martletutl"), arguments, input: Array(input.utf8))
}

func withDirectory(_ body: (String) async throws -> Void) async throws {
    let directory = try PackageFiles.temporaryDirectory("backup")
    defer { try? FileManager.default.removeItem(atPath: directory) }
    try await body(directory)
}

func contents(_ path: String) throws -> Data { try Data(contentsOf: URL(fileURLWithPath: path)) }

/// The paths of all below a directory whose names begin so.
func files(_ prefix: String, in directory: String) throws -> [String] {
    try FileManager.default.subpathsOfDirectory(atPath: directory).sorted()
        .filter { $0.split(separator: "/").last?.hasPrefix(prefix) == true }.map { "\(directory)/\($0)" }
}

extension Subprocess.Result {
    /// The output of a run that must have succeeded.
    @discardableResult func succeeded(sourceLocation: SourceLocation = #_sourceLocation) throws -> String {
        try #require(status == 0 && !signalled, "\(errorText)", sourceLocation: sourceLocation)
        return text
    }
}

func eventually(
    _ context: @autoclosure () -> String = "", _ condition: () async throws -> Bool,
    sourceLocation: SourceLocation = #_sourceLocation
) async throws {
    let end = ContinuousClock.now + .seconds(60)
    while try await !condition() {
        try #require(ContinuousClock.now < end, "\(context())", sourceLocation: sourceLocation)
        try await Task.sleep(for: .milliseconds(50))
    }
}

func withClient<Result>(
    _ endpoints: [String], _ body: (EtcdClient) async throws -> Result
) async throws -> Result {
    let client = try EtcdClient(.init(endpoints: endpoints)).withTimeout(.seconds(30))
    let running = Task { await client.run() }
    defer { running.cancel() }
    return try await body(client)
}

extension EtcdClient {
    func everything() async throws -> Page { try await page(.all, limit: 100_000) }
}

extension TestServer {
    func ctl(_ line: String) async throws -> String {
        try await EtcdCtl(path: tool("martletctl"), endpoint: endpoint)
            .run(line.split(separator: " ").map(String.init) + ["--command-timeout=20s"]).succeeded()
    }

    func everything() async throws -> Page { try await withClient([endpoint]) { try await $0.everything() } }

    static func cluster(of count: Int, _ program: ServerProgram, in directory: String) async throws -> [TestServer] {
        var all = (0..<count).map { Options(dataDirectory: "\(directory)/m\($0)") }
        let founders = all.indices.map { "m\($0)=\(all[$0].peerURL)" }.joined(separator: ",")
        for number in all.indices { (all[number].name, all[number].initialCluster) = ("m\(number)", founders) }
        let servers = try all.map { try TestServer(program, $0) }
        for server in servers { _ = try await server.everything() }
        return servers
    }
}

/// `martletctl backup run` in a process of its own.
final class RunningBackup: Sendable {
    struct Stretch: Decodable {
        var history: String
        var firstRevision: Int64
        var lastRevision: Int64
        var snapshots: Int
    }

    let directory: String
    let child: ChildProcess
    private let logPath: String

    init(_ directory: String, of endpoints: [String], _ flags: [String] = []) throws {
        self.directory = directory
        logPath = "\(directory).\(UUID()).log"
        child = try ChildProcess(
            tool("martletctl"),
            ["backup", "run", directory, "--flush-interval=50ms", "--endpoints", endpoints.joined(separator: ",")]
                + flags, outputPath: logPath, errorPath: logPath)
    }

    deinit { child.signal(.kill) }

    var log: String { String(decoding: (try? contents(logPath)) ?? Data(), as: UTF8.self) }

    func kill() async {
        child.signal(.kill)
        _ = await child.waitForEnd(timeout: .seconds(10))
    }

    static func list(_ directory: String) async throws -> [Stretch] {
        let output = try await Subprocess.run(tool("martletctl"), ["backup", "list", directory, "-w", "json"]).output
        return output.isEmpty ? [] : try JSONDecoder().decode([Stretch].self, from: Data(output))
    }

    /// Waits until the newest history ends with a revision, and there are so many histories.
    @discardableResult func reach(
        _ revision: Int64, histories: Int? = nil, sourceLocation: SourceLocation = #_sourceLocation
    ) async throws -> [Stretch] {
        var found: [Stretch] = []
        try await eventually(
            "\(found)\n\(log)",
            {
                found = try await Self.list(directory)
                return found.last?.lastRevision == revision && found.count == histories ?? found.count
            }, sourceLocation: sourceLocation)
        return found
    }
}

/// Restores a backup, and runs a server on the result.
func withRestored<Result>(
    _ backup: String, _ flags: [String] = [], on program: ServerProgram, _ body: (TestServer) async throws -> Result
) async throws -> Result {
    let options = TestServer.Options(
        dataDirectory: "\(backup).\(UUID())", arguments: ["--heartbeat-interval=10", "--election-timeout=100"])
    defer { try? FileManager.default.removeItem(atPath: options.dataDirectory) }
    try await utl(
        [
            "backup", "restore", backup, "--data-dir", options.dataDirectory, "--name=m1", "--initial-cluster",
            "m1=" + options.peerURL, "--initial-advertise-peer-urls", options.peerURL,
        ] + flags
    ).succeeded()
    let server = try await TestServer.start(program, options)
    let result = try await body(server)
    await server.crash()
    return result
}
