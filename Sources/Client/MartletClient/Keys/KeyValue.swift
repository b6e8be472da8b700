internal import MartletEtcdProto

/// The name of a lease.
public struct LeaseID: Sendable, Hashable, RawRepresentable, CustomStringConvertible {
    /// The number that the server knows it by.
    public let rawValue: Int64

    /// The lease with this number.
    public init(rawValue: Int64) { self.rawValue = rawValue }

    /// In hexadecimal, as the tools show it.
    public var description: String { String(rawValue, radix: 16) }
}

/// A key as it was at one revision.
public struct KeyValue: Sendable, Hashable {
    /// Without the client's namespace.
    public let key: ByteString
    /// Its value.
    public let value: ByteString
    /// The revision that created it.
    public let createRevision: Int64
    /// The revision that changed it last.
    public let modRevision: Int64
    /// How often it has been put since it was created.
    public let version: Int64
    /// The lease that it ends with.
    public let lease: LeaseID?

    /// A value for tests of a program.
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

/// The first keys of a range.
public struct Page: Sendable, Hashable {
    /// In the order of their keys.
    public let entries: [KeyValue]
    /// The revision at which they were read.
    public let revision: Int64
    /// The number of keys in the whole range.
    public let count: Int

    /// A value for tests of a program.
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

/// How new the result of a read is.
public enum Consistency: Sendable {
    /// It has every change that was acknowledged before the read began.
    case linearizable
    /// It is what one member has, which answers without a quorum.
    case serializable
}
