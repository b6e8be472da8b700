import FoundationEssentials
import Logging
import MartletServer

// One member, and then a cluster of three, in this process.
let directory: String = FileManager.default.temporaryDirectory.appending(path: "martlet-\(UUID())").path
defer { try? FileManager.default.removeItem(atPath: directory) }
var quiet: Logger = Logger(label: "martlet")
quiet.logLevel = .error
let logger: Logger = quiet

let member: EmbeddedMember = EmbeddedMember(.init(dataDirectory: "\(directory)/alone"), logger: logger)
try await withThrowingTaskGroup { group in
    group.addTask { try await member.run() }
    let readiness: EmbeddedMember.Readiness = try await member.ready()
    print("a member serves at \(readiness.clientURLs[0])")
    group.cancelAll()
    try await group.waitForAll()
}

var peers: [String: EmbeddedMember.Address] = [:]
for name in ["a", "b", "c"] { peers[name] = try EmbeddedMember.Address(reserving: "http://127.0.0.1:0") }
let members: [EmbeddedMember] = peers.keys.map { name in
    var configuration: EmbeddedMember.Configuration = .init(name: name, dataDirectory: "\(directory)/\(name)")
    configuration.cluster = .founding(peers)
    return EmbeddedMember(configuration, logger: logger)
}

try await withThrowingTaskGroup { group in
    for member in members { group.addTask { try await member.run() } }
    for member in members {
        let readiness: EmbeddedMember.Readiness = try await member.ready()
        print("cluster \(String(readiness.clusterID, radix: 16)) serves at \(readiness.clientURLs[0])")
    }
    group.cancelAll()
    try await group.waitForAll()
}
