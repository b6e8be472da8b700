/// The top-level buckets of the backend. All except `martlet` are created at start-up, even if they stay empty. Format:
/// docs/formats/backend.md, "Buckets".
public enum BackendBucket: Int, CaseIterable, Sendable {
    case alarm
    case auth
    case authRoles
    case authUsers
    case cluster
    case key
    case lease
    case members
    case membersRemoved
    case meta
    /// The bucket for Martlet's own records, which etcd ignores. It is created with its first row.
    case martlet

    /// The buckets that etcd also has, ordered by name.
    public static let shared = allCases.filter { $0 != .martlet }

    /// The bucket's name in the backend file.
    public var name: String {
        switch self {
        case .alarm: "alarm"
        case .auth: "auth"
        case .authRoles: "authRoles"
        case .authUsers: "authUsers"
        case .cluster: "cluster"
        case .key: "key"
        case .lease: "lease"
        case .members: "members"
        case .membersRemoved: "members_removed"
        case .meta: "meta"
        case .martlet: "martlet"
        }
    }

    package var nameBytes: [UInt8] { Array(name.utf8) }
}

/// The keys of bucket `meta`.
public enum MetaKey {
    public static let consistentIndex = Array("consistent_index".utf8)
    public static let term = Array("term".utf8)
    public static let confState = Array("confState".utf8)
    public static let scheduledCompactRevision = Array("scheduledCompactRev".utf8)
    public static let finishedCompactRevision = Array("finishedCompactRev".utf8)
    public static let storageVersion = Array("storageVersion".utf8)
}

/// The keys of bucket `martlet`.
public enum MartletKey {
    /// The cluster version of the program that created the file; only files created by Martlet have it.
    public static let founded = Array("founded".utf8)
    /// The key of the running checksum over the effects of applied log entries; see `ApplyChecksum`.
    public static let effectsHash = Array("effectsHash".utf8)
    /// The key of the record that says why this member serves no clients. It is written when the member's data are
    /// proven to differ from the other members' data.
    public static let quarantine = Array("quarantine".utf8)
    /// The key under which the size of each key prefix is recorded when the store reaches its quota. A restarted or new
    /// member learns from it which prefixes have grown since.
    package static let reserveMarks: [UInt8] = Array("reserveMarks".utf8)
    package static let reserveLeases: [UInt8] = Array("reserveLeases".utf8)
}
