internal import Base
internal import MartletBackend
internal import MartletBolt
internal import MartletMembership
internal import MartletWAL
package import Platform
internal import RaftCore

/// The member and cluster that a data directory belongs to, read without starting a server.
package struct StoredIdentity: Sendable {
    package let member: UInt64
    package let cluster: UInt64
    /// Whether a restore or a recovery has created a single-member cluster here that has not had a leader yet.
    package let isNewClusterOfOne: Bool

    /// Reads the identity from the start of the WAL. Returns nil if the data directory has no WAL.
    package init?(dataDirectory: String, on disk: any Disk) throws {
        let directory: String = dataDirectory + "/member/wal"
        guard try WriteAheadLog.exists(on: disk, directory: directory),
            let name = try WriteAheadLog.segmentNames(on: disk, directory).first
        else { return nil }
        let path: String = "\(directory)/\(name)"
        let file: any DiskFile = try disk.open(path, .read)
        defer { try? file.close() }
        var reader: RecordReader = try RecordReader([SegmentFile(name: name, path: path, file: file)])
        while let record = try reader.next() {
            guard record.type == RecordType.metadata.rawValue else { continue }
            let metadata: WALMetadata = try WALMetadata(decoding: Array(reader.buffer[record.data]))
            member = metadata.memberID.rawValue
            cluster = metadata.clusterID.rawValue
            isNewClusterOfOne = Self.isNewClusterOfOne(&reader)
            return
        }
        throw OperationError("\(path) names no member")
    }

    /// Whether the database records that this member was removed, in which case no server starts on it. Call this only
    /// while no server is running in the directory.
    package func hasAppliedRemoval(dataDirectory: String, on disk: any Disk) -> Bool {
        ownRow(in: .membersRemoved, dataDirectory, on: disk) != nil
    }

    /// Returns this member's peer URLs as stored in the database, which lags behind the WAL. The result is empty if the
    /// database has none, or cannot be read.
    package func checkpointedPeerURLs(dataDirectory: String, on disk: any Disk) -> [String] {
        guard let row = ownRow(in: .members, dataDirectory, on: disk) else { return [] }
        return (try? ClusterMember(JSON.parse(row)))?.peerURLs ?? []
    }

    private func ownRow(in bucket: BackendBucket, _ dataDirectory: String, on disk: any Disk) -> [UInt8]? {
        // The pages are not checked, because that would double the time of each start. The server repairs or reports
        // any damage.
        var options: Database.Options = Database.Options()
        options.opensWithoutLock = true
        let path: String = DatabaseFile(inDirectory: dataDirectory, lockTimeout: .zero).path
        guard let database = try? Database.open(path, on: disk, options: options) else { return nil }
        defer { try? database.close() }
        guard let version = try? database.beginRead() else { return nil }
        defer { version.close() }
        let key: [UInt8] = Array(String(member, radix: 16).utf8)
        return try? version.bucket(bucket.nameBytes)?.get(key)
    }

    /// Whether the WAL has a snapshot with one voter, and nothing after term 1. A restore writes its snapshot in term
    /// 1, and the first election begins term 2, so this reads only a few records.
    private static func isNewClusterOfOne(_ reader: inout RecordReader) -> Bool {
        var isAlone: Bool = false
        // Read errors are ignored here, because the server repairs or reports any damage.
        while let record = try? reader.next(), let content = try? reader.content(of: record, after: HardState()) {
            switch content {
            case .entry(let entry): if entry.term > Term(1) { return false }
            case .state(let state): if state.term > Term(1) { return false }
            case .snapshot(let snapshot): isAlone = snapshot.confState?.voters.count == 1
            case .metadata, .crc: break
            }
        }
        return isAlone
    }
}
