internal import Glibc
package import MartletClient
internal import MartletPlatformLinux
internal import NIOCore
internal import NIOPosix

/// The state of a pod's member, as its `/metrics` show it. Reading metrics needs neither a login nor a quorum.
package enum PodProbe: Sendable {
    case running(MetricSamples)
    /// The pod has no address, or refuses connections.
    case stopped
    /// The probe ended in a timeout, a failed handshake, a DNS failure or a proxy's answer. The member may still be
    /// serving.
    case unreachable

    private static let timeout: Duration = .seconds(3)

    /// Probes pods concurrently, and returns the results in any order. A NetworkPolicy may close the metrics port,
    /// and the client port may refuse this certificate, so both are tried.
    package static func all(_ hosts: [String], _ settings: EtcdClient.Configuration) async -> [PodProbe] {
        await withTaskGroup(of: PodProbe.self) { group in
            for host in hosts { group.addTask { await one(at: ["\(host):2379", "http://\(host):2381"], settings) } }
            var probes: [PodProbe] = []
            for await probe in group { probes.append(probe) }
            return probes
        }
    }

    /// Probes one pod.
    /// - Parameter endpoints: the pod's endpoints, with its client port first.
    package static func one(at endpoints: [String], _ settings: EtcdClient.Configuration) async -> PodProbe {
        var brief = settings
        brief.timeout = timeout
        for endpoint in endpoints {
            do {
                let page = try await MemberHTTP(endpoint, brief).get("/metrics")
                let samples = MetricSamples(String(decoding: page.body, as: UTF8.self))
                if samples["etcd_server_has_leader"] != nil { return .running(samples) }
            } catch {
                if endpoint == endpoints.first, showsNoServer(error) { return .stopped }
            }
        }
        return .unreachable
    }

    private static func showsNoServer(_ error: any Error) -> Bool {
        let failure = error as? NIOConnectionError
        let attempts: [any Error] = failure?.connectionErrors.map(\.error) ?? [error]
        if attempts.isEmpty {
            guard let lookup = failure?.dnsAError ?? failure?.dnsAAAAError else { return false }
            return (lookup as? NameServiceError)?.isUnknownHost == true
        }
        return attempts.allSatisfy { ($0 as? IOError)?.errnoCode == ECONNREFUSED }
    }

    /// Whether the pod runs this member, or has a connection to it.
    package func seesAlive(_ member: UInt64) -> Bool {
        guard case .running(let samples) = self, let own = samples.label("server_id", of: "etcd_server_id") else {
            return false
        }
        let id = String(member, radix: 16)
        return own == id || samples[#"etcd_network_active_peers{Local="\#(own)",Remote="\#(id)"}"#] == 1
    }
}

/// What the pods' metrics show about whether a cluster has a quorum. Commands that run in a pod use this when their own
/// requests to the cluster fail.
package enum QuorumEvidence: Equatable, Sendable {
    case serving(members: Int)
    /// The members that answer have no leader, and the silent ones are too few for a quorum.
    case lost
    case unknown

    package init(_ probes: [PodProbe]) {
        var pages: [MetricSamples] = []
        var unreachable = 0
        for probe in probes {
            switch probe {
            case .running(let samples): pages.append(samples)
            case .unreachable: unreachable += 1
            case .stopped: break
            }
        }
        let sizes = pages.filter { $0["etcd_server_has_leader"] == 1 }.map { $0.all("etcd_network_known_peers").count }
        if let size = sizes.max() {
            self = .serving(members: size)
        } else {
            // No member that answered has a leader. But those members and this pod may just be cut off from a majority
            // that still serves.
            let members = pages.map { $0.all("etcd_network_known_peers").count }.max() ?? 0
            self = unreachable > members / 2 ? .unknown : .lost
        }
    }
}
