package import Base
internal import MartletAuth
internal import MartletBackend
internal import MartletBolt
internal import MartletMVCC
package import MartletMemberCore
internal import MartletMembership
internal import MartletWAL
package import Platform
internal import RaftCore

/// The data directory of a member that cannot start because its backend file is damaged. Use it to install another
/// member's database, which the member's own log then brings up to date. No server can start in the directory while
/// this value exists.
package struct DamagedMember {
    package let memberID: MemberID
    package let clusterID: ClusterID
    /// The peer URLs of the other members, as far as the damaged file and the flags name them.
    package let peerURLs: [String]

    private let configuration: MemberConfiguration
    private let disk: any Disk
    /// The damaged file, which is kept open to hold its lock.
    private let database: any DiskFile

    /// Fails if the backend file is not damaged, or if the WAL cannot be read either.
    /// - Complexity: O(size of the file).
    package init?(_ configuration: MemberConfiguration, on disk: any Disk) {
        guard Self.hasDamagedFile(configuration, on: disk),
            let owner = try? Self.owner(ofLog: configuration.effectiveWALDirectory, on: disk)
        else { return nil }
        var urls: [String] = Self.peerURLs(in: configuration.backendPath, on: disk)
        guard let database = try? disk.open(configuration.backendPath, .read), (try? database.lock(.flock)) != nil
        else { return nil }
        urls += configuration.initialCluster.map(\.peerURL).filter { !urls.contains($0) }
        peerURLs = urls.filter { !configuration.peerURLs.contains($0) }
        memberID = owner.memberID
        clusterID = owner.clusterID
        self.configuration = configuration
        self.disk = disk
        self.database = database
    }

    /// Returns whether the backend file is damaged. It reads all records, because pages that etcd wrote have no
    /// checksum.
    private static func hasDamagedFile(_ configuration: MemberConfiguration, on disk: any Disk) -> Bool {
        var options: BackendFile.Options = configuration.backendFileOptions
        options.isReadOnly = true
        do {
            let file: BackendFile = try BackendFile.openUntouched(configuration.backendPath, on: disk, options: options)
            defer { try? file.close() }
            let backend: BufferedBackend = try BufferedBackend(try file.read())
            _ = try KeyValueStore(backend)
            _ = try AuthStore(backend)
            _ = try RaftCluster(id: ClusterID(0), localID: .none, recoveringFrom: backend)
            return false
        } catch BackendError.locked, BackendError.disk, BackendError.noSpace {
            return false
        } catch {
            return true
        }
    }

    /// Returns the peer URLs from those member records of a damaged file that can still be read.
    private static func peerURLs(in path: String, on disk: any Disk) -> [String] {
        guard let database = try? DamagedDatabase(path, on: disk) else { return [] }
        defer { database.close() }
        var urls: [String] = []
        _ = try? database.read(BackendBucket.members.nameBytes) { rows in
            for index in 0..<rows.count {
                urls += (try? ClusterMember(try JSON.parse(Array(rows.value(at: index)))))?.peerURLs ?? []
            }
        }
        return urls
    }

    private static func owner(ofLog directory: String, on disk: any Disk) throws -> WALMetadata? {
        guard let name = try WriteAheadLog.segmentNames(on: disk, directory).first else { return nil }
        let path: String = "\(directory)/\(name)"
        var reader: RecordReader = try RecordReader([SegmentFile(name: name, path: path, file: disk.open(path, .read))])
        while let record = try reader.next() {
            if case .metadata(let data) = try reader.content(of: record, after: HardState()) {
                return try WALMetadata(decoding: data)
            }
        }
        return nil
    }

    /// Replaces the damaged database with another member's database at `path`. Removes the file at `path` if it cannot
    /// be used.
    /// - Complexity: O(size of that database).
    package func replaceDatabase(by path: String) throws {
        do {
            let file: BackendFile = try BackendFile.openUntouched(
                path, on: disk, options: configuration.backendFileOptions)
            let index: UInt64 = try file.schema().consistentIndex
            try file.close()
            let newest: LogIndex? = try WriteAheadLog.validSnapshots(
                on: disk, directory: configuration.effectiveWALDirectory, reaching: nil
            ).map(\.index).max()
            if let newest, index < newest.rawValue {
                throw MemberError(.dataDirectory, "it holds the state of entry \(index), and this member had \(newest)")
            }
        } catch {
            try? disk.remove(path)
            throw error
        }
        try ReplaceableFile(configuration.backendPath, on: disk).replace(by: path)
        try? database.close()
        try? disk.remove(configuration.damageMarkerPath)
    }
}
