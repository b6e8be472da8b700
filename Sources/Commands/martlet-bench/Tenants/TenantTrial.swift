internal import Foundation
internal import MartletHTTP2
internal import MartletTenancy

/// Runs one phase of the benchmark of tenants on a new cluster, so that no phase inherits another's backlog or history.
struct TenantTrial {
    let options: MartletBench.Tenants
    let phase: TenantPhase
    let program: String
    let flags: [String]

    /// The seconds after which the cluster counts as hung. etcd's time to add users grows with their number squared.
    private var limit: Int { 60 + Int(2 * options.seconds) + options.tenants * options.tenants / 5000 }

    /// Returns the outcome of the quiet tenants, and the noisy tenant's summary.
    func run() async throws -> (others: QuietLoad.Outcome, noise: String) {
        let setting: Workload.Setting = Workload.Setting(members: options.members, flags: phase.flags + flags)
        let members: MemberProcesses = try await MemberProcesses(
            program, setting, in: options.data, firstPort: options.port)
        defer { members.stop() }
        let deadline: ContinuousClock.Instant = .now + .seconds(limit)
        let timer: Task<Void, any Error> = members.scheduleKill(at: deadline)
        defer { timer.cancel() }
        do {
            let cluster: RunningCluster = try RunningCluster(members)
            try await cluster.waitForLeader()
            let tenants: [NumberedTenant] = try (0..<options.tenants).map(NumberedTenant.init)
            try await add(tenants, to: cluster)
            let result: (others: QuietLoad.Outcome, noise: String) = try await measure(tenants, on: cluster)
            guard members.processes.allSatisfy(\.isRunning) else {
                throw LoadFailure(description: "a member has ended")
            }
            return result
        } catch {
            guard .now < deadline else { throw LoadFailure(description: "the phase has not ended after \(limit) s") }
            throw error
        }
    }

    /// Adds each tenant's definition, role, user and first keys, and turns authentication on.
    private func add(_ tenants: [NumberedTenant], to cluster: RunningCluster) async throws {
        for tenant in tenants {
            _ = try await cluster.call(.put(tenant.definition.key, tenant.definition.encoded[...]))
            _ = try await cluster.call(Request("Auth/RoleAdd", .bytes(1, tenant.user)))
            _ = try await cluster.call(.permit(tenant.prefix, to: tenant.end, for: tenant.user))
            try await cluster.addUser(tenant.user)
        }
        try await cluster.call(times: tenants.count) { .put(tenants[$0].key(0), GrowthCase.smallValue[...]) }
        if phase == .lists {
            let value: [UInt8] = WatchMessages.value(0, size: NumberedTenant.listed.bytes)
            try await cluster.call(times: NumberedTenant.listed.keys) { .put(tenants[0].key($0), value[...]) }
        }
        _ = try await cluster.enableAuthentication()
    }

    private func measure(
        _ tenants: [NumberedTenant], on cluster: RunningCluster
    ) async throws -> (others: QuietLoad.Outcome, noise: String) {
        var tokens: [String] = []
        for tenant in tenants { tokens.append(try await cluster.logIn(tenant.user)) }
        // Otherwise the device would write the preparation, and free the previous cluster's files, during the phase.
        try await ExternalProgram.check(["sync", "--file-system", options.data])
        return try await cluster.withConnectionToEach(sets: tenants.count / options.members + 1) { connections in
            let clients: [QuietLoad.Client] = tenants.indices.dropFirst().map {
                QuietLoad.Client(tenant: tenants[$0], token: tokens[$0], connection: connections[$0])
            }
            let load: QuietLoad = QuietLoad(clients, rate: options.rate)
            try await load.watch()
            load.start()
            defer { load.stop() }
            let noise: MartletBench.NoisyTenant.Report = try await MartletBench.NoisyTenant.launch(
                phase, token: tokens[0], ports: cluster.ports, seconds: options.seconds)
            let others: QuietLoad.Outcome = try await load.finish(measuring: noise.period)
            return (others, noise.summary)
        }
    }
}
