internal import MartletEtcdProto

/// The identifier of a lease.
public struct LeaseID: Sendable, Hashable, RawRepresentable, CustomStringConvertible {
    /// The number by which the server identifies the lease.
    public let rawValue: Int64

    /// Creates a lease ID from the server's number.
    public init(rawValue: Int64) { self.rawValue = rawValue }

    /// The ID in hexadecimal, as the command line tools show it.
    public var description: String { String(rawValue, radix: 16) }
}

/// A key with its value and metadata, as they were at one revision.
public struct KeyValue: Sendable, Hashable {
    /// The key, without the prefix of the client's namespace.
    public let key: ByteString
    /// The value stored under the key.
    public let value: ByteString
    /// The revision at which the key was created.
    public let createRevision: Int64
    /// The revision at which the key was last changed.
    public let modRevision: Int64
    /// The number of times that the key has been put since it was created.
    public let version: Int64
    /// The lease that the key is attached to, if any.
    public let lease: LeaseID?

    /// Creates an entry for use in a program's tests.
    public init(
        key: ByteString, value: ByteString, createRevision: Int64 = 1, modRevision: Int64 = 1, version: Int64 = 1,
        lease: LeaseID? = nil
    ) {
        self.key = key
        self.value = value
        self.lease = lease
        self.createRevision = createRevision
        self.modRevision = modRevision
        self.version = version
    }

    init(_ stored: Mvccpb_KeyValue, in namespace: ByteString) {
        key = ByteString(bytes: namespace.data.isEmpty ? stored.key : .init(stored.key.dropFirst(namespace.data.count)))
        value = ByteString(bytes: stored.value)
        createRevision = stored.createRevision
        modRevision = stored.modRevision
        version = stored.version
        lease = stored.lease == 0 ? nil : LeaseID(rawValue: stored.lease)
    }
}

/// The result of a limited range read: the first keys of the range, and the total count.
public struct Page: Sendable, Hashable {
    /// The entries that were read, sorted by key.
    public let entries: [KeyValue]
    /// The revision at which the entries were read.
    public let revision: Int64
    /// The number of keys in the whole range.
    public let count: Int

    /// Creates a page for use in a program's tests.
    public init(entries: [KeyValue], revision: Int64, count: Int? = nil) {
        self.entries = entries
        self.revision = revision
        self.count = count ?? entries.count
    }

    init(_ response: Etcdserverpb_RangeResponse, at revision: Int64?, in namespace: ByteString) {
        entries = response.kvs.map { KeyValue($0, in: namespace) }
        self.revision = revision.flatMap { $0 > 0 ? $0 : nil } ?? response.header.revision
        count = Int(clamping: response.count)
    }
}

/// Selects how up to date the result of a read must be.
public enum Consistency: Sendable {
    /// The read sees every write that was acknowledged before the read began.
    case linearizable
    /// One member answers the read from its own state without a quorum, so the result may be stale.
    case serializable
}
