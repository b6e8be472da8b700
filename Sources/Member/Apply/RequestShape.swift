internal import MartletEtcdProto
internal import MartletMVCC

/// The fields and encodings that every version of etcd can decode in an entry. An etcd that cannot decode an entry
/// exits when it applies it, and again at each start.
enum RequestShape {
    enum Value {
        case number
        case bytes
        /// A string field. etcd since 3.7 requires it to be valid UTF-8.
        case text
        case message(RequestShape)
    }

    case range, put, deleteRange, txn, compare, operation, compaction
    case leaseGrant, leaseRevoke, leaseCheckpoints, leaseCheckpoint, alarm
    case texts, userAdd, userOptions, roleGrantPermission, permission, roleRevokePermission
    case memberAttributes, attributes, downgrade

    init(_ kind: InternalRequest.Kind) {
        self =
            switch kind {
            case .range: .range
            case .put: .put
            case .deleteRange: .deleteRange
            case .txn: .txn
            case .compaction: .compaction
            case .leaseGrant: .leaseGrant
            case .leaseRevoke: .leaseRevoke
            case .leaseCheckpoint: .leaseCheckpoints
            case .alarm: .alarm
            case .authUserAdd: .userAdd
            case .authRoleGrantPermission: .roleGrantPermission
            case .authRoleRevokePermission: .roleRevokePermission
            case .clusterMemberAttributesSet: .memberAttributes
            case .downgradeInfoSet: .downgrade
            case .authEnable, .authDisable, .authenticate, .authStatus, .authUserDelete, .authUserGet,
                .authUserChangePassword, .authUserGrantRole, .authUserRevokeRole, .authUserList, .authRoleList,
                .authRoleAdd, .authRoleDelete, .authRoleGet, .clusterVersionSet, .downgradeVersionTest:
                .texts
            }
    }

    /// Returns the type of a field of this message, or nil if etcd does not know the field either.
    private func value(of field: Int) -> Value? {
        switch (self, field) {
        case (.range, 1...2), (.put, 1...2), (.deleteRange, 1...2), (.compare, 3), (.compare, 7), (.compare, 64),
            (.permission, 2...3), (.roleRevokePermission, 2...3):
            .bytes
        case (.range, 3...13), (.put, 3...6), (.deleteRange, 3), (.compare, 1...8), (.compaction, 1...2),
            (.leaseGrant, 1...2), (.leaseRevoke, 1), (.leaseCheckpoint, 1...2), (.alarm, 1...3), (.userOptions, 1),
            (.permission, 1), (.memberAttributes, 1), (.downgrade, 1):
            .number
        case (.txn, 1): .message(.compare)
        case (.txn, 2...3): .message(.operation)
        case (.operation, 1): .message(.range)
        case (.operation, 2): .message(.put)
        case (.operation, 3): .message(.deleteRange)
        case (.operation, 4): .message(.txn)
        case (.leaseCheckpoints, 1): .message(.leaseCheckpoint)
        case (.userAdd, 3): .message(.userOptions)
        case (.roleGrantPermission, 2): .message(.permission)
        case (.memberAttributes, 2): .message(.attributes)
        case (.texts, 1...3), (.userAdd, 1...4), (.roleGrantPermission, 1), (.roleRevokePermission, 1),
            (.attributes, 1...2), (.downgrade, 2):
            .text
        default: nil
        }
    }

    /// The maximum nesting depth of messages. Each nested transaction adds two levels. No member accepts a request this
    /// deep.
    private static let depthLimit = 300

    /// Checks an encoded message against this shape.
    /// - Returns: whether every version of etcd can decode the message. The result is false if a known field has the
    ///   wrong wire type: etcd 3.7 treats such a field as unknown and proposes the request with it, and older versions
    ///   exit.
    /// - Throws: if the bytes are not such a message.
    /// - Complexity: O(fields).
    func check(_ bytes: [UInt8], at range: Range<Int>, depth: Int = 0) throws(WireError) -> Bool {
        let span = bytes.span
        var cursor = WireCursor(range)
        var isReadable = true
        while let (field, value) = try cursor.next(in: span) {
            switch (self.value(of: field), value) {
            case (nil, _), (.number, .varint), (.bytes, .bytes): break
            case (.text, .bytes(let text)):
                if String(validating: bytes[text], as: UTF8.self) == nil { throw .outOfRange(field: field) }
            case (.message(let shape), .bytes(let content)):
                guard depth < Self.depthLimit else { throw .outOfRange(field: field) }
                if try !shape.check(bytes, at: content, depth: depth + 1) { isReadable = false }
            default: isReadable = false
            }
        }
        return isReadable
    }
}
