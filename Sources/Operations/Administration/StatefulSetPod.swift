package import MartletClient

/// A pod of a StatefulSet with a headless service. It works out the pod's URLs and the steps by which the pod becomes a
/// member. See docs/operating/chart.md.
///
/// The first pod bootstraps the cluster alone, and the others join it as learners. So no member ever starts again under
/// an ID whose votes it has forgotten.
package struct StatefulSetPod: Sendable {
    /// What a pod without data does next in a cluster that answers.
    package enum Step: Equatable {
        /// Remove this pod's former member, whose volume is lost.
        case remove(UInt64)
        case addLearner
        case start(id: UInt64, initialCluster: String)
    }

    package let name: String
    package let ordinal: Int
    package let replicas: Int
    private let set: Substring
    private let domain: String
    private let peerScheme: String

    /// Describes the pod `name` of a StatefulSet with `replicas` pods.
    /// - Parameters:
    ///   - name: the pod's name, such as `martlet-2`.
    ///   - domain: the DNS name of the headless service.
    package init(_ name: String, of replicas: Int, in domain: String, peerScheme: String) throws {
        guard let dash = name.lastIndex(of: "-"), let ordinal = UInt16(name[dash...].dropFirst()) else {
            throw AdministrationError("--pod must be the name of a StatefulSet's pod, such as martlet-0")
        }
        guard (1...99).contains(replicas), ["http", "https"].contains(peerScheme), !domain.isEmpty else {
            throw AdministrationError("--replicas must be from 1 to 99, --peer-scheme http or https, and --domain set")
        }
        self.name = name
        self.ordinal = Int(ordinal)
        self.replicas = replicas
        set = name[..<dash]
        self.domain = domain
        self.peerScheme = peerScheme
    }

    package var peerURL: String { peerURL(of: ordinal) }
    package var others: [Int] { (0..<replicas).filter { $0 != ordinal } }

    package func host(of ordinal: Int) -> String { "\(set)-\(ordinal).\(domain)" }

    private func peerURL(of ordinal: Int) -> String { "\(peerScheme)://\(host(of: ordinal)):2380" }

    /// Checks whether a member's peer URLs belong to another pod, as on a volume that was copied from another
    /// namespace, and returns such a URL. Returns nil if no URL names a pod, or if one names this pod, with or without
    /// the DNS search domain.
    package func foreignURL(among peerURLs: [String]) -> String? {
        func labels(_ url: String) -> [Substring] {
            url.lowercased().drop { $0 != "/" }.dropFirst(2).prefix { $0 != ":" }.split(separator: ".")
        }
        if peerURLs.contains(where: { labels(peerURL).starts(with: labels($0)) }) { return nil }
        return peerURLs.first { labels($0).dropFirst(3).first == "svc" }
    }

    /// Returns the server's flags that bootstrap a cluster of this pod alone.
    package func bootstrapFlags(token: String) -> [String] {
        ["--initial-cluster=\(name)=\(peerURL)", "--initial-cluster-token=\(token)"]
    }

    package func step(among members: [Member]) -> Step {
        guard let own = members.first(where: { $0.peerURLs.contains(peerURL) }) else { return .addLearner }
        // A pod without data may reuse its member ID only if that is a learner that never started. Any other member may
        // have voted or acknowledged entries.
        guard own.isLearner, own.name.isEmpty else { return .remove(own.id) }
        let pairs: [String] = members.flatMap { member in
            let name: String = member.id == own.id ? name : member.name.isEmpty ? "\(member.id)" : member.name
            return member.peerURLs.map { "\(name)=\($0)" }
        }
        return .start(id: own.id, initialCluster: pairs.joined(separator: ","))
    }

    /// Returns the members whose pods are beyond the number of replicas, the highest ordinal first. Members that are
    /// not pods of this StatefulSet are not included.
    package func surplus(among members: [Member]) -> [Member] {
        (replicas..<100).reversed().flatMap { ordinal in members.filter { $0.peerURLs.contains(peerURL(of: ordinal)) } }
    }
}
