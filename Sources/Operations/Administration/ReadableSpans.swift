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

    private static func user(of settings: EtcdClient.Configuration) throws -> String? {
        switch settings.credentials {
        case .password(let user, _): user
        case .token: nil
        case nil: try CertificateNames(file: settings.tls?.certificateFile ?? "")?.commonName
        }
    }
}
