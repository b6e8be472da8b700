internal import Base
internal import MartletApply
internal import MartletAuth
internal import MartletBackend
internal import MartletEtcdProto
internal import MartletMVCC
internal import MartletMembership

/// Checks a database's records for damage by decoding them. Pages that etcd wrote have no checksum, so nothing else
/// shows their damage.
enum StoredRecord {
    /// The key in the bucket `auth` whose one byte says whether authentication is on.
    static let authenticationSwitch: [UInt8] = Array("authEnabled".utf8)
    /// The key in the bucket `auth` whose eight bytes are the auth revision.
    static let authenticationRevision: [UInt8] = Array("authRevision".utf8)

    /// Decodes a row of the bucket `key`. Returns nil if no server could have written that row.
    static func row(key: Span<UInt8>, value: Span<UInt8>) -> (place: RowKey, fields: StoredKeyValue)? {
        guard let place = RowKey(key.bytes), let fields = try? StoredKeyValue(decoding: value) else { return nil }
        if place.isTombstone { return fields.key.isEmpty ? nil : (place, fields) }
        // An empty value is valid, because a revision bump writes one.
        let isPossible: Bool =
            value.isEmpty
            || !fields.key.isEmpty && fields.modRevision == place.revision.main
                && fields.createRevision <= fields.modRevision && (0..<RowKey.mainLimit).contains(fields.version)
        return isPossible ? (place, fields) : nil
    }

    /// Whether a server could have written this record, and could start with it.
    static func isSound(key: [UInt8], value: [UInt8], in bucket: BackendBucket) -> Bool {
        let text: String = String(decoding: key, as: UTF8.self)
        switch bucket {
        case .key: return row(key: key.span, value: value.span) != nil
        case .authUsers: return (try? UserRecord(decoding: value))?.name == key
        case .authRoles: return (try? RoleRecord(decoding: value))?.name == key
        case .alarm: return (try? Alarm(decoding: key)) != nil
        case .lease: return (try? LeaseRecord(decoding: value)) != nil
        case .members: return (try? ClusterMember(try JSON.parse(value))) != nil
        case .membersRemoved: return (try? MemberID(hexadecimal: text)) != nil
        case .auth:
            if key == authenticationSwitch { return value == [0] || value == [1] }
            return key == authenticationRevision && value.count == 8 && UInt64(bigEndianBytes: value) < 1 << 62
        case .cluster:
            let version: String = String(decoding: value, as: UTF8.self)
            return text != "clusterVersion" || (try? SemanticVersion(parsing: version)) != nil
        case .meta:
            if [MetaKey.consistentIndex, MetaKey.term].contains(key) { return value.count == 8 }
            let isRevision: Bool = [MetaKey.scheduledCompactRevision, MetaKey.finishedCompactRevision].contains(key)
            return !isRevision || RowKey(value.span.bytes) != nil
        case .martlet: return true
        }
    }
}
