internal import FoundationEssentials
package import MartletClient
internal import MartletEtcdProto
internal import MartletTLSCore
package import MartletUsage
internal import SwiftProtobuf

extension EtcdClient {
    /// Returns the keys that the roles of the client's own user let it read, ascending and without overlaps. Any user
    /// may ask for its own roles, also at etcd.
    /// - Parameter settings: the client's settings.
    /// - Returns: nil if the settings do not tell the user's name, as with a token.
    package func readableSpans(as settings: EtcdClient.Configuration) async throws -> [KeySpan]? {
        guard let user = try Self.user(of: settings), !user.isEmpty else { return nil }
        var spans: [KeySpan] = []
        for name in try await roles(of: user) {
            let role: Etcdserverpb_AuthRoleGetResponse = try await call(
                "Auth/RoleGet", Etcdserverpb_AuthRoleGetRequest.with { $0.role = name }, as: .retryable)
            for permission in role.perm where permission.permType != .write {
                spans.append(KeySpan(key: Array(permission.key), rangeEnd: Array(permission.rangeEnd)))
            }
        }
        return KeySpan.withoutOverlaps(spans)
    }

    /// Returns whether the endpoint is known to change the keys of requests, as a proxy with a namespace does. Roles
    /// name the keys of the members, so `spans` would then select other keys than the user's. The evidence is that the
    /// endpoint permits a read of the first key after them.
    /// - Parameter spans: the result of ``readableSpans(as:)``.
    package func renamesKeys(ofReadable spans: [KeySpan]) async throws -> Bool {
        guard let outside = spans.last?.end else { return false }
        do {
            _ = try await range((Data(outside), Data())) { $0.countOnly = true }
            return true
        } catch let error as ClientError where error.code == .permissionDenied {
            return false
        }
    }

    private static func user(of settings: EtcdClient.Configuration) throws -> String? {
        switch settings.credentials {
        case .password(let user, _): user
        case .token: nil
        case nil: try CertificateNames(file: settings.tls?.certificateFile ?? "")?.commonName
        }
    }
}
