/// A `PutRequest`, decoded in place: key and value are offsets into the message's bytes.
@available(macOS 26, iOS 26, tvOS 26, watchOS 26, visionOS 26, *)
public struct PutCommand: Sendable, Equatable {
    public var key = 0..<0
    public var value = 0..<0
    public var lease: Int64 = 0
    public var returnsPrevious = false
    public var ignoresValue = false
    public var ignoresLease = false
    public private(set) var form = WireForm.canonical

    public init() {}

    /// Decodes the message at `range` of `bytes`.
    public init(_ bytes: [UInt8], at range: Range<Int>) throws(WireError) { try self.init(bytes.span, at: range) }

    public init(_ bytes: [UInt8]) throws(WireError) { try self.init(bytes.span, at: bytes.indices) }

    init(_ bytes: Span<UInt8>, at range: Range<Int>) throws(WireError) {
        var reader = FieldReader(range)
        while let (field, wire) = try reader.next(in: bytes) {
            switch field {
            case 1: reader.read(wire, field, into: &key)
            case 2: reader.read(wire, field, into: &value)
            case 3: reader.read(wire, field, into: &lease)
            case 4: reader.read(wire, field, into: &returnsPrevious)
            case 5: reader.read(wire, field, into: &ignoresValue)
            case 6: reader.read(wire, field, into: &ignoresLease)
            default: reader.readUnknown()
            }
        }
        form = reader.form
    }

    /// Validates the request with etcd's checks, in etcd's order.
    public func check() throws(EtcdError) {
        if key.isEmpty { throw .emptyKey }
        if ignoresValue && !value.isEmpty { throw .valueProvided }
        if ignoresLease && lease != 0 { throw .leaseProvided }
    }
}

/// A `DeleteRangeRequest`, decoded in place: its keys are offsets into the message's bytes.
@available(macOS 26, iOS 26, tvOS 26, watchOS 26, visionOS 26, *)
public struct DeleteRangeCommand: Sendable, Equatable {
    public var key = 0..<0
    public var rangeEnd = 0..<0
    public var returnsPrevious = false
    public private(set) var form = WireForm.canonical

    public init() {}

    /// Decodes the message at `range` of `bytes`.
    public init(_ bytes: [UInt8], at range: Range<Int>) throws(WireError) { try self.init(bytes.span, at: range) }

    public init(_ bytes: [UInt8]) throws(WireError) { try self.init(bytes.span, at: bytes.indices) }

    init(_ bytes: Span<UInt8>, at range: Range<Int>) throws(WireError) {
        var reader = FieldReader(range)
        while let (field, value) = try reader.next(in: bytes) {
            switch field {
            case 1: reader.read(value, field, into: &key)
            case 2: reader.read(value, field, into: &rangeEnd)
            case 3: reader.read(value, field, into: &returnsPrevious)
            default: reader.readUnknown()
            }
        }
        form = reader.form
    }

    /// Validates the request as etcd does: the key must not be empty.
    public func check() throws(EtcdError) {
        if key.isEmpty { throw .emptyKey }
    }
}

/// A decoded `CompactionRequest`, which asks to remove the history before `revision`.
@available(macOS 26, iOS 26, tvOS 26, watchOS 26, visionOS 26, *)
public struct CompactionCommand: Sendable, Equatable {
    public var revision: Int64 = 0
    /// Whether the response waits until the history has been removed from the receiving member's backend file.
    public var isPhysical = false
    public private(set) var form = WireForm.canonical

    public init() {}

    /// Decodes the message at `range` of `bytes`.
    public init(_ bytes: [UInt8], at range: Range<Int>) throws(WireError) {
        var reader = FieldReader(range)
        while let (field, value) = try reader.next(in: bytes.span) {
            switch field {
            case 1: reader.read(value, field, into: &revision)
            case 2: reader.read(value, field, into: &isPhysical)
            default: reader.readUnknown()
            }
        }
        form = reader.form
    }

    public init(_ bytes: [UInt8]) throws(WireError) { try self.init(bytes, at: bytes.indices) }
}

/// A decoded `AlarmRequest`, which lists, raises or clears alarms.
@available(macOS 26, iOS 26, tvOS 26, watchOS 26, visionOS 26, *)
public struct AlarmCommand: Sendable, Equatable {
    public enum Action: Sendable, Equatable {
        case get
        case activate
        case deactivate
        /// An enum number that is not defined. Such a request has no effect.
        case unknown
    }

    public var action = Action.get
    public var member: UInt64 = 0
    /// The raw number of the `AlarmType`, which may be one that this version does not know.
    public var alarm: Int32 = 0
    public private(set) var form = WireForm.canonical

    public init() {}

    /// Decodes the message at `range` of `bytes`.
    public init(_ bytes: [UInt8], at range: Range<Int>) throws(WireError) {
        var reader = FieldReader(range)
        var number = Int32(0)
        var member = Int64(0)
        while let (field, value) = try reader.next(in: bytes.span) {
            switch field {
            case 1: reader.read(value, field, into: &number)
            case 2: reader.read(value, field, into: &member)
            case 3: reader.read(value, field, into: &alarm)
            default: reader.readUnknown()
            }
        }
        switch number {
        case 0: action = .get
        case 1: action = .activate
        case 2: action = .deactivate
        default: action = .unknown
        }
        self.member = UInt64(bitPattern: member)
        form = reader.form
    }

    public init(_ bytes: [UInt8]) throws(WireError) { try self.init(bytes, at: bytes.indices) }
}
