import Foundation
import Logging
import LoggingTestSupport
import MartletClient
import Synchronization
import TestSupport
import Testing

enum Server {
    case martlet, etcd35, etcd34, etcd37
    /// In these cases the client that `withCluster` passes to its body reaches each member through nginx.
    case martletBehindNginx, etcd37BehindNginx

    /// These servers are reached without a proxy. A test of etcd 3.7 is skipped unless `MARTLET_ETCD37` is set.
    static let direct: [Server] = [.martlet, .etcd35, .etcd34, .etcd37]
    static let behindNginx: [Server] = [.martletBehindNginx, .etcd37BehindNginx]
    static let allCases: [Server] = direct + behindNginx
    /// A test that takes long, or that etcd 3.4 cannot pass, runs against these servers.
    static let recent: [Server] = [.martlet, .etcd35, .etcd37]

    var program: ServerProgram? {
        switch self {
        case .martlet, .martletBehindNginx: Programs.martlet(for: "the client")
        case .etcd35: Programs.etcd35(for: "the client")
        case .etcd34: Programs.etcd34(for: "the client")
        case .etcd37, .etcd37BehindNginx: Programs.etcd37(for: "the client")
        }
    }
}

final class Locked<Value: Sendable>: Sendable {
    private let guarded: Mutex<Value>
    init(_ value: Value) { guarded = Mutex(value) }
    var value: Value { guarded.withLock { $0 } }
    @discardableResult func change<Result: Sendable>(_ body: (inout Value) -> Result) -> Result {
        guarded.withLock { body(&$0) }
    }
}

/// Calls have `patience` in place of the default timeout.
func withClient(_ configuration: EtcdClient.Configuration, _ body: (EtcdClient) async throws -> Void) async throws {
    var configuration = configuration
    if configuration.timeout == EtcdClient.Configuration(endpoints: []).timeout { configuration.timeout = patience }
    try await EtcdClient.withClient(configuration, logger: Logger(label: "client") { _ in RecordedLog() }, body)
}

/// Members that elect quickly, and a client of all of them. A busy machine causes elections among several members, so a
/// test either passes `keepsLeader` or writes with `putAtLeastOnce`.
func withCluster(
    _ server: Server, size: Int = 1, arguments: [String] = [],
    _ body: (_ members: inout [TestServer], EtcdClient) async throws -> Void
) async throws {
    let isBehindNginx: Bool = Server.behindNginx.contains(server)
    guard let program = server.program, !isBehindNginx || Nginx.isInstalled() else { return }
    let directory = try PackageFiles.temporaryDirectory("client")
    defer { try? FileManager.default.removeItem(atPath: directory) }
    var options = (0..<size).map { number in
        var options = TestServer.Options(
            dataDirectory: "\(directory)/\(number)",
            arguments: ["--heartbeat-interval=30", "--election-timeout=300", "--bcrypt-cost=4"] + arguments)
        options.name = "m\(number)"
        return options
    }
    let list = options.map { "\($0.name)=\($0.peerURL)" }.joined(separator: ",")
    for number in options.indices { options[number].initialCluster = list }
    var members = try options.map { try TestServer(program, $0) }
    let nginx: Nginx? = isBehindNginx ? try Nginx(before: members, in: directory) : nil
    defer { withExtendedLifetime(nginx) {} }
    try await withClient(.init(endpoints: nginx?.endpoints ?? members.map(\.endpoint))) { client in
        for (_, each) in client.eachEndpoint { _ = try await each.get("ready") }
        try await body(&members, client)
    }
    for member in members { await member.crash() }
}

/// For a cluster of Martlets that needs no election after its first one.
let keepsLeader = ["--election-timeout=5000"]

extension EtcdClient {
    /// Repeats a put whose outcome an election has left open.
    @discardableResult func putAtLeastOnce(_ key: ByteString, _ value: ByteString) async throws -> Int64 {
        var revision: Int64 = 0
        try await eventually {
            do { revision = try await put(key, value) } catch let error as ClientError where error.isOutcomeUnknown {}
            return revision > 0
        }
        return revision
    }

    /// Writes a few revisions of the key `other` and compacts them, also across elections.
    func advanceAndCompact() async throws {
        for _ in 0..<3 { try await putAtLeastOnce("other", "") }
        try await eventually { (try? await compact(before: put("other", ""))) != nil }
    }
}

/// Pauses a member, and returns once it has stopped. Its threads run on until one of them has taken the signal.
func freeze(_ member: TestServer) async throws {
    member.pause()
    let tasks: String = "/proc/\(member.pid)/task"
    try await eventually {
        try FileManager.default.contentsOfDirectory(atPath: tasks).allSatisfy {
            (try? String(contentsOfFile: "\(tasks)/\($0)/stat", encoding: .utf8))?.contains(") T ") != false
        }
    }
}

/// Throws `CancellationError` when the task is cancelled; the test fails if that does not happen.
func awaitCancellation(sourceLocation: SourceLocation = #_sourceLocation) async throws {
    try await Task.sleep(for: patience)
    Issue.record("the task was not cancelled", sourceLocation: sourceLocation)
}

/// Finds a hung member in a second. Servers take pings so often only with `--grpc-keepalive-min-time`.
func impatient(_ endpoints: [String]) -> EtcdClient.Configuration {
    var configuration = EtcdClient.Configuration(endpoints: endpoints)
    (configuration.keepaliveInterval, configuration.keepaliveTimeout) = (.milliseconds(500), .seconds(1))
    return configuration
}

/// Keeps a silent connection for longer than a test waits, so keepalive rescues no call.
func withoutKeepalive(_ endpoints: [String]) -> EtcdClient.Configuration {
    var configuration = EtcdClient.Configuration(endpoints: endpoints)
    configuration.keepaliveInterval = patience * 2
    return configuration
}

let takesPings = ["--grpc-keepalive-min-time=100ms"]

/// The sum of the samples whose lines begin so.
func metric(_ name: String, of member: TestServer) async throws -> Int {
    try await Subprocess.run("/usr/bin/env", ["curl", "-s", "--noproxy", "*", member.endpoint + "/metrics"]).text
        .split(separator: "\n").filter { $0.hasPrefix(name) }
        .compactMap { $0.split(separator: " ").last.flatMap { Double($0) } }.reduce(0) { $0 + Int($1) }
}

func calls(_ method: String, at member: TestServer) async throws -> Int {
    try await metric("grpc_server_started_total{grpc_method=\"\(method)\"", of: member)
}

func watchers(at member: TestServer) async throws -> Int {
    try await metric("etcd_debugging_mvcc_watcher_total", of: member)
}

/// Reads a sequence in a task of its own, until this is released.
final class Reading<Element: Sendable>: Sendable {
    private let kept = Locked<[Element]>([])
    let task: Task<Void, any Error>

    init(_ responses: Responses<Element>) {
        task = Task { [kept] in for try await element in responses { kept.change { $0.append(element) } } }
    }

    deinit { task.cancel() }

    var all: [Element] { kept.value }
    var last: Element? { kept.value.last }
}

func code(of body: () async throws -> Void) async -> ClientError.Code? { await failure(of: body)?.code }

func failure(of body: () async throws -> Void) async -> ClientError? {
    await #expect(throws: ClientError.self) { try await body() }
}

func eventually(_ condition: () async throws -> Bool, sourceLocation: SourceLocation = #_sourceLocation) async throws {
    if try await becomesTrue(condition) { return }
    try Task.checkCancellation()
    try #require(Bool(false), "waited in vain", sourceLocation: sourceLocation)
}
