internal import Foundation
internal import MartletEtcdProto
internal import MartletHTTP2
internal import NIOCore
internal import NIOPosix

/// A new cluster of one program: its load, and what it uses.
final class RunningCluster {
    let members: MemberProcesses
    let client: ClientConfiguration
    /// Where the load goes: the leader as of ``waitForLeader()``, or the proxy.
    private(set) var leader: Int = 0
    /// All connections share it, and leave the other cores to the server.
    let loop: any EventLoop = MultiThreadedEventLoopGroup.singleton.next()

    init(_ members: MemberProcesses) throws {
        self.members = members
        client = try members.certificate?.client() ?? ClientConfiguration()
    }

    var ports: [Int] { members.processes.indices.map(members.clientPort) }

    func waitForLeader() async throws {
        for member in ports.indices { try await members.waitUntilServing(member) }
        for _ in 0..<600 {
            for member in ports.indices {
                leader = member
                if (try? await leads()) == true { return }
            }
            try await Task.sleep(for: .milliseconds(50))
        }
        throw LoadFailure(description: "the cluster has no leader after 30 s")
    }

    private func leads() async throws -> Bool {
        let status: WireMessage = try await call(Request(path: "/etcdserverpb.Maintenance/Status", message: []))
        return try status.message(1)?.unsigned(2) == status.unsigned(4)
    }

    /// Starts a proxy of the first member, which gets all further load.
    func startProxy() async throws {
        try members.startProxy()
        leader = ports.count - 1
        for _ in 0..<600 {
            if (try? await leads()) == true { return }
            try await Task.sleep(for: .milliseconds(50))
        }
        throw LoadFailure(description: "the proxy does not answer after 30 s")
    }

    // MARK: Load

    /// Opens connections to the leader while `body` runs.
    func withConnections<R>(_ count: Int, _ body: ([GRPCClientConnection]) async throws -> R) async throws -> R {
        try await withConnections(to: Array(repeating: ports[leader], count: count), body)
    }

    /// - Parameter sets: how many connections each member gets. They are listed set by set.
    func withConnectionToEach<R>(
        sets: Int = 1, _ body: ([GRPCClientConnection]) async throws -> R
    ) async throws -> R {
        try await withConnections(to: repeatElement(ports, count: sets).flatMap(\.self), body)
    }

    private func withConnections<R>(
        to ports: [Int], _ body: ([GRPCClientConnection]) async throws -> R
    ) async throws -> R {
        var connections: [GRPCClientConnection] = []
        defer { for connection in connections { _ = connection.close() } }
        for port in ports {
            connections.append(
                try await GRPCClientConnection.connect(
                    host: "127.0.0.1", port: port, group: loop, configuration: client
                )
                .get())
        }
        return try await body(connections)
    }

    func call(_ request: Request) async throws -> WireMessage {
        try await withConnections(1) {
            try WireMessage(
                try await $0[0].call(path: request.path, message: request.message, metadata: request.metadata).get())
        }
    }

    /// Runs all traffic at once.
    @discardableResult
    func run(_ traffic: [Traffic], until end: Traffic.End) async throws -> [Traffic.Outcome] {
        try await withConnections(traffic.reduce(0) { $0 + $1.connections }) { connections in
            var unused: ArraySlice<GRPCClientConnection> = connections[...]
            let runs: [EventLoopFuture<Traffic.Outcome>] = traffic.map { traffic in
                defer { unused.removeFirst(traffic.connections) }
                return traffic.run(on: Array(unused.prefix(traffic.connections)), until: end)
            }
            return try await EventLoopFuture.whenAllSucceed(runs, on: loop).get()
        }
    }

    // MARK: Resources

    /// Of all members together.
    func usage() throws -> [ProcessUsage] {
        try members.processes.map { process in
            guard let usage = ProcessUsage(of: Int(process.processIdentifier)) else {
                throw LoadFailure(description: "a member has ended")
            }
            return usage
        }
    }

    /// The counters of the data's device, once all that the members and the kernel have put off is written.
    func settledDeviceUsage() async throws -> DeviceUsage? {
        // A member commits its backend before it hashes the file.
        try await withConnectionToEach { connections in
            for each in connections {
                _ = try await each.call(path: "/etcdserverpb.Maintenance/Hash", message: []).get()
            }
        }
        try Process.check(["sync", "--file-system", members.directory.path])
        return DeviceUsage(under: members.directory.path)
    }

    /// The members have committed their backends after this time.
    var commitDelay: Duration { .milliseconds(1150) }

    /// The members' processor seconds for `body`, with the commit of the backend that follows it.
    func processorTime<R>(of body: () async throws -> R) async throws -> (seconds: Double, result: R) {
        let before: Double = try usage().reduce(0) { $0 + $1.processorSeconds }
        let result: R = try await body()
        try await Task.sleep(for: commitDelay)
        return (try usage().reduce(0) { $0 + $1.processorSeconds } - before, result)
    }
}
