/// One `Compare` of a transaction, decoded in place: its key and value are offsets into the message's bytes.
@available(macOS 26, iOS 26, tvOS 26, watchOS 26, visionOS 26, *)
public struct CompareCommand: Sendable, Equatable {
    public enum Result: Sendable, Equatable {
        case equal
        case greater
        case less
        case notEqual
        /// An enum number that is not defined. Such a compare is always true.
        case unknown
    }

    public enum Target: Sendable, Equatable {
        case version
        case createRevision
        case modRevision
        case value
        case lease
        case unknown
    }

    /// The value to compare with, from the message's `target_union`.
    public enum Operand: Sendable, Equatable {
        case none
        case version(Int64)
        case createRevision(Int64)
        case modRevision(Int64)
        case value(Range<Int>)
        case lease(Int64)
    }

    public var result = Result.equal
    public var target = Target.version
    public var key = 0..<0
    public var rangeEnd = 0..<0
    public var operand = Operand.none
    public private(set) var form = WireForm.canonical

    public init() {}

    init(_ bytes: Span<UInt8>, at range: Range<Int>) throws(WireError) {
        var reader = FieldReader(range)
        var result = Int32(0)
        var target = Int32(0)
        while let (field, value) = try reader.next(in: bytes) {
            switch (field, value) {
            case (1, _): reader.read(value, field, into: &result)
            case (2, _): reader.read(value, field, into: &target)
            case (3, _): reader.read(value, field, into: &key)
            case (4...6, .varint(let number)), (8, .varint(let number)):
                reader.readMember(4, through: 8)
                let number = Int64(bitPattern: number)
                operand =
                    switch field {
                    case 4: .version(number)
                    case 5: .createRevision(number)
                    case 6: .modRevision(number)
                    default: .lease(number)
                    }
            case (7, .bytes(let range)):
                reader.readMember(4, through: 8)
                operand = .value(range)
            case (4...8, _): reader.note(.disputed)
            case (64, _): reader.read(value, field, into: &rangeEnd)
            default: reader.readUnknown()
            }
        }
        if result != 0 { self.result = Result(number: result) }
        if target != 0 { self.target = Target(number: target) }
        form = reader.form
    }
}

@available(macOS 26, iOS 26, tvOS 26, watchOS 26, visionOS 26, *)
extension CompareCommand.Result {
    fileprivate init(number: Int32) {
        switch number {
        case 0: self = .equal
        case 1: self = .greater
        case 2: self = .less
        case 3: self = .notEqual
        default: self = .unknown
        }
    }
}

@available(macOS 26, iOS 26, tvOS 26, watchOS 26, visionOS 26, *)
extension CompareCommand.Target {
    fileprivate init(number: Int32) {
        switch number {
        case 0: self = .version
        case 1: self = .createRevision
        case 2: self = .modRevision
        case 3: self = .value
        case 4: self = .lease
        default: self = .unknown
        }
    }
}
