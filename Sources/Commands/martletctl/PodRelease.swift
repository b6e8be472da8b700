internal import Base
internal import FoundationEssentials
internal import Glibc
internal import MartletAdministration
internal import MartletClient
internal import MartletCommandSupport

/// Gives a pod access to the state of its Helm release. The chart passes that state in environment variables and in a
/// mounted ConfigMap.
struct PodRelease {
    private static let interval: Duration = .seconds(1)

    private let pod: StatefulSetPod
    private let variables: [String: String] = ProcessInfo.processInfo.environment.filter { !$0.value.isEmpty }

    init(of pod: StatefulSetPod) { self.pod = pod }

    /// The directory in which the release's ConfigMap is mounted. The kubelet keeps its files up to date.
    private var directory: String? { variables["MARTLET_RELEASE_DIR"] }

    /// Whether the Helm release asks its members to record that they have served.
    var recordsService: Bool { ServedRecord(variables) != nil }

    /// The number of replicas that the Helm release's ConfigMap asks for, or nil if it cannot be read.
    var replicas: Int? {
        guard let directory, let data = FileManager.default.contents(atPath: "\(directory)/replicas") else {
            return nil
        }
        let text: String = String(decoding: data, as: UTF8.self)
        return text.split(whereSeparator: \.isWhitespace).first.flatMap { Int(String($0)) }
    }

    func isOwn(_ set: String) -> Bool { pod.name == "\(set)-\(pod.ordinal)" }

    /// The reason not to bootstrap an empty cluster: it would take the place of a cluster that has had data. It is nil
    /// if there is no record of such a cluster.
    var objectionToBootstrap: String? {
        let records: [String] = ["MARTLET_RESTORED_RECORD", "MARTLET_SERVED_RECORD"].compactMap { variables[$0] }
        guard !records.isEmpty else { return nil }
        let kubectl: String = "kubectl" + (variables["NAMESPACE"].map { " -n \(ShellWord.quote($0))" } ?? "")
        let past: String = variables["MARTLET_RESTORED_RECORD"] == nil ? "a cluster" : "a restored cluster"
        return "this release has run \(past). Return to that one, or restore. To begin without data, run "
            + "`\(kubectl) delete configmap \(records.map(ShellWord.quote).joined(separator: " ")) && "
            + "\(kubectl) delete pod \(ShellWord.quote(pod.name))`"
    }

    /// Waits until the pod's member has a leader. Then records in a ConfigMap that a cluster has run under this Helm
    /// release's name. Failures are retried as long as the server runs.
    /// - Parameter settings: the client settings for fetching the member's metrics.
    /// - Parameter parent: the process ID of the server, which has started this process.
    func recordService(_ settings: EtcdClient.Configuration, parent: pid_t) async throws {
        guard let record = ServedRecord(variables) else { return }
        while getppid() == parent {
            let probe: PodProbe = await .one(at: ["http://127.0.0.1:2381"], settings)
            if case .serving = QuorumEvidence([probe]) { break }
            try await Task.sleep(for: Self.interval)
        }
        var pause: Duration = Self.interval
        while getppid() == parent {
            do { return try await record.write() } catch {
                Terminal.note("warning: cannot record that this release has served; trying again: \(error)")
            }
            try await Task.sleep(for: pause)
            pause = min(pause * 2, .seconds(300))
        }
    }

    /// Throws if this pod was copied from the Helm release's namespace into another one. Such a pod must not write to
    /// the release's backup location. If the original cluster's backup stopped, a restore would mistake the copied
    /// cluster for the original's successor.
    static func requireOwnNamespace(toWrite location: String) throws {
        let variables = ProcessInfo.processInfo.environment
        guard let owner = variables["MARTLET_RELEASE_NAMESPACE"], owner != variables["NAMESPACE"] else { return }
        throw CommandFailure(
            .failed,
            "\(location.debugDescription) belongs to the release in the namespace \(owner.debugDescription), and this "
                + "pod is in another. Install the chart for this namespace, with a backup.location of its own")
    }

    /// Waits until the Helm release asks for a number of replicas other than `known`, and returns that number.
    func awaitResize(from known: Int?) async throws -> Int {
        while true {
            if let replicas, replicas != known { return replicas }
            try await Task.sleep(for: Self.interval)
        }
    }
}
