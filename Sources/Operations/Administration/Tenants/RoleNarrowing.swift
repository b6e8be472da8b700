internal import Base
internal import FoundationEssentials
internal import MartletClient
internal import MartletEtcdProto
internal import MartletTenancy
internal import SwiftProtobuf

/// The grants and revocations that take tenants' prefixes from a role. Call `apply`, or print `command`.
///
/// The grants come first, so that the role's users never lack a right that they are to keep, and an interrupted change
/// can be planned again without a loss.
struct RoleNarrowing: Sendable {
    private let role: String
    private var grants: [Authpb_Permission] = []
    private var revocations: [Authpb_Permission] = []

    /// Plans to revoke each permission that reaches one of `tenants`.
    /// - Parameter remainder: returns the parts of such a permission that the role keeps.
    init(of role: RolePermissions, awayFrom tenants: [Tenant], remainder: (Authpb_Permission) -> [Authpb_Permission]) {
        self.role = role.name
        func isRevoked(_ held: Authpb_Permission) -> Bool { tenants.contains { held.part(inside: $0) != nil } }
        let kept: [Authpb_Permission] = role.all.filter { !isRevoked($0) }
        for permission in role.all where isRevoked(permission) {
            if !revocations.contains(where: permission.hasSameKeys) { revocations.append(permission) }
            for var part in remainder(permission) {
                let held: [Authpb_Permission] = kept + grants
                if held.contains(where: { $0.includes(part) }) { continue }
                // A grant replaces the permission for the same keys, so it has to allow what that one does too.
                if held.contains(where: part.hasSameKeys) { part.permType = .readwrite }
                grants.append(part)
            }
        }
    }

    func apply(at client: EtcdClient) async throws {
        for permission in grants {
            let request: Etcdserverpb_AuthRoleGrantPermissionRequest = .with {
                $0.name = role
                $0.perm = permission
            }
            let _: Etcdserverpb_AuthRoleGrantPermissionResponse = try await client.call(
                "Auth/RoleGrantPermission", request, as: .change)
        }
        for permission in revocations {
            let request: Etcdserverpb_AuthRoleRevokePermissionRequest = .with {
                $0.role = role
                $0.key = permission.key
                $0.rangeEnd = permission.rangeEnd
            }
            let _: Etcdserverpb_AuthRoleRevokePermissionResponse = try await client.call(
                "Auth/RoleRevokePermission", request, as: .change)
        }
    }

    /// The change as one line for a shell.
    var command: String {
        let granting: [String] = grants.map { permission in
            let type: String =
                permission.permType == .read ? "read" : permission.permType == .write ? "write" : "readwrite"
            return Self.command("grant-permission", [role, type], for: permission)
        }
        let revoking: [String] = revocations.map { Self.command("revoke-permission", [role], for: $0) }
        return (granting + revoking).joined(separator: " && ")
    }

    private static func command(_ verb: String, _ operands: [String], for permission: Authpb_Permission) -> String {
        // No argument can hold a zero byte. The commands take the empty word for the first key.
        var keys: [Data] = [permission.key == Data([0]) ? Data() : permission.key]
        var words: [String] = ["martletctl", "role", verb]
        if permission.rangeEnd == Data([0]) {
            words.append("--from-key")
        } else if permission.rangeEnd == KeyRange.prefix(ByteString(bytes: keys[0])).bounds().end {
            words.append("--prefix")
        } else if !permission.rangeEnd.isEmpty {
            keys.append(permission.rangeEnd)
        }
        if keys.contains(where: { $0.first == UInt8(ascii: "-") }) { words.append("--") }
        words += operands.map { ShellWord.quote($0) }
        words += keys.map { ShellWord.quote(bytes: Array($0)) }
        return words.joined(separator: " ")
    }
}

extension Authpb_Permission {
    fileprivate func hasSameKeys(as other: Authpb_Permission) -> Bool { key == other.key && rangeEnd == other.rangeEnd }
}
