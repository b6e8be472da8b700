/// A `TxnRequest`, decoded in place, with its nested transactions.
///
/// `txns` contains the outermost transaction first, then the nested ones level by level, so each follows the one that
/// contains it. Their compares and operations are in `compares` and `operations`. Decoding also works level by level,
/// without recursion, so no request can exhaust the stack, and nesting has no limit here.
///
/// One value can be reused for many requests, because `read` keeps the capacity of its arrays.
@available(macOS 26, iOS 26, tvOS 26, watchOS 26, visionOS 26, *)
public struct TxnCommand: Sendable, Equatable {
    /// The maximum nesting depth of transactions that etcd 3.7 can decode in a log entry. google.golang.org/protobuf
    /// decodes at most 10,000 nested messages; each transaction counts as two, and the entry and the innermost
    /// operation as one each. One more level is reserved for ``NestedTxn``. Older versions of etcd have no limit.
    public static let depthLimit = 4998

    public struct Txn: Sendable, Equatable {
        /// The transaction's compares, as indices into ``TxnCommand/compares``.
        public fileprivate(set) var compares = 0..<0
        /// The operations of the then-branch, as indices into `operations`.
        public fileprivate(set) var success = 0..<0
        /// The operations of the else-branch, as indices into `operations`. They directly follow the then-branch.
        public fileprivate(set) var failure = 0..<0
        /// The nesting depth, which is 1 for the outermost transaction.
        public fileprivate(set) var depth: Int
        fileprivate var position: Range<Int>
    }

    public enum Operation: Sendable, Equatable {
        case range(RangeCommand)
        case put(PutCommand)
        case deleteRange(DeleteRangeCommand)
        /// A nested transaction, given by its index in `txns`.
        case txn(Int)
        /// An operation in which no field of the `oneof` is set.
        case empty
    }

    public private(set) var txns: [Txn] = []
    public private(set) var compares: [CompareCommand] = []
    public private(set) var operations: [Operation] = []
    public private(set) var form = WireForm.canonical
    /// The positions of the else-branch's operations in the transaction being read. A message may interleave the two
    /// branches, so these are decoded after the then-branch. That keeps each branch contiguous in `operations`.
    private var elseOperations: [Range<Int>] = []

    /// A transaction without compares and operations.
    public init() { txns.append(Txn(depth: 1, position: 0..<0)) }

    /// Decodes the message at `range` of `bytes`. O(bytes).
    public init(_ bytes: [UInt8], at range: Range<Int>) throws(WireError) { try read(bytes.span, at: range) }

    public init(_ bytes: [UInt8]) throws(WireError) { try read(bytes.span, at: bytes.indices) }

    /// Replaces the contents with the message at `range` of `bytes`, reusing the arrays. O(bytes).
    public mutating func read(_ bytes: Span<UInt8>, at range: Range<Int>) throws(WireError) {
        txns.removeAll(keepingCapacity: true)
        compares.removeAll(keepingCapacity: true)
        operations.removeAll(keepingCapacity: true)
        form = .canonical
        txns.append(Txn(depth: 1, position: range))
        var next = 0
        while next < txns.count {
            try readTxn(next, bytes)
            next += 1
        }
    }

    private mutating func readTxn(_ index: Int, _ bytes: Span<UInt8>) throws(WireError) {
        var txn = txns[index]
        let firstCompare = compares.count
        let firstOperation = operations.count
        elseOperations.removeAll(keepingCapacity: true)
        var reader = FieldReader(txn.position)
        while let (field, value) = try reader.next(in: bytes) {
            switch field {
            case 1:
                guard let element = reader.readElement(value, field) else { break }
                let compare = try CompareCommand(bytes, at: element)
                reader.note(compare.form)
                compares.append(compare)
            case 2:
                guard let element = reader.readElement(value, field) else { break }
                try readOperation(bytes, at: element, depth: txn.depth)
            case 3:
                if let element = reader.readElement(value, field) { elseOperations.append(element) }
            default: reader.readUnknown()
            }
        }
        note(reader.form)
        txn.compares = firstCompare..<compares.count
        txn.success = firstOperation..<operations.count
        for element in elseOperations { try readOperation(bytes, at: element, depth: txn.depth) }
        txn.failure = txn.success.upperBound..<operations.count
        txns[index] = txn
    }

    private mutating func readOperation(_ bytes: Span<UInt8>, at position: Range<Int>, depth: Int) throws(WireError) {
        var reader = FieldReader(position)
        var operation = Operation.empty
        while let (field, value) = try reader.next(in: bytes) {
            guard (1...4).contains(field) else {
                reader.readUnknown()
                continue
            }
            guard case .bytes(let element) = value else {
                reader.note(.disputed)
                continue
            }
            // If a field is set twice, etcd up to 3.6 uses the last value, and 3.7 merges them.
            if operation != .empty { reader.note(.disputed) }
            if case .txn = operation { txns.removeLast() }
            reader.readMember(1, through: 4)
            switch field {
            case 1:
                let range = try RangeCommand(bytes, at: element)
                reader.note(range.form)
                operation = .range(range)
            case 2:
                let put = try PutCommand(bytes, at: element)
                reader.note(put.form)
                operation = .put(put)
            case 3:
                let delete = try DeleteRangeCommand(bytes, at: element)
                reader.note(delete.form)
                operation = .deleteRange(delete)
            default:
                operation = .txn(txns.count)
                txns.append(Txn(depth: depth + 1, position: element))
            }
        }
        note(reader.form)
        operations.append(operation)
    }

    /// The nesting depth, 1 without nested transactions.
    public var depth: Int { txns[txns.count - 1].depth }

    private mutating func note(_ form: WireForm) { self.form = max(self.form, form) }

    /// The operations of both branches of the whole transaction, without those of nested ones.
    private var outerOperations: ArraySlice<Operation> {
        operations[txns[0].success.lowerBound..<txns[0].failure.upperBound]
    }

    /// Whether the transaction can be executed without a proposal, because both branches contain only ranges. A nested
    /// transaction counts as a write.
    public var isReadOnly: Bool {
        outerOperations.allSatisfy { operation in
            if case .range = operation { true } else { false }
        }
    }

    /// Whether a range outside of nested transactions reads a revision other than the current one.
    public var readsRevisions: Bool {
        outerOperations.contains { operation in
            if case .range(let range) = operation { range.revision != 0 } else { false }
        }
    }

    /// Whether every operation of the transaction is a serializable range. This is also true if there are no
    /// operations.
    public var isSerializable: Bool {
        outerOperations.allSatisfy { operation in
            if case .range(let range) = operation { range.isSerializable } else { false }
        }
    }

    /// Makes each range whose `range_end` is present but empty extend to the last key, as in etcd up to 3.6.
    /// - Parameter zero: the position of a zero byte in the decoded bytes, to use as the new `range_end`.
    public mutating func openEmptyRangeEnds(_ zero: Range<Int>) {
        for index in compares.indices { compares[index].rangeEnd.openIfEmpty(zero) }
        for index in operations.indices {
            switch operations[index] {
            case .range(var range):
                range.rangeEnd.openIfEmpty(zero)
                operations[index] = .range(range)
            case .deleteRange(var delete):
                delete.rangeEnd.openIfEmpty(zero)
                operations[index] = .deleteRange(delete)
            case .put, .txn, .empty: break
            }
        }
    }
}

@available(macOS 26, iOS 26, tvOS 26, watchOS 26, visionOS 26, *)
extension DeleteRangeCommand {
    /// Extends a present but empty `range_end` to the end of the keys; see ``TxnCommand/openEmptyRangeEnds(_:)``.
    public mutating func openEmptyRangeEnd(_ zero: Range<Int>) { rangeEnd.openIfEmpty(zero) }
}

@available(macOS 26, iOS 26, tvOS 26, watchOS 26, visionOS 26, *)
extension Range<Int> {
    /// If this is the position of a field that is present but empty, replaces it with `zero`. An absent field has the
    /// position `0..<0`. No present field does, because a log entry begins with a tag at offset 0.
    fileprivate mutating func openIfEmpty(_ zero: Range<Int>) {
        if isEmpty, lowerBound > 0 { self = zero }
    }
}
