import Foundation
import MartletClient
import MartletEtcdProto
import SwiftProtobuf
import TestSupport

/// The states that a test can bring about, by their names in the manual.
enum WalkedState: String, CaseIterable {
    case diskStalled = "disk stalled", cutOff = "cut off", returning, founding, installing, learner, quarantined
    case logStalled = "WAL stalled", diskFull = "disk full", removed, stopping, electing

    var isKnownToEtcd: Bool { ![.diskStalled, .quarantined, .diskFull].contains(self) }

    /// The other members are out of reach until the state is entered: the clients would leave before it otherwise.
    var followsAnOutage: Bool { [.returning, .founding, .installing, .learner, .quarantined].contains(self) }
}

/// One state of the first member, in a cluster of its own.
struct StateRun: Sendable {
    static let password: String = "p"

    let state: WalkedState
    let programs: [ServerProgram]
    let hasUsers: Bool
    /// The program of the gateway and the proxy; `martletctl` is beside it.
    let martlet: String

    var name: String { "\(state.rawValue), \(programs[0]) beside \(programs[1])" + (hasUsers ? ", with users" : "") }

    typealias Body = (FaultyCluster, SmallFileSystem?, _ directory: String) async throws -> Void

    func run() async throws {
        try await withCluster { faulty, disk, directory in
            let token: String? = hasUsers ? try await enableAuthentication(faulty) : nil
            let users: StateUsers = try await StateUsers(self, faulty, token: token, in: directory)
            try await users.whileRunning {
                try await users.begin()
                if !state.followsAnOutage { try users.openOtherMembers() }
                try await StateEntry(
                    faulty: faulty, disk: disk, token: token, writer: users.writer, directory: directory
                )
                .enter(state) {
                    if state.followsAnOutage { try users.openOtherMembers() }
                    print("\(name): waited long \(try await users.expectToGoOn())")
                }
            }
        }
    }

    /// Runs `body` with a cluster that is prepared for the state, and has not entered it.
    func withCluster(_ body: Body) async throws {
        guard state == .diskFull else { return try await withCluster(on: nil, body) }
        try await SmallFileSystem.with(for: name) { try await withCluster(on: $0, body) }
    }

    private func withCluster(on disk: SmallFileSystem?, _ body: Body) async throws {
        let directory: String = try PackageFiles.temporaryDirectory("states")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        // Unlike a simple token, it outlasts the restart of a member.
        try String(repeating: "k", count: 32).write(toFile: directory + "/key", atomically: false, encoding: .utf8)
        let arguments: [String] =
            [
                "--heartbeat-interval=50", "--election-timeout=500", "--strict-reconfig-check=false", "--bcrypt-cost=4",
                "--auth-token=jwt,priv-key=\(directory)/key,sign-method=HS256",
            ] + (state == .quarantined ? ["--corrupt-check-time=300ms"] : [])
            + (state == .installing ? ["--snapshot-count=50"] : [])
        try await FaultyCluster.with(programs, arguments) { members in
            if let disk { members[0].dataDirectory = disk.directory + "/data" }
            for i in members.indices where state == .installing && programs[i].name == "martlet" {
                members[i].arguments.append("--snapshot-catchup-entries=5")
            }
        } _: { faulty in
            try await faulty.cluster.moveLeadership(to: [.cutOff, .stopping].contains(state) ? 0 : 1)
            try await body(faulty, disk, directory)
        }
    }

    /// - Returns: root's token.
    private func enableAuthentication(_ faulty: FaultyCluster) async throws -> String {
        let root: AuthClient = AuthClient(connection: try await .connect(to: faulty.cluster.members[0].options))
        try await root.addUser("root", Self.password, roles: ["root"])
        try await root.expect(
            "Auth/AuthEnable", Etcdserverpb_AuthEnableRequest(), as: Etcdserverpb_AuthEnableResponse.self)
        let token: String = try await root.logIn("root", Self.password)
        await root.connection.close()
        faulty.cluster.rootPassword = Self.password
        try await faulty.waitUntilWhole()
        return token
    }
}
