import Foundation
import MartletEtcdProto
import NIOCore
import SwiftProtobuf
import TestSupport
import Testing

/// Takes a cluster's data from one program to the next, and knows the keys that it has written on the way.
struct Move {
    let cluster: ClusterUnderTest
    /// The path of `martletctl`.
    let tool: String
    let way: MoveTests.Way
    let arguments: [String]
    var keys = 0

    mutating func write() async throws {
        let key = "k\(keys)"
        try await cluster.wait("a put") { [cluster] in
            (try? await cluster.put(key, key, at: try await cluster.leader(), timeout: .seconds(2))) != nil
        }
        keys += 1
    }

    func expectAllKeys() async throws {
        for i in cluster.members.indices {
            for key in (0..<keys).map({ "k\($0)" }) {
                try await cluster.wait("\(key) at \(cluster.members[i])") {
                    try #require(cluster.members[i].server?.isRunning == true)
                    return (try? await cluster.get(key, at: i)) == key
                }
            }
        }
    }

    func awaitVersion(_ minor: Int) async throws {
        for member in cluster.members {
            try await cluster.wait("version 3.\(minor) at \(member)") {
                let page = try await RawHTTP.ask("GET", "/version", port: member.options.clientPort)?.body ?? ""
                return page.contains(#""etcdcluster":"3.\#(minor)"#)
                    && (!page.contains("storage") || page.contains(#""storage":"3.\#(minor)"#))
            }
        }
    }

    /// - Returns: false if the cluster refuses that version.
    func downgrade(to minor: Int) async throws -> Bool {
        guard try await run("downgrade", "enable", "3.\(minor)").status == 0 else { return false }
        try await awaitVersion(minor)
        // etcd would raise the version again.
        if cluster.members[0].program.name == "martlet" {
            try #require(try await run("downgrade", "cancel").status == 0)
        }
        return true
    }

    /// The program is older than the data.
    func expectRefusal(by program: ServerProgram) async throws {
        let (former, isMartlet) = (cluster.members[0].program, program.name == "martlet")
        let text: String?
        switch way {
        case .directory:
            await cluster.stop(0)
            text = await #expect(throws: TestServer.NotReady.self) { try await cluster.restart(0, as: program) }?.log
            try await cluster.restart(0, as: former)
        case .snapshot:
            // etcd's tools restore whatever they get, and change nothing of the source.
            guard isMartlet else { return }
            let (directory, result) = try await restore(by: program)
            #expect(result.status != 0 && !FileManager.default.fileExists(atPath: directory))
            text = result.errorText
        case .liveMember:
            text = await #expect(throws: TestServer.NotReady.self) {
                try await cluster.join(program, arguments: arguments)
            }?.log
            try await cluster.remove(1)
        }
        if isMartlet { #expect(text?.contains("etcdctl downgrade enable 3.7") == true, "\(text ?? "")") }
        try await expectAllKeys()
    }

    mutating func go(to program: ServerProgram) async throws {
        switch way {
        case .directory:
            for i in cluster.members.indices {
                await cluster.crash(i)
                try await cluster.restart(i, as: program)
                try await write()
                // etcd 3.5 publishes itself again beside Martlet, and Martlet beside etcd 3.7.
                if i == 1 { try await killAndRestart([2]) }
            }
        case .snapshot:
            let (directory, result) = try await restore(by: program)
            try #require(result.status == 0, "\(result.errorText)")
            await cluster.crash(0)
            try FileManager.default.removeItem(atPath: cluster.members[0].options.dataDirectory)
            try FileManager.default.moveItem(atPath: directory, toPath: cluster.members[0].options.dataDirectory)
            try await cluster.restart(0, as: program)
            // Martlet's default bump enters the IDs.
            try await cluster.readIDs()
        case .liveMember:
            try await cluster.join(program, arguments: arguments)
            try await killAndRestart([0, 1])
            try await cluster.moveLeadership(to: 1)
            try await cluster.remove(0)
        }
        try await write()
        try await killAndRestart(Array(cluster.members.indices))
    }

    private mutating func killAndRestart(_ members: [Int]) async throws {
        for i in members { await cluster.crash(i) }
        try await cluster.startAll()
        try await write()
    }

    /// Saves a snapshot, and restores it with the program's own tool into a directory beside the member's.
    private func restore(by program: ServerProgram) async throws -> (directory: String, result: Subprocess.Result) {
        let options = cluster.members[0].options
        let (file, directory) = (options.dataDirectory + ".db", options.dataDirectory + ".restored")
        try #require(try await run("snapshot", "save", file).status == 0)
        let suffix = FileManager.default.fileExists(atPath: program.path + "utl") ? "utl" : "ctl"
        let words = [
            "snapshot", "restore", file, "--name", options.name, "--data-dir", directory,
            "--initial-cluster=\(options.name)=\(options.peerURL)", "--initial-advertise-peer-urls", options.peerURL,
        ]
        let result = try await Subprocess.run(program.path + suffix, words)
        return (directory, result)
    }

    private func run(_ words: String...) async throws -> Subprocess.Result {
        try await EtcdCtl(path: tool, endpoint: try #require(cluster.members[0].server).endpoint).run(words)
    }
}
