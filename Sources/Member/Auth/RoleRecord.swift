internal import Base
public import MartletEtcdProto
internal import MartletMVCC

/// A role as stored in bucket `authRoles`: `authpb.Role`. Grants and revocations change its permissions by etcd's
/// rules, because all members must store the same record.
public struct RoleRecord: Sendable, Equatable {
    public let name: [UInt8]
    /// The role's permissions, ascending by key. Those with equal keys are in the order that ``PermissionOrder`` gives.
    public private(set) var permissions: [Permission]
    /// About the size of ``encoded``, known without encoding the role.
    private(set) var estimatedBytes: Int
    /// Whether no two permissions have the same key. Only one order is possible then, so a grant needs no sort.
    private var hasDistinctKeys: Bool

    public init(name: [UInt8], permissions: [Permission] = []) {
        self.name = name
        self.permissions = permissions
        estimatedBytes = permissions.reduce(name.count) { $0 + Self.estimatedBytes(of: $1) }
        hasDistinctKeys = zip(permissions, permissions.dropFirst()).allSatisfy { precedes($0.key, $1.key) }
    }

    public init(decoding bytes: [UInt8]) throws(WireError) {
        let message = try WireMessage(bytes)
        self.init(name: try message.byteString(1), permissions: try message.messages(2).map(Permission.init))
    }

    public var encoded: [UInt8] {
        var out: [UInt8] = []
        out.reserveCapacity(estimatedBytes)
        if !name.isEmpty { Wire.appendBytesField(1, name, to: &out) }
        var fields: [UInt8] = []
        for permission in permissions {
            fields.removeAll(keepingCapacity: true)
            permission.append(to: &fields)
            Wire.appendBytesField(2, fields, to: &out)
        }
        return out
    }

    /// Returns the positions of the permissions whose range begins with `key`. If there is none, the empty result lies
    /// where such a permission belongs. O(log n).
    func positions(of key: [UInt8]) -> Range<Int> {
        let first = partitionPoint(of: permissions) { precedes($0.key, key) }
        return first..<max(first, partitionPoint(of: permissions) { !precedes(key, $0.key) })
    }

    /// Returns the position of the permission whose kind a grant changes, or nil if the grant adds a permission.
    ///
    /// etcd looks only at the first permission with the grant's key. If the same range stands at a later position, etcd
    /// adds the range again, and the role keeps the rights that it had.
    func permissionReplaced(by granted: Permission) -> Int? {
        positions(of: granted.key).first.flatMap { permissions[$0].rangeEnd == granted.rangeEnd ? $0 : nil }
    }

    /// Adds a permission, or changes the kind of the one that it replaces.
    package mutating func grant(_ granted: Permission) {
        if let held = permissionReplaced(by: granted) {
            permissions[held].kind = granted.kind
            return
        }
        let place = positions(of: granted.key)
        estimatedBytes += Self.estimatedBytes(of: granted)
        hasDistinctKeys = hasDistinctKeys && place.isEmpty
        if hasDistinctKeys {
            permissions.insert(granted, at: place.lowerBound)
        } else {
            permissions.append(granted)
            PermissionOrder.sort(&permissions)
        }
    }

    /// Whether the role has a permission for exactly this range.
    func hasPermission(key: [UInt8], rangeEnd: [UInt8]) -> Bool {
        permissions[positions(of: key)].contains { $0.rangeEnd == rangeEnd }
    }

    /// Removes every permission for exactly this range.
    package mutating func revoke(key: [UInt8], rangeEnd: [UInt8]) {
        let place = positions(of: key)
        for position in place.reversed() where permissions[position].rangeEnd == rangeEnd {
            estimatedBytes -= Self.estimatedBytes(of: permissions.remove(at: position))
        }
        // Recompute `hasDistinctKeys`, because this may have been the last key with several permissions.
        if place.count > 1 { self = RoleRecord(name: name, permissions: permissions) }
    }

    /// Estimates a permission's encoded size: its two keys, plus eight bytes for the kind, tags and lengths.
    private static func estimatedBytes(of permission: Permission) -> Int {
        permission.key.count + permission.rangeEnd.count + 8
    }
}
