public import Base
public import MartletEtcdProto
public import MartletMVCC

/// The user of a request and the auth revision at which the user was authenticated. Entries contain it in their header.
public struct ClientIdentity: Sendable, Equatable {
    /// The user's name, which is empty if the request has no user.
    public var user: [UInt8]
    public var revision: UInt64

    public init(user: [UInt8] = [], revision: UInt64 = 0) {
        self.user = user
        self.revision = revision
    }

    /// A client without credentials.
    public static let anonymous = ClientIdentity()
}

// These methods check permissions. All requests pass while authentication is disabled.
extension AuthStore {
    /// Checks that the user has the role `root`, which administration requires.
    public mutating func checkAdministrator(_ identity: ClientIdentity) throws(EtcdError) {
        guard isEnabled else { return }
        guard !identity.user.isEmpty else { throw .userEmpty }
        guard user(identity.user) != nil else { throw .userNotFound }
        guard rights(of: identity.user).isRoot else { throw .permissionDenied }
    }

    /// Checks that the client has credentials. They may be older than the last change of users and roles. As in etcd, a
    /// certificate without a common name passes, although it names no user and so has no rights.
    public func checkUser(_ identity: ClientIdentity) throws(EtcdError) {
        guard !isEnabled || identity != .anonymous else { throw .userEmpty }
    }

    /// Checks that the client has credentials and that their auth revision is current.
    public func checkIdentity(_ identity: ClientIdentity) throws(EtcdError) {
        guard isEnabled else { return }
        try checkUser(identity)
        guard identity.revision >= revision else { throw .oldAuthRevision }
    }

    public mutating func checkRead(
        _ identity: ClientIdentity, _ range: @autoclosure () -> KeyRange
    ) throws(EtcdError) {
        guard isEnabled else { return }
        try checkIdentity(identity)
        guard rights(of: identity.user).mayRead(range()) else { throw .permissionDenied }
    }

    public mutating func checkWrite(
        _ identity: ClientIdentity, _ range: @autoclosure () -> KeyRange
    ) throws(EtcdError) {
        guard isEnabled else { return }
        try checkIdentity(identity)
        guard rights(of: identity.user).mayWrite(range()) else { throw .permissionDenied }
    }

    private mutating func checkRead(_ identity: ClientIdentity, key: ArraySlice<UInt8>) throws(EtcdError) {
        try checkIdentity(identity)
        guard rights(of: identity.user).mayRead(key: key) else { throw .permissionDenied }
    }

    private mutating func checkWrite(_ identity: ClientIdentity, key: ArraySlice<UInt8>) throws(EtcdError) {
        try checkIdentity(identity)
        guard rights(of: identity.user).mayWrite(key: key) else { throw .permissionDenied }
    }

    // MARK: Whole requests

    public mutating func check(
        _ command: RangeCommand, in bytes: [UInt8], _ identity: ClientIdentity
    ) throws(EtcdError) {
        guard isEnabled else { return }
        if command.rangeEnd.isEmpty { return try checkRead(identity, key: bytes[command.key]) }
        try checkRead(identity, KeyRange(bytes, command.key, command.rangeEnd))
    }

    /// A function that tells whether all keys of a lease lie in the given ranges, which are disjoint and ascending.
    public typealias LeasedKeys = (LeaseID, [KeyRange]) -> Bool

    /// Checks that the user may execute a put.
    /// - Parameter leased: tells whether all keys of the put's lease lie in given ranges. The user needs write
    ///   permission for all those keys, because a user who attaches a key to a lease can cause them to be deleted.
    public mutating func check(
        _ command: PutCommand, in bytes: [UInt8], _ identity: ClientIdentity, leased: LeasedKeys
    ) throws(EtcdError) {
        guard isEnabled else { return }
        let key = bytes[command.key]
        try checkWrite(identity, key: key)
        if command.lease != 0 {
            let rights = rights(of: identity.user)
            guard rights.isRoot || leased(LeaseID(command.lease), rights.writes.ranges) else { throw .permissionDenied }
        }
        if command.returnsPrevious { try checkRead(identity, key: key) }
    }

    /// Checks that the user may delete the keys of a lease by revoking it, or with `onlyReads` read them. An
    /// administrator passes at any auth revision, because a leader revokes expired leases as root.
    public mutating func check(
        keysOf lease: LeaseID, onlyReads: Bool = false, _ identity: ClientIdentity, leased: LeasedKeys
    ) throws(EtcdError) {
        guard isEnabled, case let rights = rights(of: identity.user), !rights.isRoot, !leased(lease, []) else { return }
        try checkIdentity(identity)
        guard leased(lease, onlyReads ? rights.reads.ranges : rights.writes.ranges) else { throw .permissionDenied }
    }

    /// Checks that the user may see that these keys are attached to a lease. An administrator passes at any auth
    /// revision.
    public mutating func checkRead(
        ofKeys keys: @autoclosure () -> [[UInt8]], _ identity: ClientIdentity
    ) throws(EtcdError) {
        guard isEnabled, !rights(of: identity.user).isRoot else { return }
        for key in keys() { try checkRead(identity, key: key[...]) }
    }

    public mutating func check(
        _ command: DeleteRangeCommand, in bytes: [UInt8], _ identity: ClientIdentity
    ) throws(EtcdError) {
        guard isEnabled else { return }
        let range = KeyRange(bytes, command.key, command.rangeEnd)
        try checkWrite(identity, range)
        if command.returnsPrevious { try checkRead(identity, range) }
    }

    /// Checks that the user may execute a transaction. Compares count as reads. Both branches are checked, whichever is
    /// executed, including nested transactions.
    public mutating func check(
        _ command: TxnCommand, in bytes: [UInt8], _ identity: ClientIdentity, leased: LeasedKeys
    ) throws(EtcdError) {
        guard isEnabled else { return }
        try checkIdentity(identity)
        for compare in command.compares { try checkRead(identity, KeyRange(bytes, compare.key, compare.rangeEnd)) }
        for operation in command.operations {
            switch operation {
            case .range(let range): try check(range, in: bytes, identity)
            case .put(let put): try check(put, in: bytes, identity, leased: leased)
            case .deleteRange(let delete): try check(delete, in: bytes, identity)
            case .txn, .empty: break
            }
        }
    }
}

extension KeyRange {
    fileprivate init(_ bytes: [UInt8], _ key: Range<Int>, _ rangeEnd: Range<Int>) {
        self.init(key: Array(bytes[key]), rangeEnd: Array(bytes[rangeEnd]))
    }
}
