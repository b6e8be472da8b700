internal import Base
internal import MartletBackend
internal import MartletBolt
internal import MartletMembership
internal import MartletWAL
package import Platform
internal import RaftCore

/// The member that a data directory belongs to.
package struct StoredIdentity: Sendable {
    package let member: UInt64
    package let cluster: UInt64
    /// Whether a restore or a recovery has made a cluster of one here, which has not had a leader yet.
    package let isNewClusterOfOne: Bool

    /// From the head of the log. Nil without a log.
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

    /// Whether the database has this member's removal, with which no server starts. No server may be running on it.
    package func hasAppliedRemoval(dataDirectory: String, on disk: any Disk) -> Bool {
        ownRow(in: .membersRemoved, dataDirectory, on: disk) != nil
    }

    /// This member's peer URLs in the database, which lags behind the log. Empty if it has none, or cannot be read.
    package func checkpointedPeerURLs(dataDirectory: String, on disk: any Disk) -> [String] {
        guard let row = ownRow(in: .members, dataDirectory, on: disk) else { return [] }
        return (try? ClusterMember(JSON.parse(row)))?.peerURLs ?? []
    }

    private func ownRow(in bucket: BackendBucket, _ dataDirectory: String, on disk: any Disk) -> [UInt8]? {
        // A check of all pages would double the time of each start. Damage is for the server to repair or to report.
        var options: Database.Options = Database.Options()
        options.isSecondLook = true
        let path: String = DatabaseFile(inDirectory: dataDirectory, patience: .zero).path
        guard let database = try? Database.open(path, on: disk, options: options) else { return nil }
        defer { try? database.close() }
        guard let version = try? database.beginRead() else { return nil }
        defer { version.close() }
        let key: [UInt8] = Array(String(member, radix: 16).utf8)
        return try? version.bucket(bucket.nameBytes)?.get(key)
    }

    /// A restore writes a snapshot in term 1, and the first election begins term 2. So this reads only a few records.
    private static func isNewClusterOfOne(_ reader: inout RecordReader) -> Bool {
        var isAlone: Bool = false
        // Damage is for the server to repair or to report.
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
