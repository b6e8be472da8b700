internal import Base
internal import MartletApply
internal import MartletEtcdProto
internal import MartletMembership
internal import SwiftProtobuf

// These methods keep clear-text passwords out of the log. etcd 3.4 reads only the clear text of an entry, while later
// releases and Martlet prefer its hash.
extension MemberContext {
    /// The length of the text that stands in for a password. It covers the hash's digest, and fits into the 72 bytes
    /// that bcrypt takes.
    private static let placeholderLength: Int = 44

    /// Whether the cluster version is 3.4. It stays so after the last member of etcd 3.4 has gone, until the operator
    /// raises it.
    var hasClusterVersion34: Bool { applier.cluster.version?.majorMinor == SemanticVersion(major: 3, minor: 4) }

    /// Returns a change of users or roles as it is to be stored in the log. A password stays in clear text only if a
    /// member runs etcd 3.4.
    /// - Throws: ``EtcdError/memberMayNeedClearPassword`` if that cannot be told.
    func withoutClearPassword(_ kind: AuthOperation.Change, _ message: [UInt8]) throws(EtcdError) -> [UInt8] {
        do {
            if kind == .authUserAdd {
                var request = try Etcdserverpb_AuthUserAddRequest(serializedBytes: message)
                request.password = try loggedPassword(request.password, hash: request.hashedPassword)
                return try request.serializedBytes()
            }
            guard kind == .authUserChangePassword else { return message }
            var request = try Etcdserverpb_AuthUserChangePasswordRequest(serializedBytes: message)
            request.password = try loggedPassword(request.password, hash: request.hashedPassword)
            return try request.serializedBytes()
        } catch {
            throw error as? EtcdError ?? .malformedRequest
        }
    }

    /// Returns the text for the clear-text field of an entry that sets a password.
    private func loggedPassword(_ clear: String, hash: String) throws(EtcdError) -> String {
        if hash.isEmpty { return clear }
        if let version = applier.cluster.version, version >= ServerVersion.firstWithHashedPasswords { return "" }
        if !clear.isEmpty, try hasMemberOf34() { return clear }
        // A member of etcd 3.4 may still join or return, and apply this entry. An empty field would let anybody log in
        // there with the empty password, whereas a client cannot guess a part of the salted hash.
        return String(hash.suffix(Self.placeholderLength))
    }

    /// Returns whether another member ran etcd 3.4 when it last reported its version.
    private func hasMemberOf34() throws(EtcdError) -> Bool {
        let versions: [SemanticVersion?] = applier.cluster.members.filter { $0.id != localID }.map { member in
            peers.lastVersion(of: member.id).flatMap { try? SemanticVersion(parsing: $0) }
        }
        if versions.contains(where: { $0.map { $0 < ServerVersion.firstWithHashedPasswords } ?? false }) { return true }
        // A new cluster has no version until all its members have started, and must take passwords before that.
        if hasClusterVersion34, versions.contains(nil) { throw .memberMayNeedClearPassword }
        return false
    }
}

extension ServerVersion {
    /// The first release of etcd that reads a password's hash from a log entry.
    fileprivate static let firstWithHashedPasswords: SemanticVersion = SemanticVersion(major: 3, minor: 5)
}
