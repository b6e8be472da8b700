/// Decodes `InternalRaftRequest`, the envelope of every command in the raft log, into the request's ID, its user and
/// the position of the request itself.
/// Format: docs/formats/backend.md, "Raft entries".
@available(macOS 26, iOS 26, tvOS 26, watchOS 26, visionOS 26, *)
public struct InternalRequest: Sendable {
    /// The kinds of request in an `InternalRaftRequest`, by their field numbers.
    public enum Kind: Int, Sendable {
        case range = 3
        case put = 4
        case deleteRange = 5
        case txn = 6
        case compaction = 7
        case leaseGrant = 8
        case leaseRevoke = 9
        case alarm = 10
        case leaseCheckpoint = 11
        case authEnable = 1000
        case authDisable = 1011
        case authenticate = 1012
        case authStatus = 1013
        case authUserAdd = 1100
        case authUserDelete = 1101
        case authUserGet = 1102
        case authUserChangePassword = 1103
        case authUserGrantRole = 1104
        case authUserRevokeRole = 1105
        case authUserList = 1106
        case authRoleList = 1107
        case authRoleAdd = 1200
        case authRoleDelete = 1201
        case authRoleGet = 1202
        case authRoleGrantPermission = 1203
        case authRoleRevokePermission = 1204
        case clusterVersionSet = 1300
        case clusterMemberAttributesSet = 1301
        case downgradeInfoSet = 1302
        case downgradeVersionTest = 9900
    }

    public enum Body: Sendable {
        case request(Kind, Range<Int>)
        /// A request of etcd's v2 API, given by its position in the log entry's bytes.
        case legacy(Range<Int>)
        /// The `InternalRaftRequest` contains only fields that this version does not know.
        case unknown(field: Int)
        case none
    }

    /// The request ID for which the proposer waits; 0 for none.
    public private(set) var id: UInt64 = 0
    /// The position in the entry's bytes of the requesting user's name. The range is empty if there is no user.
    public private(set) var user = 0..<0
    /// The auth revision at which the user's rights were checked before the request was proposed.
    public private(set) var authRevision: UInt64 = 0
    public private(set) var body = Body.none

    private static let legacyField = 2
    package static let headerField = 100

    public init(_ bytes: [UInt8]) throws(WireError) {
        let span = bytes.span
        var cursor = WireCursor(bytes.indices)
        var ownID: UInt64 = 0
        while let (field, value) = try cursor.next(in: span) {
            switch field {
            case 1: ownID = try value.unsigned(field)
            case Self.legacyField: body = .legacy(try value.bytes(field))
            case Self.headerField:
                var header = WireCursor(try value.bytes(field))
                while let (field, value) = try header.next(in: span) {
                    switch field {
                    case 1: id = try value.unsigned(field)
                    case 2: user = try value.bytes(field)
                    case 3: authRevision = try value.unsigned(field)
                    default: break
                    }
                }
            default:
                if let kind = Kind(rawValue: field) {
                    body = .request(kind, try value.bytes(field))
                } else if case .none = body {
                    body = .unknown(field: field)
                }
            }
        }
        if ownID != 0 { id = ownID }
    }
}

/// A request of the v2 API. Members up to 3.5 log their own attributes and the cluster version this way.
@available(macOS 26, iOS 26, tvOS 26, watchOS 26, visionOS 26, *)
public struct V2Request: Sendable {
    public let id: UInt64
    public let method: String
    public let path: String
    public let value: String
    /// Whether the request fails unless its key exists, because it sets `prevValue`, `prevIndex` or `prevExist=true`.
    package let needsKey: Bool

    public init(_ bytes: [UInt8], at range: Range<Int>) throws(WireError) {
        let message = try WireMessage(bytes, in: range)
        id = try message.unsigned(1)
        method = try message.text(2)
        path = try message.text(3)
        value = try message.text(4)
        let hasCondition: Bool = (try? message.text(6))?.isEmpty == false || (try? message.unsigned(7)) ?? 0 > 0
        // With `prevExist=false` the request creates the key, regardless of `prevValue` and `prevIndex`.
        let namesExistence: Bool = (try? message.elements(8))?.isEmpty == false
        needsKey = method == "PUT" && (namesExistence ? (try? message.bool(8)) == true : hasCondition)
    }
}
