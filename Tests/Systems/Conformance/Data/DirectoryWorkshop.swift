import Foundation
import MartletEtcdProto
import SwiftProtobuf
import TestSupport
import Testing

/// Where data directories come about: members of one etcd, or of several versions one after the other, and its tools.
/// Driven by one task.
final class DirectoryWorkshop {
    struct Failed: Error, CustomStringConvertible {
        var description: String
    }

    /// A program is missing; a line has said so.
    struct Skipped: Error {}

    /// A release that leaves directories, and is asked to open them again.
    enum Release: String, Sendable, CaseIterable {
        case v34 = "3.4"
        case v35 = "3.5"
        case v37 = "3.7"

        /// Whether it can be expected on this machine: `make peers` does not bring 3.7.
        var isHere: Bool { self != .v37 || ProcessInfo.processInfo.environment["MARTLET_ETCD37"] != nil }

        func etcd(for purpose: String) -> ServerProgram? {
            switch self {
            case .v34: Programs.etcd34(for: purpose)
            case .v35: Programs.etcd35(for: purpose)
            case .v37: Programs.etcd37(for: purpose)
            }
        }
    }

    /// Everything is below this.
    let directory: String
    /// The release that the next start is of, and that opens the directories in the end.
    var etcd: ServerProgram
    /// The members whose directories are opened, together.
    var members: [TestServer.Options] = []
    private var servers: [Int: TestServer] = [:]

    init(_ directory: String, _ etcd: ServerProgram) {
        self.directory = directory
        self.etcd = etcd
        add()
    }

    // MARK: Members

    /// Describes one more member, which knows those before it.
    @discardableResult func add(arguments: [String] = []) -> Int {
        var options = TestServer.Options(dataDirectory: "\(directory)/m\(members.count + 1)", arguments: arguments)
        options.name = "m\(members.count + 1)"
        members.append(options)
        return members.count - 1
    }

    var memberList: String { members.map { "\($0.name)=\($0.peerURL)" }.joined(separator: ",") }

    /// Starts members, all at once; each gets `arguments` for this time only.
    func start(_ numbers: [Int] = [0], _ arguments: [String] = []) async throws {
        let (etcd, members) = (etcd, members)
        try await withThrowingTaskGroup(of: (Int, TestServer).self) { group in
            for i in numbers {
                group.addTask {
                    var options = members[i]
                    options.arguments += arguments
                    let server = try await TestServer.start(etcd, options)
                    return (i, server)
                }
            }
            for try await (i, server) in group { servers[i] = server }
        }
    }

    /// Starts a member and kills it as soon as something is at `path` in its data directory.
    func start(_ i: Int = 0, until path: String) async throws {
        let directory = members[i].dataDirectory
        func has(_ path: String) -> Bool { FileManager.default.fileExists(atPath: "\(directory)/\(path)") }
        for _ in 0..<50 {
            let server = try TestServer(etcd, members[i])
            let deadline = ContinuousClock.now + patience
            // Without a pause: what comes next is only milliseconds away.
            while !has(path), !has("member/wal") {
                if ContinuousClock.now > deadline { throw Failed(description: "no \(path)\n\(server.lastLines(5))") }
            }
            let wasSeen = has(path)
            await server.crash()
            if wasSeen { return }
            // On a busy machine it has come and gone.
            try FileManager.default.removeItem(atPath: directory)
        }
        throw Failed(description: "\(path) was missed each time")
    }

    func stop(_ numbers: [Int] = [0]) async {
        for i in numbers { await servers.removeValue(forKey: i)?.stop() }
    }

    func kill(_ numbers: [Int] = [0]) async {
        for i in numbers { await servers.removeValue(forKey: i)?.crash() }
    }

    func waitForEnd(_ i: Int) async throws {
        guard await servers.removeValue(forKey: i)?.waitForEnd() != nil else {
            throw Failed(description: "member \(i) did not end")
        }
    }

    // MARK: What clients do

    func ask<Response: Message>(
        _ method: String, _ request: some Message, of i: Int = 0, as type: Response.Type = Response.self
    ) async throws -> Response {
        guard let server = servers[i] else { throw Failed(description: "m\(i + 1) is down") }
        return try await Self.ask(method, request, of: server)
    }

    static func ask<Response: Message>(
        _ method: String, _ request: some Message, of server: TestServer, as type: Response.Type = Response.self
    ) async throws -> Response {
        let client = try await UnaryClient.connect(to: server)
        let answer = try await client.call("/etcdserverpb.\(method)", try request.serializedBytes())
        await client.close()
        switch answer {
        case .message(let bytes): return try Response(serializedBytes: bytes)
        case .failure(let code, let text): throw Failed(description: "\(method) at \(server.program): \(code) \(text)")
        }
    }

    /// Overwrites, deletes, a transaction and a compaction, and a lease that holds a key.
    func write() async throws {
        guard let server = servers[0] else { throw Failed(description: "m1 is down") }
        try await DataFileTests.write(DataFileTests.history, to: server)
        let grant = Etcdserverpb_LeaseGrantRequest.with {
            $0.id = 77
            $0.ttl = 5000
        }
        let put = Etcdserverpb_PutRequest.with {
            $0.key = Data("leased".utf8)
            $0.lease = 77
        }
        try await DataFileTests.write([.leaseGrant(grant), .put(put)], to: server)
    }

    /// Many puts, many at a time.
    func put(_ count: Int) async throws {
        guard let server = servers[0] else { throw Failed(description: "m1 is down") }
        try await Self.put(count, to: server)
    }

    /// Kills the first member in the middle of many puts.
    func killWhileWriting() async throws {
        guard let server = servers[0] else { throw Failed(description: "m1 is down") }
        let writer = Task { _ = try? await DirectoryWorkshop.put(100_000, to: server) }
        let isWriting = try await becomesTrue {
            let status: Etcdserverpb_StatusResponse = try await ask("Maintenance/Status", Etcdserverpb_StatusRequest())
            return status.header.revision > 1000
        }
        #expect(isWriting)
        await kill()
        await writer.value
    }

    /// Until one fails.
    private static func put(_ count: Int, to server: TestServer) async throws {
        let client = try await UnaryClient.connect(to: server)
        try await withThrowingTaskGroup(of: Void.self) { group in
            for lane in 0..<200 {
                group.addTask {
                    for number in stride(from: lane, to: count, by: 200) {
                        let answer = try await client.call(EdgeCase.put("many/\(number % 500)", value: "\(number)"))
                        if case .failure(let code, let text) = answer {
                            throw Failed(description: "put \(number): \(code) \(text)")
                        }
                    }
                }
            }
            try await group.waitForAll()
        }
        await client.close()
    }

    /// Adds a member to the cluster; its process is for the caller to start.
    @discardableResult func join(learner: Bool = false) async throws -> Int {
        let i = add()
        let request = Etcdserverpb_MemberAddRequest.with {
            $0.peerUrls = [members[i].peerURL]
            $0.isLearner = learner
        }
        _ = try await ask("Cluster/MemberAdd", request, as: Etcdserverpb_MemberAddResponse.self)
        members[i].initialCluster = memberList
        members[i].joins = true
        return i
    }

    func remove(_ i: Int) async throws {
        let list: Etcdserverpb_MemberListResponse = try await ask(
            "Cluster/MemberList", Etcdserverpb_MemberListRequest())
        let found = list.members.first { $0.peerUrls == [members[i].peerURL] }
        let request = Etcdserverpb_MemberRemoveRequest.with { $0.id = found?.id ?? 0 }
        // Members count as healthy after five seconds.
        let isRemoved = try await becomesTrue {
            do {
                _ = try await ask("Cluster/MemberRemove", request, as: Etcdserverpb_MemberRemoveResponse.self)
                return true
            } catch let error as Failed where error.description.contains("unhealthy cluster") {
                return false
            }
        }
        guard isRemoved else { throw Failed(description: "the cluster stays unhealthy") }
    }

    /// Moves the first member's peers to another port.
    func moveToAnotherPort() async throws {
        let list: Etcdserverpb_MemberListResponse = try await ask(
            "Cluster/MemberList", Etcdserverpb_MemberListRequest())
        members[0].peerPort = LoopbackPorts.next()
        let request = Etcdserverpb_MemberUpdateRequest.with {
            $0.id = list.members[0].id
            $0.peerUrls = [members[0].peerURL]
        }
        _ = try await ask("Cluster/MemberUpdate", request, as: Etcdserverpb_MemberUpdateResponse.self)
    }

    // MARK: Tools and files

    /// - Throws: `Skipped` for nil.
    func have<Program>(_ program: Program?) throws -> Program {
        guard let program else { throw Skipped() }
        return program
    }

    /// Runs a tool that must succeed.
    func run(_ program: String, _ arguments: [String], api: String = "3") async throws {
        let result = try await Subprocess.run(program, arguments, environment: ["ETCDCTL_API": api])
        guard result.status == 0 else {
            throw Failed(description: "\(program) \(arguments): \(result.text)\(result.errorText)")
        }
    }

    /// The endpoint of the first member, for `etcdctl`.
    var endpoint: [String] { ["--endpoints", "http://127.0.0.1:\(members[0].clientPort)"] }

    func path(_ name: String, of i: Int = 0) -> String { "\(members[i].dataDirectory)/\(name)" }

    func remove(_ name: String) throws { try FileManager.default.removeItem(atPath: path(name)) }

    /// Makes a file, and the directories above it.
    func add(_ name: String, _ text: String = "") throws {
        let url = URL(fileURLWithPath: path(name))
        try FileManager.default.createDirectory(
            at: url.deletingLastPathComponent(), withIntermediateDirectories: true,
            attributes: [.posixPermissions: 0o700])
        try Data(text.utf8).write(to: url)
    }

    /// The newest segment of the log.
    func lastSegment() throws -> String {
        let names = try FileManager.default.contentsOfDirectory(atPath: path("member/wal")).sorted()
        return path("member/wal/" + (try #require(names.last { $0.hasSuffix(".wal") })))
    }

    /// Leaves the last record of the log half written, as a power loss does: docs/formats/wal.md.
    func tearLog() throws {
        let file = try FileHandle(forUpdating: URL(fileURLWithPath: try lastSegment()))
        var (last, next): (UInt64, UInt64) = (0, 0)
        while let head = try file.read(upToCount: 8), head.count == 8 {
            let word = head.reversed().reduce(0) { $0 << 8 | UInt64($1) }
            if word == 0 { break }
            last = next
            next += 8 + word & 0x00FF_FFFF_FFFF_FFFF + (word >> 63 == 1 ? word >> 56 & 7 : 0)
            try file.seek(toOffset: next)
        }
        try file.truncate(atOffset: last + 12)
        try file.close()
    }

    /// A copy of everything for `program` to open.
    func copy(for program: ServerProgram) async throws -> [TestServer.Options] {
        let name = program.name.replacingOccurrences(of: " ", with: "-")
        try await run("/usr/bin/env", ["mkdir", "\(directory)/\(name)"])
        var copies = members
        for i in members.indices {
            copies[i].dataDirectory = "\(directory)/\(name)/m\(i + 1)"
            try await run("/usr/bin/env", ["cp", "-a", members[i].dataDirectory, copies[i].dataDirectory])
        }
        return copies
    }
}
