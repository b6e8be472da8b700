internal import MartletAdministration
internal import MartletCommandSupport
internal import MartletOperations
internal import MartletPlatformLinux
internal import Platform

/// Inspects and changes the data directory of a StatefulSet's pod, while no server runs in it.
struct PodVolume {
    private static let longestURL: Int64 = 512

    let directory: String
    private let disk: LinuxDisk = LinuxDisk()

    init(directory: String) { self.directory = directory }

    private var tokenPath: String { directory + "/founding-token" }
    private var ownerPath: String { directory + "/peer-url" }

    /// Returns the member and cluster IDs that are stored in the volume, or nil if it has no data.
    func identity() throws -> StoredIdentity? { try StoredIdentity(dataDirectory: directory, on: disk) }

    func hasAppliedRemoval(of stored: StoredIdentity) -> Bool {
        stored.hasAppliedRemoval(dataDirectory: directory, on: disk)
    }

    /// Moves the data of a removed member to `member.removed`, replacing any data that were moved there before.
    func setAside(_ stored: StoredIdentity) throws {
        let aside: String = directory + "/member.removed"
        if try disk.exists(aside) { try disk.removeTree(aside) }
        try disk.rename(directory + "/member", to: aside)
        try disk.syncDirectory(directory)
        Terminal.note("Member \(String(stored.member, radix: 16)) was removed. Its data are now in \(aside).")
    }

    /// Creates and stores a random initial cluster token. A new token gives new member and cluster IDs, so that no
    /// member of an earlier cluster is mistaken for a member of this one. The token is stored because a member needs
    /// the same IDs again if it stops after creating its WAL but before writing the first entry.
    func makeBootstrapToken() throws -> String {
        let token: String = "\(UInt64.random(in: 0 ... .max))"
        try write(token, to: tokenPath)
        return token
    }

    /// Returns the stored bootstrap token, or nil if no cluster was bootstrapped on this volume. A server ignores the
    /// token once its WAL has an entry, or if the WAL is another member's.
    func bootstrapToken() throws -> String? { try read(tokenPath, limit: 20) }

    /// Throws if the volume holds the data of another pod's member. A server started on such data would join that pod's
    /// cluster under the same member ID.
    func requireOwner(_ pod: StatefulSetPod, of stored: StoredIdentity) throws {
        var urls = stored.checkpointedPeerURLs(dataDirectory: directory, on: disk)
        // Fall back to the WAL, which has a newer membership than the backend but takes longer to read.
        if !urls.contains(pod.peerURL), let member = try? Survivor(directory, walDirectory: nil, lockTimeout: .zero) {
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

    /// Stores the pod's peer URL in the volume. If the volume is later copied, the URL shows which pod the data belong
    /// to, even if the member list in the data cannot be read.
    func recordOwner(_ pod: StatefulSetPod) {
        do {
            if try read(ownerPath, limit: Self.longestURL) != pod.peerURL { try write(pod.peerURL, to: ownerPath) }
        } catch {
            // This is only a warning, because a member must be able to start on a full disk.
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
