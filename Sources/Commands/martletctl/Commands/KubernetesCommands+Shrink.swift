internal import ArgumentParser
internal import FoundationEssentials
internal import MartletAdministration
internal import MartletClient
internal import MartletCommandSupport

extension KubernetesCommands {
    struct Shrink: ClientCommand {
        private typealias Listing = Result<[Member], ClientError>

        /// The step of a Helm operation at which the chart runs this command as a hook.
        private enum Occasion: String {
            case beforeUpgrade = "before-upgrade"
            case afterUpgrade = "after-upgrade"
            case rollback

            /// Returns how long the hook waits for the cluster to show a quorum.
            func quorumTimeout(isShrinking: Bool) -> Duration {
                switch self {
                case .beforeUpgrade, .rollback: .seconds(isShrinking ? 30 : 5)
                // After an upgrade the pods may still be starting, on the volumes of a larger cluster.
                case .afterUpgrade: .seconds(90)
                }
            }
        }

        static let configuration: CommandConfiguration = .init(
            "kubernetes shrink", "Removes the members of the pods beyond --replicas, before these pods are deleted.")

        @OptionGroup(visibility: .hidden) var globals: Globals
        @OptionGroup var place: Place

        func run(_ session: Session) async throws {
            let pod: StatefulSetPod = try place.read()
            let variables: [String: String] = ProcessInfo.processInfo.environment
            let running: String? = variables["MARTLET_STATEFUL_SET"]
            guard let occasion = variables["MARTLET_SHRINK_OCCASION"].flatMap(Occasion.init) else {
                guard let client = try session.client(of: pod, Array(0..<pod.replicas)) else { return }
                return try await untilSignal { try await Self.removeSurplus(of: pod, client) }
            }
            guard let running, PodRelease(of: pod).isOwn(running) else {
                return Terminal.note("The release does not run this cluster yet, so no member is removed.")
            }
            let size: Int = min(variables["MARTLET_RUNNING_REPLICAS"].flatMap { Int($0) } ?? 0, 99)
            let isShrinking: Bool = size > pod.replicas
            let ordinals: [Int] = Array(0..<max(size, pod.replicas))
            guard let client = try session.client(of: pod, ordinals) else { return }
            try await untilSignal {
                switch try await Self.members(client, within: occasion.quorumTimeout(isShrinking: isShrinking)) {
                case .success(let members):
                    if !pod.surplus(among: members).isEmpty { try await Self.removeSurplus(of: pod, client) }
                case .failure(let error):
                    let evidence = QuorumEvidence(await PodProbe.all(ordinals.map(pod.host), try session.settings))
                    let isDown = evidence == .lost && error.isTransient
                    var needed = size
                    if case .serving(let members) = evidence { needed = max(size, members) }
                    // The members could not be listed, so none can be removed. Refuse to scale down, because that could
                    // cause an outage. The exception is a Helm rollback when the quorum is already lost, which may end
                    // the outage.
                    if needed > pod.replicas, !isDown || occasion == .beforeUpgrade {
                        let cause = isDown ? "without a quorum" : "by this job, although the cluster may serve"
                        throw CommandFailure(
                            .failed,
                            "members cannot be removed \(cause): \(error). Keep replicas=\(needed) until the job can "
                                + "reach a quorum and log in")
                    }
                    Terminal.note(
                        "No member is removed: \(error). If the cluster has more than \(pod.replicas) members and "
                            + "stays down, give it as many replicas as it had, and shrink it then.")
                }
            }
        }

        /// Lists the members, with retries. Returns the last error if the login is refused or the timeout has passed.
        private static func members(_ client: EtcdClient, within timeout: Duration) async throws -> Listing {
            let end: ContinuousClock.Instant = .now + timeout
            return try await retrying("for the list of members") { () -> Listing? in
                do { return .success(try await client.members()) } catch let error as ClientError {
                    guard error.code == .unauthenticated || ContinuousClock.now >= end else { throw error }
                    return .failure(error)
                }
            }
        }

        private static func removeSurplus(of pod: StatefulSetPod, _ client: EtcdClient) async throws {
            try await retrying("to remove members") { () -> Void? in
                let surplus: [Member] = pod.surplus(among: try await client.members())
                // Try each member that is beyond the new number of replicas. The cluster may refuse to remove one that
                // is up, yet allow removing one that is down.
                for member in surplus {
                    do { try await client.removeMember(member.id) } catch  where member != surplus.last { continue }
                    Terminal.note("Removed member \(String(member.id, radix: 16)).")
                    return nil
                }
                return ()
            }
        }
    }
}
