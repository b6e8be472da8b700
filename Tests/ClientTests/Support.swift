import Foundation
import MartletClient
import Synchronization
import TestSupport
import Testing

enum Server: CaseIterable {
    case martlet, etcd35, etcd34

    var program: ServerProgram? {
        switch self {
        case .martlet: Programs.martlet(for: "the client")
        case .etcd35: Programs.etcd35(for: "the client")
        case .etcd34: Programs.etcd34(for: "the client")
        }
    }
}

final class Locked<Value: Sendable>: Sendable {
    private let guarded: Mutex<Value>
    init(_ value: Value) { guarded = Mutex(value) }
    var value: Value { guarded.withLock { $0 } }
    func change(_ body: (inout Value) -> Void) { guarded.withLock { body(&$0) } }
}

func withClient(_ configuration: EtcdClient.Configuration, _ body: (EtcdClient) async throws -> Void) async throws {
    let client = try EtcdClient(configuration)
    async let _ = client.run()
    try await body(client)
}

/// Members that elect quickly, and a client of all of them.
func withCluster(
    _ server: Server, size: Int = 1, arguments: [String] = [],
    _ body: (_ members: inout [TestServer], EtcdClient) async throws -> Void
) async throws {
    guard let program = server.program else { return }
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
    try await withClient(.init(endpoints: members.map(\.endpoint))) { client in
        for (_, each) in client.eachEndpoint { _ = try await each.withTimeout(.seconds(30)).get("ready") }
        try await body(&members, client)
    }
    for member in members { await member.crash() }
}

func code(of body: () async throws -> Void) async -> ClientError.Code? { await failure(of: body)?.code }

func failure(of body: () async throws -> Void) async -> ClientError? {
    await #expect(throws: ClientError.self) { try await body() }
}

func eventually(_ condition: () async throws -> Bool, sourceLocation: SourceLocation = #_sourceLocation) async throws {
    let end = ContinuousClock.now + .seconds(20)
    while try await !condition() {
        try #require(ContinuousClock.now < end, sourceLocation: sourceLocation)
        try await Task.sleep(for: .milliseconds(10))
    }
}
