import Base
import ClusterSimulation
import MartletEtcdProto
import MartletMemberCore
import Platform
import Simulation
import Testing

extension SimulatedCluster {
    /// A cluster whose members all serve.
    static func ready(
        _ count: Int = 3, seed: UInt64 = 1, configure: (inout MemberConfiguration) -> Void = { _ in }
    ) throws -> SimulatedCluster {
        let cluster = try SimulatedCluster(count, seed: seed, configure: configure)
        try #require(try cluster.run { $0.members.allSatisfy { $0?.isReady ?? false } })
        return cluster
    }

    func pass(_ time: Duration) throws { _ = try run(upTo: time) { _ in false } }
}

/// Puts and linearizable reads at one member that begin on time, whatever is pending.
struct SteadyLoad {
    private let cluster: SimulatedCluster
    private let member: Int
    private let value: String
    private var lastCall: UInt64 = 10_000
    private var pending: [UInt64: Instant] = [:]
    private(set) var answered = 0
    private(set) var errors: [EtcdError] = []
    /// Of the calls that have ended or are pending.
    private(set) var longestWait = Duration.zero

    init(at member: Int, _ cluster: SimulatedCluster, valueBytes: Int = 10) {
        (self.cluster, self.member, value) = (cluster, member, String(repeating: "v", count: valueBytes))
    }

    /// A put in every step of 10 ms, and a read in every tenth.
    mutating func run(for time: Duration, eachStep: (Int) throws -> Void = { _ in }) throws {
        for step in 0..<Int(time / .milliseconds(10)) {
            try eachStep(step)
            for body in try [KV.put("k\(step % 20)", value)] + (step % 10 == 0 ? [KV.get("k0")] : []) {
                lastCall += 1
                pending[lastCall] = cluster.clock.now()
                cluster[member].post([ClientRequest(callID: lastCall, body: body)])
            }
            try cluster.step()
            for (call, start) in pending {
                longestWait = max(longestWait, cluster.clock.now() - start)
                guard let response = cluster[member].takeResponse(call) else { continue }
                pending[call] = nil
                if case .failure(let error) = response { errors.append(error) } else { answered += 1 }
            }
        }
    }

    /// Forgets what has happened so far.
    mutating func reset() { (pending, answered, errors, longestWait) = ([:], 0, [], .zero) }
}
