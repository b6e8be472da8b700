internal import ArgumentParser
internal import Foundation

/// Runs one kind of work at one size on a new member, through one interface, and measures what that costs.
struct GrowthTrial {
    enum Interface: String, CaseIterable, ExpressibleByArgument {
        case grpc, proxy, json, commands
    }

    /// The CPU time and memory that a benchmark has used. They cover the member, plus the gRPC proxy or the command
    /// line tool if the requests went through one.
    struct Cost {
        var milliseconds: Double
        /// How far the peak resident memory rose above what the member and any proxy had before the measured work.
        var mebibytes: Double
    }

    /// Allocators and buffers vary by a few MiB from run to run, so a smaller growth of the memory counts as this much.
    private static let leastMebibytes: Double = 8
    /// Server flags that lift the request limits that large benchmarks would hit, and make password hashing too cheap
    /// to affect the results.
    private static let flags: [String] = ["--max-txn-ops=10000000", "--max-request-bytes=200000000", "--bcrypt-cost=4"]

    let subject: GrowthCase
    let interface: Interface
    let program: String
    let directory: String
    let firstPort: Int
    let limit: Duration

    /// Returns the path of the command line tool that belongs to a server binary: `etcdctl` or `martletctl`.
    static func tool(of program: String) -> String { program + "ctl" }

    /// Runs the trial on a new member, and returns its cost, or nil if the work has exceeded the time limit.
    func run(size: Int) async throws -> Cost? {
        let members: MemberProcesses = try await MemberProcesses(
            program, Workload.Setting(flags: Self.flags), in: directory, firstPort: firstPort)
        defer { members.stop() }
        let cluster: RunningCluster = try RunningCluster(members)
        try await cluster.waitForLeader()
        if interface == .proxy { try await cluster.startProxy() }
        let deadline: ContinuousClock.Instant = .now + limit
        let timer: Task<Void, any Error> = members.scheduleKill(at: deadline)
        defer { timer.cancel() }
        do {
            return try await measure(size: size, on: cluster)
        } catch {
            guard .now < deadline else { return nil }
            throw LoadFailure(description: "\(program), \(subject.name) of \(size) by \(interface.rawValue): \(error)")
        }
    }

    private func measure(size: Int, on cluster: RunningCluster) async throws -> Cost {
        let calls: [ToolCall]
        switch interface {
        case .grpc, .proxy:
            return try await cost(on: cluster) {
                try await subject.fill(cluster, size)
                try await subject.use(cluster, size)
                return ToolCall.Usage()
            }
        case .json: calls = subject.json?(size) ?? []
        case .commands: calls = subject.commands?(size) ?? []
        }
        try await subject.fill(cluster, size)
        try await cluster.awaitCheckpoint()
        return try await cost(on: cluster) {
            var total: ToolCall.Usage = ToolCall.Usage()
            for call in calls {
                let usage: ToolCall.Usage = try await call.run(
                    tool: Self.tool(of: program), port: cluster.ports[0], limit: limit, in: cluster.members.directory)
                total.processorSeconds += usage.processorSeconds
                total.peakBytes = max(total.peakBytes, usage.peakBytes)
            }
            // The usage of the command line tool counts, because it is part of the product. The usage of curl does not.
            return interface == .commands ? total : ToolCall.Usage()
        }
    }

    /// Runs `work` and returns its cost.
    /// - Parameter work: returns the resources that its child processes have used.
    private func cost(on cluster: RunningCluster, of work: () async throws -> ToolCall.Usage) async throws -> Cost {
        // Writing 5 to clear_refs resets a process's peak memory to its current size; see proc_pid_clear_refs(5).
        for process in cluster.members.processes {
            try Data("5".utf8).write(to: URL(filePath: "/proc/\(process.processIdentifier)/clear_refs"))
        }
        let before: [ProcessUsage] = try cluster.usage()
        var total: ToolCall.Usage = try await work()
        try await cluster.awaitCheckpoint()
        for (former, latter) in zip(before, try cluster.usage()) {
            total.processorSeconds += latter.processorSeconds - former.processorSeconds
            total.peakBytes += latter.peakBytes - former.peakBytes
        }
        return Cost(
            milliseconds: total.processorSeconds * 1e3,
            mebibytes: max(Double(total.peakBytes) / Double(1 << 20), Self.leastMebibytes))
    }
}

extension RunningCluster {
    fileprivate func awaitCheckpoint() async throws { try await Task.sleep(for: commitDelay) }
}
