internal import FoundationEssentials
internal import MartletClient
internal import MartletEtcdProto
internal import SwiftProtobuf

/// What one member's users, roles and rights mean. Their stored bytes differ between healthy members of etcd.
package struct AccessRules: Equatable, Sendable {
    /// Calls that are under way at a time.
    private static let maxInFlight: Int = 32

    /// Nil at etcd 3.4, which does not tell.
    package var isEnabled: Bool?
    /// The number of changes, which alone shows another password; nil at etcd 3.4.
    package var revision: UInt64?
    /// The roles of each user. Names are bytes: `String` takes different spellings of an accent for equal.
    package var users: [[UInt8]: Set<[UInt8]>] = [:]
    /// The permissions of each role, encoded.
    package var roles: [[UInt8]: Set<[UInt8]>] = [:]

    package init() {}

    /// Reads them from the one member that the client has. With authentication that needs the user root.
    init(at client: EtcdClient) async throws {
        do {
            let status: Etcdserverpb_AuthStatusResponse = try await client.call(
                "Auth/AuthStatus", Etcdserverpb_AuthStatusRequest(), as: .repeatable)
            isEnabled = status.enabled
            revision = status.authRevision
        } catch let error as ClientError where error.answer == .anyUnknownMethod {}
        let userList: Etcdserverpb_AuthUserListResponse = try await client.call(
            "Auth/UserList", Etcdserverpb_AuthUserListRequest(), as: .repeatable)
        users = try await Self.read(userList.users) { name in
            let user: Etcdserverpb_AuthUserGetResponse = try await client.call(
                "Auth/UserGet", Etcdserverpb_AuthUserGetRequest.with { $0.name = name }, as: .repeatable)
            return user.roles.map { Array($0.utf8) }
        }
        let roleList: Etcdserverpb_AuthRoleListResponse = try await client.call(
            "Auth/RoleList", Etcdserverpb_AuthRoleListRequest(), as: .repeatable)
        // The role root may do everything, whatever a release lists for it.
        roles = try await Self.read(roleList.roles.filter { $0 != "root" }) { name in
            let role: Etcdserverpb_AuthRoleGetResponse = try await client.call(
                "Auth/RoleGet", Etcdserverpb_AuthRoleGetRequest.with { $0.role = name }, as: .repeatable)
            return try role.perm.map { try $0.serializedBytes() }
        }
    }

    private static func read(_ names: [String], _ get: @escaping @Sendable (String) async throws -> [[UInt8]])
        async throws -> [[UInt8]: Set<[UInt8]>]
    {
        try await withThrowingTaskGroup(of: (name: String, items: [[UInt8]]).self) { group in
            var found: [[UInt8]: Set<[UInt8]>] = [:]
            for (index, name) in names.enumerated() {
                if index >= maxInFlight, let done = try await group.next() {
                    found[Array(done.name.utf8)] = Set(done.items)
                }
                group.addTask {
                    let items: [[UInt8]] = try await get(name)
                    return (name, items)
                }
            }
            for try await done in group { found[Array(done.name.utf8)] = Set(done.items) }
            return found
        }
    }

    /// The first thing that differs; nil if they mean the same.
    /// - Parameter isSameRelease: releases of etcd do not count the same requests as changes.
    func difference(from other: AccessRules, isSameRelease: Bool) -> String? {
        if let own = isEnabled, let others = other.isEnabled, own != others { return "whether authentication is on" }
        for (kind, own, others) in [("user", users, other.users), ("role", roles, other.roles)] {
            let names: [[UInt8]] = Set(own.keys).union(others.keys).filter { own[$0] != others[$0] }
            if let first = names.min(by: { $0.lexicographicallyPrecedes($1) }) {
                return "the \(kind) \(String(decoding: first, as: UTF8.self).debugDescription)"
            }
        }
        return isSameRelease && revision != other.revision ? "the number of changes, as of a password" : nil
    }
}
