internal import ArgumentParser
internal import MartletAdministration
internal import MartletClient
internal import MartletCommandSupport
internal import MartletEtcdProto
internal import MartletOperations
internal import SwiftProtobuf

struct KubernetesCommands: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "kubernetes", abstract: "What the pods of a StatefulSet run, as in the Helm chart.",
        subcommands: [Prepare.self, Run.self, Shrink.self])

    struct Place: ParsableArguments {
        @Option(help: "The pod's name, such as martlet-0.") var pod: String = ""
        @Option(help: "The number of pods.") var replicas: Int64 = 0
        @Option(help: "The DNS name of the headless service.") var domain: String = ""
        @Option(help: "http or https.") var peerScheme: String = "http"

        func read() throws -> StatefulSetPod {
            try StatefulSetPod(pod, of: Int(replicas), in: domain, peerScheme: peerScheme)
        }
    }

    struct Prepare: ClientCommand {
        static let configuration: CommandConfiguration = .init(
            "kubernetes prepare", "Sets the data aside if the cluster has removed their member. For an init container.")

        @OptionGroup(visibility: .hidden) var globals: Globals
        @OptionGroup var place: Place
        @Option(help: "The member's data directory.") var dataDir: String

        func run(_ session: Session) async throws {
            let pod: StatefulSetPod = try place.read()
            let volume: PodVolume = PodVolume(directory: dataDir)
            guard let stored = try volume.identity(), try await session.isRemoved(stored, from: pod) else { return }
            try volume.setAside(stored)
        }
    }
}

/// Retries `step` until it returns a result, and prints the client errors that cause the retries. Each run of `step`
/// decides what to do from the cluster's current members, so it is safe to repeat after a call with an unknown outcome.
func retrying<Result>(_ purpose: String, _ step: () async throws -> Result?) async throws -> Result {
    var last: (text: String, time: ContinuousClock.Instant) = ("", .now)
    while true {
        do { if let result = try await step() { return result } } catch let error as ClientError {
            if "\(error)" != last.text || last.time.duration(to: .now) > .seconds(30) {
                last = ("\(error)", .now)
                Terminal.note("Waiting \(purpose): \(error)")
            }
        }
        try await Task.sleep(for: .milliseconds(500))
    }
}

extension Session {
    /// Returns a client for the pods with these ordinals, or nil if `ordinals` is empty.
    func client(of pod: StatefulSetPod, _ ordinals: [Int]) throws -> EtcdClient? {
        var settings: EtcdClient.Configuration = try settings
        settings.endpoints = ordinals.map { "\(pod.host(of: $0)):2379" }
        return ordinals.isEmpty ? nil : try start(settings)
    }

    /// Returns whether the other pods prove that the cluster has removed this pod's member. It waits only for pods that
    /// have a leader and do not list the member, because the remaining pods may need this member for a quorum.
    /// - Throws: if the pods with a leader belong to another cluster. Two clusters would then serve behind one Service.
    func isRemoved(_ stored: StoredIdentity, from pod: StatefulSetPod) async throws -> Bool {
        var brief: EtcdClient.Configuration = try settings
        brief.timeout = .seconds(1)
        // Ask through the metrics page, which needs neither a login nor a quorum.
        let questions: [Task<Bool, Never>] = try pod.others.map { ordinal in
            let http: MemberHTTP = try MemberHTTP("\(pod.host(of: ordinal)):2379", brief)
            return Task {
                guard let page = try? await http.get("/metrics") else { return false }
                return MetricSamples(String(decoding: page.body, as: UTF8.self)).hasLeader(without: stored.member)
            }
        }
        var doubters: [Int] = []
        for (ordinal, question) in zip(pod.others, questions) where await question.value { doubters.append(ordinal) }
        guard let client = try client(of: pod, doubters) else { return false }
        do {
            let list: Etcdserverpb_MemberListResponse = try await client.call(
                "Cluster/MemberList", Etcdserverpb_MemberListRequest.with { $0.linearizable = true }, as: .retryable)
            guard list.header.clusterID == stored.cluster else {
                throw CommandFailure(
                    .failed,
                    """
                    other pods run another cluster than this volume's, and either may have the newest data: copy \
                    the volumes of the one that you do not want, and only then delete its claims and pods
                    """)
            }
            return !list.members.contains { $0.id == stored.member }
        } catch let error as ClientError {
            Terminal.note("The data stay: the other pods do not say who is a member: \(error)")
            return false
        }
    }
}
