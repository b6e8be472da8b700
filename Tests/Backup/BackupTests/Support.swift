import Foundation
import HTTPTestSupport
import MartletClient
import TestSupport
import Testing

let isSoak = ProcessInfo.processInfo.environment["MARTLET_SOAK"] != nil

/// One of our programs, from the build of the tests.
func tool(_ name: String) -> String {
    URL(fileURLWithPath: CommandLine.arguments[0]).deletingLastPathComponent().path + "/" + name
}

func utl(_ arguments: [String], input: String = "", environment: [String: String] = [:]) async throws
    -> Subprocess.Result
{
    try await Subprocess.run(tool("martletutl"), arguments, input: Array(input.utf8), environment: environment)
}

/// Runs a line of bash with our programs in its path.
func shell(_ line: String, environment: [String: String] = [:]) async throws -> Subprocess.Result {
    try await Subprocess.run(
        "/bin/bash", ["-o", "pipefail", "-c", "PATH=\"$0:$PATH\"; \(line)", tool("")], environment: environment)
}

/// Whether Debian's programs of these names are there; a line says what is skipped otherwise.
func has(_ programs: String...) -> Bool {
    let missing = programs.filter { !FileManager.default.isExecutableFile(atPath: "/usr/bin/\($0)") }
    for name in missing { Skip.test("files of backups (no \(name); get it with `apt-get install \(name)`)") }
    return missing.isEmpty
}

/// A key of `age-keygen`.
func newKey(at path: String) async throws -> (file: String, recipient: String) {
    let recipient = try await shell("age-keygen -o \(path) && age-keygen -y \(path)").succeeded()
    return (path, recipient.trimmingCharacters(in: .newlines))
}

func withMember(
    _ program: ServerProgram? = Programs.martlet(for: "backup"), arguments: [String] = [],
    _ body: (_ server: inout TestServer, _ backup: String) async throws -> Void
) async throws {
    guard let program else { return }
    try await withDirectory { directory in
        var server = try await TestServer.start(
            program, .init(dataDirectory: directory + "/data", arguments: arguments))
        try await body(&server, directory + "/backup")
        await server.crash()
    }
}

/// A key for each letter.
@discardableResult func put(_ keys: String, into server: TestServer) async throws -> Int64 {
    try await withClient([server.endpoint]) { client in
        for key in keys { try await client.put(ByteString(bytes: key.utf8), "1") }
        return try await client.everything().revision
    }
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
    let holds = try await becomesTrue(condition)
    try #require(holds, "\(context())", sourceLocation: sourceLocation)
}

func withClient<Result>(
    _ endpoints: [String], as credentials: EtcdClient.Credentials? = nil, _ body: (EtcdClient) async throws -> Result
) async throws -> Result {
    var configuration = EtcdClient.Configuration(endpoints: endpoints)
    configuration.credentials = credentials
    let client = try EtcdClient(configuration).withTimeout(patience)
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
            .run(line.split(separator: " ").map(String.init)).succeeded()
    }

    /// Returns once the checkpoint of the start is on disk, so that no later write gets into it. A snapshot is sent
    /// from a checkpoint, and so waits for one.
    func awaitCheckpoint() async throws {
        _ = try await ctl("snapshot save \(options.dataDirectory).started.db")
    }

    func everything() async throws -> Page { try await withClient([endpoint]) { try await $0.everything() } }

    static func cluster(of count: Int, _ program: ServerProgram, in directory: String) async throws -> [TestServer] {
        var all = (0..<count).map { Options(dataDirectory: "\(directory)/m\($0)") }
        let initialMembers = all.indices.map { "m\($0)=\(all[$0].peerURL)" }.joined(separator: ",")
        for number in all.indices { (all[number].name, all[number].initialCluster) = ("m\(number)", initialMembers) }
        let servers = try all.map { try TestServer(program, $0) }
        for server in servers { _ = try await server.everything() }
        return servers
    }
}

/// `martletctl backup run` in a process of its own.
final class RunningBackup: Sendable {
    struct RestorableRange: Decodable {
        var history: String
        var firstRevision: Int64
        var lastRevision: Int64
        var snapshots: Int
    }

    let directory: String
    let child: ChildProcess
    private let logPath: String
    private let port = LoopbackPorts.next()

    /// - Parameter destination: where the files of `directory` are copied to.
    init(
        _ directory: String, of endpoints: [String], _ flags: [String] = [], to destination: String? = nil,
        environment: [String: String] = [:]
    ) throws {
        self.directory = directory
        logPath = FileManager.default.temporaryDirectory.path + "/martlet-backup-\(UUID()).log"
        let places = destination.map { [$0, "--local-dir", directory] } ?? [directory]
        child = try ChildProcess(
            tool("martletctl"),
            [
                "backup", "run", "--flush-interval=50ms", "--endpoints", endpoints.joined(separator: ","),
                "--listen-metrics-url=http://127.0.0.1:\(port)",
            ]
                + places + flags,
            environment: environment, outputPath: logPath, errorPath: logPath)
    }

    deinit {
        child.signal(.kill)
        try? FileManager.default.removeItem(atPath: logPath)
    }

    /// Of `martlet_backup_NAME`; not a number while there is none.
    func metric(_ name: String) async throws -> Double {
        guard let socket = try? await HTTPSocket(port: port) else { return .nan }
        try await socket.send("GET /metrics HTTP/1.1\r\nHost: a\r\n\r\n")
        let lines = try await socket.waitForEnd().split(whereSeparator: \.isNewline).map { $0.split(separator: " ") }
        return lines.first { $0.first == "martlet_backup_\(name)" }.flatMap { Double($0[1]) } ?? .nan
    }

    /// Waits until it says that a revision can be restored, and that it has had all changes.
    func claim(_ revision: Int64, remotely: Bool = false, sourceLocation: SourceLocation = #_sourceLocation)
        async throws
    {
        let side = remotely ? "remote_" : ""
        try await eventually(
            log,
            {
                guard try await metric(side + "revision") == Double(revision) else { return false }
                return try await metric(side + "age_seconds") < 3
            }, sourceLocation: sourceLocation)
    }

    var log: String { String(decoding: (try? contents(logPath)) ?? Data(), as: UTF8.self) }

    func kill() async {
        child.signal(.kill)
        _ = await child.waitForEnd()
    }

    static func list(_ directory: String) async throws -> [RestorableRange] {
        let output = try await Subprocess.run(tool("martletctl"), ["backup", "list", directory, "-w", "json"]).output
        return output.isEmpty ? [] : try JSONDecoder().decode([RestorableRange].self, from: Data(output))
    }

    /// Waits until the newest history ends with a revision, and there are so many histories.
    @discardableResult func reach(
        _ revision: Int64, histories: Int? = nil, sourceLocation: SourceLocation = #_sourceLocation
    ) async throws -> [RestorableRange] {
        var found: [RestorableRange] = []
        try await eventually(
            "\(found)\n\(log)",
            {
                found = try await Self.list(directory)
                return found.last?.lastRevision == revision && found.count == histories ?? found.count
            }, sourceLocation: sourceLocation)
        return found
    }
}

/// Restores a backup, and runs a server on the result. Unless a flag bumps it, the revision is the backup's.
func withRestored<Result>(
    _ backup: String, _ flags: [String] = [], on program: ServerProgram, environment: [String: String] = [:],
    _ body: (TestServer) async throws -> Result
) async throws -> Result {
    let options = TestServer.Options(
        dataDirectory: try PackageFiles.temporaryDirectory("restored"),
        arguments: ["--heartbeat-interval=10", "--election-timeout=100"])
    defer { try? FileManager.default.removeItem(atPath: options.dataDirectory) }
    try await utl(
        [
            "backup", "restore", backup, "--data-dir", options.dataDirectory, "--name=m1", "--initial-cluster",
            "m1=" + options.peerURL, "--initial-advertise-peer-urls", options.peerURL, "--bump-revision=0",
        ] + flags, environment: environment
    ).succeeded()
    let server = try await TestServer.start(program, options)
    let result = try await body(server)
    await server.crash()
    return result
}
