/// A `RangeRequest`, decoded in place: keys are offsets into the message's bytes.
@available(macOS 26, iOS 26, tvOS 26, watchOS 26, visionOS 26, *)
public struct RangeCommand: Sendable, Equatable {
    public enum SortOrder: Sendable, Equatable {
        case none
        case ascending
        case descending
        /// An enum number that is not defined. It is interpreted as "do not sort".
        case unknown
    }

    public enum SortTarget: Sendable, Equatable {
        case key
        case version
        case createRevision
        case modRevision
        case value
        case unknown
    }

    public var key = 0..<0
    public var rangeEnd = 0..<0
    public var limit: Int64 = 0
    public var revision: Int64 = 0
    public var sortOrder = SortOrder.none
    public var sortTarget = SortTarget.key
    public var isSerializable = false
    public var keysOnly = false
    public var countOnly = false
    public var minModRevision: Int64 = 0
    public var maxModRevision: Int64 = 0
    public var minCreateRevision: Int64 = 0
    public var maxCreateRevision: Int64 = 0
    public private(set) var form = WireForm.canonical

    public init() {}

    /// Decodes the message at `range` of `bytes`.
    public init(_ bytes: [UInt8], at range: Range<Int>) throws(WireError) { try self.init(bytes.span, at: range) }

    public init(_ bytes: [UInt8]) throws(WireError) { try self.init(bytes.span, at: bytes.indices) }

    init(_ bytes: Span<UInt8>, at range: Range<Int>) throws(WireError) {
        var reader = FieldReader(range)
        var order = Int32(0)
        var target = Int32(0)
        while let (field, value) = try reader.next(in: bytes) {
            switch field {
            case 1: reader.read(value, field, into: &key)
            case 2: reader.read(value, field, into: &rangeEnd)
            case 3: reader.read(value, field, into: &limit)
            case 4: reader.read(value, field, into: &revision)
            case 5: reader.read(value, field, into: &order)
            case 6: reader.read(value, field, into: &target)
            case 7: reader.read(value, field, into: &isSerializable)
            case 8: reader.read(value, field, into: &keysOnly)
            case 9: reader.read(value, field, into: &countOnly)
            case 10: reader.read(value, field, into: &minModRevision)
            case 11: reader.read(value, field, into: &maxModRevision)
            case 12: reader.read(value, field, into: &minCreateRevision)
            case 13: reader.read(value, field, into: &maxCreateRevision)
            default: reader.readUnknown()
            }
        }
        if order != 0 { sortOrder = SortOrder(number: order) }
        if target != 0 { sortTarget = SortTarget(number: target) }
        form = reader.form
    }

    /// Whether results are filtered by revision.
    public var hasFilter: Bool {
        minModRevision != 0 || maxModRevision != 0 || minCreateRevision != 0 || maxCreateRevision != 0
    }

    /// Validates the request with etcd's checks, in etcd's order.
    public func check() throws(EtcdError) {
        if key.isEmpty { throw .emptyKey }
        if sortOrder == .unknown || sortTarget == .unknown { throw .invalidSortOption }
    }

    /// Validates a `RangeStream` request with etcd's checks. etcd accepts a sort target other than the key only if
    /// there is no sort order.
    public func checkStream() throws(EtcdError) {
        try check()
        guard sortOrder == .none || (sortTarget == .key && sortOrder == .ascending) else { throw .streamCannotSort }
        if hasFilter { throw .streamCannotFilter }
    }
}

@available(macOS 26, iOS 26, tvOS 26, watchOS 26, visionOS 26, *)
extension RangeCommand.SortOrder {
    fileprivate init(number: Int32) {
        switch number {
        case 0: self = .none
        case 1: self = .ascending
        case 2: self = .descending
        default: self = .unknown
        }
    }
}

@available(macOS 26, iOS 26, tvOS 26, watchOS 26, visionOS 26, *)
extension RangeCommand.SortTarget {
    fileprivate init(number: Int32) {
        switch number {
        case 0: self = .key
        case 1: self = .version
        case 2: self = .createRevision
        case 3: self = .modRevision
        case 4: self = .value
        default: self = .unknown
        }
    }
}
