internal import MartletCommandSupport
internal import MartletOperations
internal import MartletPlatformLinux
internal import Platform

/// The data directory of a StatefulSet's pod, while no server runs in it.
struct PodVolume {
    let directory: String
    private let disk: LinuxDisk = LinuxDisk()

    init(directory: String) { self.directory = directory }

    private var tokenPath: String { directory + "/founding-token" }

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
    func makeFoundingToken() throws -> String {
        let token: String = "\(UInt64.random(in: 0 ... .max))"
        try disk.createDirectories(directory)
        let file: any DiskFile = try disk.open(tokenPath, .truncate)
        let bytes: [UInt8] = Array(token.utf8)
        try file.write(bytes.span.bytes, at: 0)
        try file.sync()
        try file.close()
        try disk.syncDirectory(directory)
        return token
    }

    /// Nil if no cluster was founded here. A server ignores it once its log has an entry, or is another member's.
    func foundingToken() throws -> String? {
        guard try disk.exists(tokenPath) else { return nil }
        let file: any DiskFile = try disk.open(tokenPath, .read)
        defer { try? file.close() }
        return String(decoding: try file.read(at: 0, count: Int(min(file.size(), 20))), as: UTF8.self)
    }
}
