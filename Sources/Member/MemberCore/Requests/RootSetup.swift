internal import MartletAuth
package import MartletEtcdProto

/// How far the user `root` has been set up, at one point of the log. It is the response to ``AuthOperation/rootSetup``,
/// and never leaves the process.
package struct RootSetup: Sendable {
    /// Whether authentication has ever been enabled in the cluster, or in the one that it was restored from.
    package let wasEverEnabled: Bool
    package let hasUser: Bool
    /// Whether the user was added without a password, and so can never get one.
    package let takesNoPassword: Bool
    /// The bcrypt hash of the user's password, as text. It is empty if there is no password.
    package let passwordHash: [UInt8]
    /// Whether the role `root` exists.
    package let hasRole: Bool
    /// Whether the user has the role `root`.
    package let isRoleGranted: Bool

    init(_ auth: AuthStore) {
        let root: UserRecord? = auth.user(AuthStore.rootUser)
        wasEverEnabled = auth.hasStoredSwitch
        hasUser = root != nil
        takesNoPassword = root?.hasNoPassword ?? false
        passwordHash = root?.password ?? []
        hasRole = auth.role(AuthStore.rootRole) != nil
        isRoleGranted = root?.roles.contains(AuthStore.rootRole) ?? false
    }

    package init(encoded bytes: [UInt8]) throws(WireError) {
        let message: WireMessage = try WireMessage(bytes)
        wasEverEnabled = try message.bool(1)
        hasUser = try message.bool(2)
        takesNoPassword = try message.bool(3)
        passwordHash = try message.byteString(4)
        hasRole = try message.bool(5)
        isRoleGranted = try message.bool(6)
    }

    func append(to out: inout [UInt8]) {
        Wire.appendVarintField(1, wasEverEnabled ? 1 : 0, to: &out)
        Wire.appendVarintField(2, hasUser ? 1 : 0, to: &out)
        Wire.appendVarintField(3, takesNoPassword ? 1 : 0, to: &out)
        Wire.appendBytesField(4, passwordHash, to: &out)
        Wire.appendVarintField(5, hasRole ? 1 : 0, to: &out)
        Wire.appendVarintField(6, isRoleGranted ? 1 : 0, to: &out)
    }
}
