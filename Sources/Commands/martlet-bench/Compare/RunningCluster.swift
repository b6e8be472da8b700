internal import Foundation
internal import MartletEtcdProto
internal import MartletHTTP2
internal import NIOCore
internal import NIOPosix

/// Drives a benchmark cluster that `MemberProcesses` has started: sends load to it, and measures its resource usage.
final class RunningCluster {
    let members: MemberProcesses
    let client: ClientConfiguration
    /// The index of the process that receives the benchmark's requests. It is the leader that ``waitForLeader()``
    /// found, or the gRPC proxy if one was started.
    private(set) var leader: Int = 0
    /// The single event loop of all connections. Using only one leaves the other cores to the server.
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

    /// Starts a gRPC proxy in front of the first member. All further load goes to the proxy.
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

    /// Runs `body` with `count` connections to the leader, and closes them afterwards.
    func withConnections<R>(_ count: Int, _ body: ([GRPCClientConnection]) async throws -> R) async throws -> R {
        try await withConnections(to: Array(repeating: ports[leader], count: count), body)
    }

    /// Runs `body` with connections to every member, and closes them afterwards.
    /// - Parameter sets: the number of connections to each member. The array holds one connection to each member, then
    ///   the second connection to each, and so on.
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

    /// Runs all the given kinds of traffic concurrently, and returns their outcomes in the same order.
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

    /// Returns the resource usage of each member's process.
    func usage() throws -> [ProcessUsage] {
        try members.processes.map { process in
            guard let usage = ProcessUsage(of: Int(process.processIdentifier)) else {
                throw LoadFailure(description: "a member has ended")
            }
            return usage
        }
    }

    /// Flushes all writes that the members and the kernel have deferred, and returns the counters of the data's device.
    func settledDeviceUsage() async throws -> DeviceUsage? {
        // The Hash call forces a flush, because a member commits its backend before it hashes the file.
        try await withConnectionToEach { connections in
            for each in connections {
                _ = try await each.call(path: "/etcdserverpb.Maintenance/Hash", message: []).get()
            }
        }
        try await ExternalProgram.check(["sync", "--file-system", members.directory.path])
        return DeviceUsage(under: members.directory.path)
    }

    /// The time to wait after a load for the members to commit their backends.
    var commitDelay: Duration { .milliseconds(1150) }

    /// Runs `body`, and returns the CPU seconds that the members used, including the backend commit that follows.
    func processorTime<R>(of body: () async throws -> R) async throws -> (seconds: Double, result: R) {
        let before: Double = try usage().reduce(0) { $0 + $1.processorSeconds }
        let result: R = try await body()
        try await Task.sleep(for: commitDelay)
        return (try usage().reduce(0) { $0 + $1.processorSeconds } - before, result)
    }
}
