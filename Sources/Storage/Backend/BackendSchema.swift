internal import Base
internal import MartletBolt

/// The versions recorded in a backend file. Read before the first write, so that a file of a newer version stays
/// unchanged.
public struct BackendSchema: Sendable, Equatable {
    /// The cluster version from bucket `cluster`, or nil before the members have agreed on one.
    public var clusterVersion: String?
    /// The storage version from bucket `meta`, which etcd writes since 3.6.
    public var storageVersion: String?
    /// Whether bucket `meta` holds the term of the last applied entry, which etcd writes since 3.5.
    public var hasTerm: Bool
    /// The version of Martlet that created the file; nil for other files.
    public var creatorVersion: String?
    /// The last entry whose effects are in the file; 0 for none.
    public var consistentIndex: UInt64
}

extension BackendFile {
    /// Whether the file's last commit was made by a program other than Martlet.
    package var isCommittedByEtcd: Bool { (try? database.beginRead(named: "writer"))?.isCommittedByBbolt ?? true }

    /// Reads the schema of the file; missing values are nil. Does not write.
    public func schema() throws(BackendError) -> BackendSchema {
        try readOnly { transaction throws(BoltError) in
            func value(_ key: [UInt8], _ bucket: BackendBucket) throws(BoltError) -> [UInt8]? {
                try transaction.bucket(bucket.nameBytes)?.get(key)
            }
            func text(_ key: [UInt8], _ bucket: BackendBucket) throws(BoltError) -> String? {
                try value(key, bucket).map { String(decoding: $0, as: UTF8.self) }
            }
            let index = try value(MetaKey.consistentIndex, .meta) ?? []
            return BackendSchema(
                clusterVersion: try text(Array("clusterVersion".utf8), .cluster),
                storageVersion: try text(MetaKey.storageVersion, .meta),
                hasTerm: try value(MetaKey.term, .meta) != nil,
                creatorVersion: try text(MartletKey.founded, .martlet),
                consistentIndex: UInt64(bigEndianBytes: index))
        }
    }
}
