internal import Base
public import MartletEtcdProto

/// A user as stored in bucket `authUsers`: `authpb.User`. Format: docs/formats/backend.md, "Buckets".
public struct UserRecord: Sendable, Equatable {
    public var name: [UInt8]
    /// The bcrypt hash of the password as text, which is empty for a user without a password.
    public var password: [UInt8]
    /// The names of the user's roles, ascending and without duplicates.
    public var roles: [[UInt8]]
    /// Whether the user has no password, and may authenticate only with a certificate.
    public var hasNoPassword: Bool
    /// Whether the stored record has an `options` field. This is preserved because members compare the encoded bytes.
    var hasOptions: Bool

    public init(
        name: [UInt8], password: [UInt8] = [], roles: [[UInt8]] = [], hasNoPassword: Bool = false,
        hasOptions: Bool = true
    ) {
        self.name = name
        self.password = password
        self.roles = roles
        self.hasNoPassword = hasNoPassword
        self.hasOptions = hasOptions
    }

    public init(decoding bytes: [UInt8]) throws(WireError) {
        let message = try WireMessage(bytes)
        let options = try message.message(4)
        self.init(
            name: try message.byteString(1), password: try message.byteString(2), roles: try message.byteStrings(3),
            hasNoPassword: try options?.bool(1) ?? false, hasOptions: options != nil)
    }

    public var encoded: [UInt8] {
        var out: [UInt8] = []
        if !name.isEmpty { Wire.appendBytesField(1, name, to: &out) }
        if !password.isEmpty { Wire.appendBytesField(2, password, to: &out) }
        for role in roles { Wire.appendBytesField(3, role, to: &out) }
        if hasOptions { Wire.appendBytesField(4, hasNoPassword ? [0x08, 0x01] : [], to: &out) }
        return out
    }
}

/// A permission of a role for a key or a range of keys: `authpb.Permission`.
public struct Permission: Sendable, Equatable {
    /// The access that a permission grants. Unknown values are stored unchanged and grant no access.
    public struct Kind: RawRepresentable, Sendable, Hashable {
        public var rawValue: UInt64

        public init(rawValue: UInt64) { self.rawValue = rawValue }

        public static let read = Kind(rawValue: 0)
        public static let write = Kind(rawValue: 1)
        public static let readWrite = Kind(rawValue: 2)

        var allowsReads: Bool { self == .read || self == .readWrite }
        var allowsWrites: Bool { self == .write || self == .readWrite }
    }

    public var kind: Kind
    public var key: [UInt8]
    /// The end of the range, which is empty for the single key, and `[0]` for all keys from `key` on.
    public var rangeEnd: [UInt8]

    public init(kind: Kind, key: [UInt8], rangeEnd: [UInt8] = []) {
        self.kind = kind
        self.key = key
        self.rangeEnd = rangeEnd
    }

    /// Whether the range contains any key.
    var holdsKeys: Bool { !key.isEmpty && (rangeEnd.isEmpty || rangeEnd == [0] || precedes(key, rangeEnd)) }

    init(_ message: WireMessage) throws(WireError) {
        self.init(
            kind: Kind(rawValue: try message.unsigned(1)), key: try message.byteString(2),
            rangeEnd: try message.byteString(3))
    }

    /// The permission that clients see for the role `root`.
    public static let everything = Permission(kind: .readWrite, key: [], rangeEnd: [0])

    /// The permission encoded as an `authpb.Permission`.
    public var encoded: [UInt8] {
        var out: [UInt8] = []
        append(to: &out)
        return out
    }

    func append(to out: inout [UInt8]) {
        if kind != .read { Wire.appendVarintField(1, kind.rawValue, to: &out) }
        if !key.isEmpty { Wire.appendBytesField(2, key, to: &out) }
        if !rangeEnd.isEmpty { Wire.appendBytesField(3, rangeEnd, to: &out) }
    }
}
