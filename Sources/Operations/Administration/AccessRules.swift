internal import FoundationEssentials
internal import MartletClient
internal import MartletEtcdProto
internal import SwiftProtobuf

/// One member's users, roles and permissions, in a form that can be compared with another member's. The stored bytes
/// cannot be compared, because they differ between healthy members of etcd.
package struct AccessRules: Equatable, Sendable {
    /// The maximum number of requests in flight while users or roles are read.
    private static let maxInFlight: Int = 32

    /// Whether authentication is enabled, or nil for etcd 3.4, which does not report that.
    package var isEnabled: Bool?
    /// The auth revision, or nil for etcd 3.4. It counts the changes, and is the only sign of a different password.
    package var revision: UInt64?
    /// The roles of each user. Names are bytes, because `String` treats different encodings of an accented letter as
    /// equal.
    package var users: [[UInt8]: Set<[UInt8]>] = [:]
    /// The encoded permissions of each role.
    package var roles: [[UInt8]: Set<[UInt8]>] = [:]

    package init() {}

    /// Reads the users and roles from the single member that `client` connects to. If authentication is enabled, this
    /// needs the user root.
    init(at client: EtcdClient) async throws {
        do {
            let status: Etcdserverpb_AuthStatusResponse = try await client.call(
                "Auth/AuthStatus", Etcdserverpb_AuthStatusRequest(), as: .retryable)
            isEnabled = status.enabled
            revision = status.authRevision
        } catch let error as ClientError where error.answer == .anyUnknownMethod {}
        let userList: Etcdserverpb_AuthUserListResponse = try await client.call(
            "Auth/UserList", Etcdserverpb_AuthUserListRequest(), as: .retryable)
        users = try await Self.read(userList.users) { name in
            let user: Etcdserverpb_AuthUserGetResponse = try await client.call(
                "Auth/UserGet", Etcdserverpb_AuthUserGetRequest.with { $0.name = name }, as: .retryable)
            return Set(user.roles.map { Array($0.utf8) })
        }
        let roleList: Etcdserverpb_AuthRoleListResponse = try await client.call(
            "Auth/RoleList", Etcdserverpb_AuthRoleListRequest(), as: .retryable)
        // The role root is skipped, because it may do everything, whatever permissions a release lists for it.
        roles = try await Self.read(roleList.roles.filter { $0 != "root" }) { name in
            let role: Etcdserverpb_AuthRoleGetResponse = try await client.call(
                "Auth/RoleGet", Etcdserverpb_AuthRoleGetRequest.with { $0.role = name }, as: .retryable)
            return Set(try role.perm.map { try $0.serializedBytes() })
        }
    }

    /// Calls `get` for each user or role, several at a time, and returns the results by the bytes of the names.
    static func read<Item: Sendable>(_ names: [String], _ get: @escaping @Sendable (String) async throws -> Item)
        async throws -> [[UInt8]: Item]
    {
        try await withThrowingTaskGroup(of: (name: String, item: Item).self) { group in
            var found: [[UInt8]: Item] = [:]
            for (index, name) in names.enumerated() {
                if index >= maxInFlight, let done = try await group.next() { found[Array(done.name.utf8)] = done.item }
                group.addTask {
                    let item: Item = try await get(name)
                    return (name, item)
                }
            }
            for try await done in group { found[Array(done.name.utf8)] = done.item }
            return found
        }
    }

    /// Describes the first difference from `other`, or returns nil if both grant the same access.
    /// - Parameter isSameRelease: whether both members run the same release. Auth revisions are compared only then,
    ///   because releases of etcd differ in which requests raise them.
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
