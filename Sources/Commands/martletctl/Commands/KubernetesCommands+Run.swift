internal import ArgumentParser
internal import FoundationEssentials
internal import Glibc
internal import MartletAdministration
internal import MartletClient
internal import MartletCommandSupport
internal import MartletOperations

extension KubernetesCommands {
    struct Run: ClientCommand {
        /// What is needed to start the server: the member's ID, and the flags that describe its initial cluster. The ID
        /// is nil if the member is about to bootstrap a new cluster.
        private typealias Start = (id: UInt64?, flags: [String])

        /// The reason why a pod stops waiting to start its server. Either the server can start, or the Helm release now
        /// asks for another number of replicas.
        private enum Turn {
            case start(Start)
            case resized(Int)
        }

        static let configuration: CommandConfiguration = .init(
            "kubernetes run -- SERVER [FLAG...]",
            "Founds or joins the cluster if there are no data; becomes the server.",
            """
            It gives the server its name, data directory, advertised URLs and initial cluster. A pod joins as a \
            learner, and a process beside the server promotes it.
            """)

        @OptionGroup(visibility: .hidden) var globals: Globals
        @OptionGroup var place: Place
        @Argument(help: .private) var operands: [Bytes] = []
        @Option(help: "The member's data directory.") var dataDir: String
        @Flag(help: "Never founds a cluster, even if no pod has data.") var joinOnly: Bool = false
        /// A hidden option that makes this process a helper of the server with the given process ID. The helper
        /// promotes the member from learner to voter, and records that the Helm release has served.
        @Option(help: .private) var beside: String?
        /// The ID of the learner to promote when this process runs with `--beside`, as a helper of the server.
        @Option(help: .private) var promote: String?

        func run(_ session: Session) async throws {
            let pod: StatefulSetPod = try place.read()
            guard !operands.isEmpty else { throw CommandFailure(.arguments, "the server's command belongs behind --") }
            let release: PodRelease = PodRelease(of: pod)
            if let beside { return try await accompany(beside, pod, release, session) }
            // Refuse `--wal-dir` and `--config-file`. With either, this command might not find the member's data, and
            // would remove the member from the cluster as lost.
            for (flag, variable) in [("wal-dir", "ETCD_WAL_DIR"), ("config-file", "ETCD_CONFIG_FILE")] {
                let isGiven: Bool = operands.contains { word in
                    ["-", "--"].contains { word.bytes.starts(with: ($0 + flag).utf8) }
                }
                guard isGiven || ProcessInfo.processInfo.environment[variable]?.isEmpty == false else { continue }
                throw CommandFailure(.arguments, "remove --\(flag) and \(variable): the log must stay in --data-dir")
            }
            let scheme: String = try session.settings.tls == nil ? "http" : "https"
            let flags: [String] = [
                "--name=\(pod.name)", "--data-dir=\(dataDir)", "--initial-advertise-peer-urls=\(pod.peerURL)",
                "--advertise-client-urls=\(scheme)://\(pod.host(of: pod.ordinal)):2379",
            ]
            let start: Start
            switch try await untilSignal({ try await awaitTurn(pod, release, session) }) {
            case .start(let found): start = found
            case .resized(let replicas): try beginAgain(replicas: replicas)
            }
            PodVolume(directory: dataDir).recordOwner(pod)
            let promotion: [String] =
                pod.others.isEmpty ? [] : start.id.map { ["--promote=\(String($0, radix: 16))"] } ?? []
            let companion: [String] = ["/proc/self/exe", "--beside=\(getpid())"] + promotion
            try replaceProcess(
                by: operands.map(\.bytes) + (flags + start.flags).map { Array($0.utf8) },
                leaving: promotion.isEmpty && !release.recordsService
                    ? nil : companion.map { Array($0.utf8) } + Terminal.words)
        }

        /// Waits until the server can start, or until the Helm release asks for another number of replicas. The wait
        /// can be long, because this pod may be waiting for other pods that were removed by scaling down.
        private func awaitTurn(_ pod: StatefulSetPod, _ release: PodRelease, _ session: Session) async throws -> Turn {
            let replicas: Int? = release.replicas
            return try await withThrowingTaskGroup(of: Turn.self) { group in
                group.addTask { .start(try await awaitStart(pod, session)) }
                group.addTask { .resized(try await release.awaitResize(from: replicas)) }
                defer { group.cancelAll() }
                guard let first = try await group.next() else { throw CancellationError() }
                return first
            }
        }

        /// Restarts this command after the Helm release has changed its number of replicas. It replaces the process
        /// instead of exiting, because the kubelet delays the restart of a container by up to five minutes.
        private func beginAgain(replicas: Int) throws -> Never {
            var words: [[UInt8]] = Terminal.words
            if let end = words.firstIndex(of: Array("--".utf8)) {
                // The inserted flag overrides the original one, because the last occurrence of a flag wins.
                words.insert(Array("--replicas=\(replicas)".utf8), at: end)
            }
            try replaceProcess(by: [Array("/proc/self/exe".utf8)] + words, leaving: nil)
        }

        private func accompany(_ server: String, _ pod: StatefulSetPod, _ release: PodRelease, _ session: Session)
            async throws
        {
            guard let parent = pid_t(server), parent > 0 else {
                throw CommandFailure(.arguments, "--beside takes a process ID")
            }
            // A failed promotion must not end this process, which may still have to write the release's record.
            let promotion: Task<Void, Never> = Task {
                guard let promote else { return }
                do { try await awaitVote(hexadecimal(promote, of: "member"), pod, session) } catch {
                    Terminal.note("This member cannot be promoted: \(error)")
                }
            }
            let settings: EtcdClient.Configuration = try session.settings
            try await release.recordService(settings, parent: parent)
            await promotion.value
        }

        private func awaitStart(_ pod: StatefulSetPod, _ session: Session) async throws -> Start {
            let volume: PodVolume = PodVolume(directory: dataDir)
            if let stored = try volume.identity() {
                try volume.requireOwner(pod, of: stored)
                if stored.isNewClusterOfOne {
                    // A restored single-member cluster has a quorum by itself. If the other pods still had a cluster,
                    // both would serve. So wait until those pods have no data.
                    try await retrying("to start a restored cluster") { () -> Void? in
                        try await Self.requireBlank(others: pod)
                    }
                }
                if volume.hasAppliedRemoval(of: stored) {
                    // This member has been removed, so do not start its server. It would exit again and again, which
                    // Helm 4 treats as a failure. Keep the data until another pod has a leader: if the other pods'
                    // volumes are empty, this is the only copy.
                    try await retrying("for the cluster that has removed this member") { () -> Void? in
                        if try await session.isRemoved(stored, from: pod) { return () }
                        throw ClientError(
                            .unavailable, "no other pod has a leader; if none has data, restore or recover")
                    }
                } else if try await !session.isRemoved(stored, from: pod) {
                    return (stored.member, try volume.bootstrapToken().map(pod.bootstrapFlags) ?? [])
                }
                try requireKept(pod)
                try volume.setAside(stored)
            }
            guard pod.ordinal < pod.replicas else {
                throw CommandFailure(.failed, "\(pod.name) is beyond --replicas; raise that, or delete the pod")
            }
            return try await BlankPods.announcing(pod.host(of: pod.ordinal)) { try await enter(pod, volume, session) }
        }

        /// Keeps a removed member from rejoining while the cluster is being scaled down. Members are removed before
        /// their pods are deleted. If a pod joined again in between, its deletion could cost the quorum.
        private func requireKept(_ pod: StatefulSetPod) throws {
            let kept: Int? = ProcessInfo.processInfo.environment["MARTLET_KEPT_REPLICAS"].flatMap { Int($0) }
            guard pod.ordinal < kept ?? pod.replicas else {
                throw CommandFailure(.failed, "this pod's member was removed for a smaller cluster")
            }
        }

        private func enter(_ pod: StatefulSetPod, _ volume: PodVolume, _ session: Session) async throws -> Start {
            let client: EtcdClient? = try session.client(of: pod, pod.others)
            let objection: String? = joinOnly ? "--join-only is set" : PodRelease(of: pod).objectionToBootstrap
            if pod.ordinal == 0, let objection { Terminal.note("This pod founds no cluster: \(objection).") }
            return try await retrying("to enter the cluster") {
                if pod.ordinal == 0, objection == nil, (try? await Self.requireBlank(others: pod)) != nil {
                    Terminal.note("No pod has data. Founding a cluster.")
                    return (nil, pod.bootstrapFlags(token: try volume.makeBootstrapToken()))
                }
                guard let client else { throw ClientError(.unavailable, "there are no data, and no other pods") }
                switch pod.step(among: try await client.members()) {
                case .remove(let id):
                    let probes = await PodProbe.all((0..<pod.replicas).map(pod.host), try session.settings)
                    guard case .serving = QuorumEvidence(probes), !probes.contains(where: { $0.seesAlive(id) }) else {
                        throw ClientError(
                            .unavailable,
                            "member \(String(id, radix: 16)) has this pod's address, and is not known to be down")
                    }
                    try await client.removeMember(id)
                    Terminal.note("Removed member \(String(id, radix: 16)), whose data are lost.")
                case .addLearner: try await client.addMember(peerURLs: [pod.peerURL], asLearner: true)
                case .start(let id, let cluster):
                    return (id, ["--initial-cluster-state=existing", "--initial-cluster=\(cluster)"])
                }
                return nil
            }
        }

        private static func requireBlank(others pod: StatefulSetPod) async throws {
            for host in pod.others.map(pod.host) where await !BlankPods.isBlank(host) {
                throw ClientError(.unavailable, "\(host) does not run, or has data")
            }
        }

        private func awaitVote(_ id: UInt64, _ pod: StatefulSetPod, _ session: Session) async throws {
            guard let client = try session.client(of: pod, pod.others) else { return }
            try await retrying("to see this member vote") { () -> Void? in
                guard try await client.members().contains(where: { $0.id == id && $0.isLearner }) else { return () }
                try await client.promoteMember(id)
                return Terminal.note("This member has caught up, and votes.")
            }
        }
    }
}
