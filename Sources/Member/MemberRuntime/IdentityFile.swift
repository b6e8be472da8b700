package import Base
package import MartletMemberCore
package import Platform

/// The file in which a member keeps its ``IdentityRecord``. etcd ignores it. Format: docs/formats/identity.md.
package struct IdentityFile {
    /// The reason why a file that exists cannot be used.
    package struct Unreadable: Error, CustomStringConvertible {
        package let description: String
    }

    private static let sizeLimit: Int = 4096

    package let path: String
    private let disk: any Disk

    package init(_ configuration: MemberConfiguration, on disk: any Disk) {
        path = "\(configuration.memberDirectory)/cluster-identity"
        self.disk = disk
    }

    /// Returns the record of the given member. It is empty if there is no file, or if the file was left behind by
    /// another member that has used the directory before.
    package func read(of member: MemberID, in cluster: ClusterID) throws(Unreadable) -> IdentityRecord {
        let empty = IdentityRecord(cluster: cluster, member: member)
        let bytes: [UInt8]
        do throws(DiskError) {
            guard try disk.exists(path) else { return empty }
            bytes = try disk.contents(of: path, limit: Self.sizeLimit)
        } catch {
            throw Unreadable(description: "\(error)")
        }
        guard let record = IdentityRecord(parsing: bytes) else { throw Unreadable(description: "\(path) is malformed") }
        return record.member == member && record.cluster == cluster ? record : empty
    }

    /// Durably replaces the record. After a crash the file holds either the old record or the new one.
    func write(_ record: IdentityRecord) throws(DiskError) {
        let bytes = Array((record.text + "\n").utf8)
        let file = try disk.open(path + ".tmp", .truncate)
        do throws(DiskError) {
            try file.write(bytes.span.bytes, at: 0)
            try file.sync()
        } catch {
            try? file.close()
            throw error
        }
        try file.close()
        try disk.rename(file.path, to: path)
        try disk.syncDirectory(parent(of: path))
    }

    /// Durably removes the file, if there is one.
    package func remove() throws(DiskError) {
        guard try disk.exists(path) else { return }
        try disk.remove(path)
        try disk.syncDirectory(parent(of: path))
    }
}
