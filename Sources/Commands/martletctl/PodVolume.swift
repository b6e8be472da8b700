internal import MartletAdministration
internal import MartletCommandSupport
internal import MartletOperations
internal import MartletPlatformLinux
internal import Platform

/// The data directory of a StatefulSet's pod, while no server runs in it.
struct PodVolume {
    private static let longestURL: Int64 = 512

    let directory: String
    private let disk: LinuxDisk = LinuxDisk()

    init(directory: String) { self.directory = directory }

    private var tokenPath: String { directory + "/founding-token" }
    private var ownerPath: String { directory + "/peer-url" }

    /// Nil without data.
    func identity() throws -> StoredIdentity? { try StoredIdentity(dataDirectory: directory, on: disk) }

    func hasAppliedRemoval(of stored: StoredIdentity) -> Bool {
        stored.hasAppliedRemoval(dataDirectory: directory, on: disk)
    }

    /// Keeps the data of a removed member, in place of earlier ones.
    func setAside(_ stored: StoredIdentity) throws {
        let aside: String = directory + "/member.removed"
        if try disk.exists(aside) { try disk.removeTree(aside) }
        try disk.rename(directory + "/member", to: aside)
        try disk.syncDirectory(directory)
        Terminal.note("Member \(String(stored.member, radix: 16)) was removed. Its data are now in \(aside).")
    }

    /// A new token gives new IDs, so that no member of an earlier cluster passes for one of this. It is stored because
    /// a founder that stops between the creation of its log and the first entry needs the same IDs again.
    func makeBootstrapToken() throws -> String {
        let token: String = "\(UInt64.random(in: 0 ... .max))"
        try write(token, to: tokenPath)
        return token
    }

    /// Nil if no cluster was founded here. A server ignores it once its log has an entry, or is another member's.
    func bootstrapToken() throws -> String? { try read(tokenPath, limit: 20) }

    /// Refuses the data of another pod's member. A server would join that pod's cluster under the same member ID.
    func requireOwner(_ pod: StatefulSetPod, of stored: StoredIdentity) throws {
        var urls = stored.checkpointedPeerURLs(dataDirectory: directory, on: disk)
        // The log has the newer membership, but takes longer to read.
        if !urls.contains(pod.peerURL), let member = try? Survivor(directory, walDirectory: nil, patience: .zero) {
            urls = member.peerURLs
        }
        if urls.isEmpty, let recorded = try read(ownerPath, limit: Self.longestURL) { urls = [recorded] }
        guard let foreign = pod.foreignURL(among: urls) else { return }
        throw CommandFailure(
            .failed,
            """
            this volume belongs to another pod: its member has the address \(foreign.debugDescription). The data are \
            unchanged. To make a separate cluster of a copy, run `martletutl recover` on this volume with \
            --name=\(pod.name) --initial-advertise-peer-urls=\(pod.peerURL); see docs/operating/chart.md
            """)
    }

    /// Records the pod's address for copies of the volume whose membership cannot be read.
    func recordOwner(_ pod: StatefulSetPod) {
        do {
            if try read(ownerPath, limit: Self.longestURL) != pod.peerURL { try write(pod.peerURL, to: ownerPath) }
        } catch {
            // A member must start on a full disk, too.
            Terminal.note("warning: cannot record the volume's owner: \(error)")
        }
    }

    private func write(_ text: String, to path: String) throws {
        try disk.createDirectories(directory)
        let file: any DiskFile = try disk.open(path, .truncate)
        let bytes: [UInt8] = Array(text.utf8)
        try file.write(bytes.span.bytes, at: 0)
        try file.sync()
        try file.close()
        try disk.syncDirectory(directory)
    }

    private func read(_ path: String, limit: Int64) throws -> String? {
        guard try disk.exists(path) else { return nil }
        let file: any DiskFile = try disk.open(path, .read)
        defer { try? file.close() }
        return String(decoding: try file.read(at: 0, count: Int(min(file.size(), limit))), as: UTF8.self)
    }
}
