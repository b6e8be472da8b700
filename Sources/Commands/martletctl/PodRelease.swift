internal import FoundationEssentials
internal import Glibc
internal import MartletAdministration
internal import MartletCommandSupport

/// What a pod knows of its Helm release. The chart passes it in variables, which the tools of older images ignore.
struct PodRelease {
    private static let interval: Duration = .seconds(1)

    private let pod: StatefulSetPod
    private let variables: [String: String] = ProcessInfo.processInfo.environment.filter { !$0.value.isEmpty }

    init(of pod: StatefulSetPod) { self.pod = pod }

    /// A file that names the StatefulSet which is to serve. The kubelet keeps it up to date from a ConfigMap.
    private var path: String? { variables["MARTLET_SERVING_SET_FILE"] }

    var canReplaceCluster: Bool { path != nil }

    /// Nil if the file says nothing. Silence neither stops a member nor starts one that was stopped.
    private var servingSet: String? {
        guard let data = path.flatMap({ FileManager.default.contents(atPath: $0) }) else { return nil }
        return String(decoding: data, as: UTF8.self).split(whereSeparator: \.isWhitespace).first.map(String.init)
    }

    private var successor: String? { servingSet.flatMap { isOwn($0) ? nil : $0 } }

    func isOwn(_ set: String) -> Bool { pod.name == "\(set)-\(pod.ordinal)" }

    /// Why an empty cluster would take the place of one that has had data. Nil if nothing shows that.
    var objectionToFounding: String? {
        if let record = variables["MARTLET_RESTORED_RECORD"] {
            return "this release has run a restored cluster. Return to that one, or restore. To begin without data, "
                + "delete the ConfigMap \(record) and this pod"
        }
        return variables["MARTLET_UNRENAMED_RECORD"].map { _ in
            "this release has run a cluster under its own name. Return to that one, without nameOverride and "
                + "fullnameOverride. To begin without data, delete the ConfigMap RELEASE-shrink and this pod"
        }
    }

    /// Returns at once unless the release names another StatefulSet.
    func awaitTurn() async throws {
        guard let successor else { return }
        Terminal.note("The release runs \(successor). This pod serves nothing until it is named again; its data stay.")
        while servingSet.map(isOwn) != true { try await Task.sleep(for: Self.interval) }
    }

    /// Runs as long as the parent process does, and asks it to stop while the release names another StatefulSet.
    func stopWhenReplaced(parent: pid_t) async throws {
        var hasSaid: Bool = false
        while getppid() == parent {
            if let successor {
                if !hasSaid { Terminal.note("The release runs \(successor) now. Stopping this member.") }
                hasSaid = true
                // Again and again: a container's first process ignores a signal until it has a handler.
                kill(parent, SIGTERM)
            }
            try await Task.sleep(for: Self.interval)
        }
    }
}
