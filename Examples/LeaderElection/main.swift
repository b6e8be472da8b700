import FoundationEssentials
import Logging
import MartletClient
import MartletServer

// Three instances of a program, each with a member of its own, take turns as the leader.
LoggingSystem.bootstrap { _ in SwiftLogNoOpLogHandler() }
let directory = FileManager.default.temporaryDirectory.appending(path: "martlet-\(UUID())").path
defer { try? FileManager.default.removeItem(atPath: directory) }

struct Office: Codable {
    var term: Int
    var holder: String
}

func lead(as name: String, with client: EtcdClient) async throws {
    try await client.withLeadership(of: "scheduler", as: ByteString(name)) { leadership in
        let former = try await client.get("office", as: Office.self)
        let office = Office(term: (former?.term ?? 0) + 1, holder: name)
        let result = try await client.commit(
            Transaction().when(leadership.isHeld).then(.put("office", ByteString(encoding: office)))
        )
        if result.succeeded { print("\(name) leads in term \(office.term)") }
    }
}

func awaitLastTerm(with client: EtcdClient) async throws {
    for try await state in client.mirror("office") {
        if try state.entries["office"]?.value.decode(as: Office.self).term == 3 { return }
    }
}

func runInstance(_ name: String, on member: EmbeddedMember) async throws {
    try await EtcdClient.withClient(.init(endpoints: member.ready().clientURLs)) { client in
        try await lead(as: name, with: client)
        try await awaitLastTerm(with: client)
    }
}

var peers: [String: EmbeddedMember.Address] = [:]
for name in ["a", "b", "c"] { peers[name] = try EmbeddedMember.Address(reserving: "http://127.0.0.1:0") }
try await withThrowingTaskGroup { group in
    for name in peers.keys {
        var configuration = EmbeddedMember.Configuration(name: name, dataDirectory: "\(directory)/\(name)")
        configuration.cluster = .founding(peers)
        let member = EmbeddedMember(configuration)
        group.addTask { try await member.run() }
        group.addTask { try await runInstance(name, on: member) }
    }
    // The members run until the three instances are done.
    for _ in peers { try await group.next() }
    group.cancelAll()
    try await group.waitForAll()
}
