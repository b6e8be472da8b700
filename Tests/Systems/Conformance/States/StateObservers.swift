import Foundation
import MartletEtcdProto
import SwiftProtobuf
import TestSupport

/// etcd's own programs, which look at a cluster of three while one member is in some state.
struct StateObservers {
    enum Observer: CaseIterable {
        // Through all three members. The holder comes first: by its next renewal the other members have learnt of the
        // state, and the proxy has connected again.
        case leaseHolder, puts, reads, alarmsOfAll
        // At the two other members.
        case health, status, alarms, probes
    }

    /// etcd's gRPC proxy is a lasting Go client with all endpoints. It leaves retries to its own client, `etcdctl`.
    private static let proxyPort = 23790
    /// A client that takes its endpoints in turn has met each of them twice by then.
    private static let streak = 6

    private let faulty: FaultyCluster
    private let etcd: ServerProgram
    private let sound: [String]
    private let programs: BackgroundPrograms

    init(_ faulty: FaultyCluster, without sick: Int, etcd: ServerProgram, in directory: String) async throws {
        (self.faulty, self.etcd) = (faulty, etcd)
        let all = faulty.cluster.members.map { "\($0.options.host):\($0.options.clientPort)" }
        sound = all.filter { $0 != all[sick] }
        let lease: Etcdserverpb_LeaseGrantResponse = try await faulty.cluster.ask(
            2, "Lease/LeaseGrant", Etcdserverpb_LeaseGrantRequest.with { $0.ttl = 30 })
        let (wrapper, list) = (faulty.network.clientWrapper, "--endpoints=" + all.joined(separator: ","))
        let programs = BackgroundPrograms(in: directory)
        self.programs = programs
        try programs.start(
            "holder", wrapper + [etcd.path + "ctl", list, "lease", "keep-alive", String(lease.id, radix: 16)])
        try programs.start(
            "proxy", wrapper + [etcd.path, "grpc-proxy", "start", list, "--listen-addr=127.0.0.1:\(Self.proxyPort)"])
        try await faulty.cluster.wait("the observers") {
            programs.log(of: "holder").contains("keepalived")
                && programs.log(of: "proxy").contains("started gRPC proxy")
        }
    }

    /// Whether the observer comes to see a healthy cluster. A member that fails every third call prevents that.
    func isSatisfied(_ observer: Observer, within limit: Duration = patience) async throws -> Bool {
        let renewals = self.renewals
        return try await becomesTrue(within: limit) {
            switch observer {
            case .puts: try await hasStreak(["put", "observed", "v"])
            case .reads: try await hasStreak(["get", "observed"])
            case .alarmsOfAll: try await hasStreak(["alarm", "list"]) { !$0.contains("alarm:") }
            case .leaseHolder: self.renewals > renewals
            case .health: try await atSoundMembers(["endpoint", "health"]) { $0.contains("is healthy") }
            case .status: try await atSoundMembers(["endpoint", "status", "-w", "json"]) { !$0.contains("errors") }
            case .alarms: try await atSoundMembers(["alarm", "list"]) { !$0.contains("alarm:") }
            case .probes:
                try await run(
                    ["curl", "-fs", "--fail-early", "--noproxy", "*"]
                        + sound.flatMap { [$0 + "/health", $0 + "/livez", $0 + "/readyz"] }
                ).status == 0
            }
        }
    }

    private var renewals: Int { programs.log(of: "holder").ranges(of: "keepalived").count }

    private func hasStreak(_ words: [String], _ isGood: (String) -> Bool = { _ in true }) async throws -> Bool {
        try await succeeds(words, at: Array(repeating: "127.0.0.1:\(Self.proxyPort)", count: Self.streak), isGood)
    }

    private func atSoundMembers(_ words: [String], _ isGood: (String) -> Bool) async throws -> Bool {
        try await succeeds(words, at: sound, isGood)
    }

    private func succeeds(_ words: [String], at endpoints: [String], _ isGood: (String) -> Bool) async throws -> Bool {
        for endpoint in endpoints {
            let result = try await run([etcd.path + "ctl", "--endpoints", endpoint] + words)
            guard result.status == 0, isGood(result.text + result.errorText) else { return false }
        }
        return true
    }

    private func run(_ command: [String]) async throws -> Subprocess.Result {
        try await Subprocess.run("/usr/bin/env", faulty.network.clientWrapper + command)
    }
}
