internal import Base
internal import MartletEtcdProto

/// Checks a stored value against many `Txn` compares at once. All of them have the same target, such as `version`, and
/// each sets a bound for every key in its range.
///
/// The operands are numbered in ascending order, so that each stored value is looked up once: its position is 2n + 1 if
/// it equals operand n, and 2n if it is between operands n - 1 and n.
struct CompareBounds: Sendable {
    /// The compare targets for which a `CompareBounds` is kept: all except the unknown one.
    static let targets: [CompareCommand.Target] = [.version, .createRevision, .modRevision, .lease, .value]
    static let leaseIndex = 3
    static let valueIndex = 4

    /// The number of compares whose result is still open.
    var activeCount = 0
    /// The distinct operands in ascending order: `numbers` for a numeric target, `values` for the target `value`.
    private var numbers: [Int64] = []
    private var values: [Range<Int>] = []
    /// The compares that set a lower bound. A stored value violates one if its position among the sorted operands is at
    /// or below the bound.
    private var floors = LimitHeap()
    /// The compares that set an upper bound, which is stored negated. A stored value violates one if its position among
    /// the sorted operands is at or above the bound.
    private var ceilings = LimitHeap()
    /// The not-equal compares, keyed by their operand's position among the sorted operands.
    private var exclusions: [Int: [Int]] = [:]

    /// Numbers the operands of compares that all have the same target.
    /// - Parameter commands: all compares that may be added later.
    init(_ commands: [CompareCommand], in request: [UInt8]) {
        guard let target = commands.first?.target else { return }
        assert(commands.allSatisfy { $0.target == target }, "operands for several targets have one order")
        if target == .value {
            for range in commands.map(\.givenValue).sorted(by: { compareParts($0, $1, of: request) < 0 }) {
                if let last = values.last, compareParts(last, range, of: request) == 0 { continue }
                values.append(range)
            }
        } else {
            for number in commands.map(\.givenNumber).sorted() where numbers.last != number { numbers.append(number) }
        }
    }

    mutating func add(_ command: CompareCommand, _ compare: Int, in request: [UInt8]) {
        activeCount += 1
        let place =
            command.target == .value
            ? place(of: request[command.givenValue], in: request) : place(of: command.givenNumber)
        assert(place % 2 == 1, "the operand of compare \(compare) is not numbered")
        switch command.result {
        case .greater: floors.insert(place, compare)
        case .less: ceilings.insert(-place, compare)
        case .equal:
            floors.insert(place - 1, compare)
            ceilings.insert(-(place + 1), compare)
        case .notEqual: exclusions[place, default: []].append(compare)
        case .unknown: break
        }
    }

    /// Removes and returns the compares that a stored value violates. An equality compare is stored as a lower and an
    /// upper bound, so it may already have been returned by an earlier call.
    mutating func broken(by stored: Int64) -> [Int] { broken(at: place(of: stored)) }

    mutating func broken(by stored: ArraySlice<UInt8>, in request: [UInt8]) -> [Int] {
        broken(at: place(of: stored, in: request))
    }

    private mutating func broken(at place: Int) -> [Int] {
        assert(activeCount > 0, "a stored value is compared with nothing")
        var broken: [Int] = []
        while let compare = floors.take(reaching: place) { broken.append(compare) }
        while let compare = ceilings.take(reaching: -place) { broken.append(compare) }
        if !exclusions.isEmpty, let excluded = exclusions.removeValue(forKey: place) { broken += excluded }
        return broken
    }

    private func place(of number: Int64) -> Int {
        place(among: numbers.count) { numbers[$0] < number ? -1 : numbers[$0] == number ? 0 : 1 }
    }

    private func place(of value: ArraySlice<UInt8>, in request: [UInt8]) -> Int {
        place(among: values.count) {
            compareBytes(request.span.bytes.extracting(values[$0]), value.span.bytes)
        }
    }

    /// Returns the position of a stored value among `count` sorted operands, by binary search: 2n + 1 if it equals
    /// operand n, and 2n if exactly n operands are below it.
    /// - Parameter order: compares the operand at an index with the stored value.
    private func place(among count: Int, _ order: (Int) -> Int) -> Int {
        var low = 0
        var high = count
        while low < high {
            let middle = (low + high) / 2
            let order = order(middle)
            if order == 0 { return 2 * middle + 1 }
            if order < 0 { low = middle + 1 } else { high = middle }
        }
        assert(low == 0 || order(low - 1) < 0, "operand \(low - 1) is not before operand \(low)")
        return 2 * low
    }
}

/// A priority queue of compares, the largest limit first.
private struct LimitHeap: Sendable {
    private var items: [(limit: Int, compare: Int)] = []

    mutating func insert(_ limit: Int, _ compare: Int) {
        items.append((limit, compare))
        var child = items.count - 1
        while child > 0, items[(child - 1) / 2].limit < items[child].limit {
            items.swapAt((child - 1) / 2, child)
            child = (child - 1) / 2
        }
        assert(items[0].limit >= limit, "limit \(limit) is below \(items[0].limit), which is smaller")
    }

    /// Removes and returns the compare with the largest limit, if that limit is at least `place`.
    mutating func take(reaching place: Int) -> Int? {
        guard let first = items.first, first.limit >= place else { return nil }
        let last = items.removeLast()
        if !items.isEmpty {
            items[0] = last
            var parent = 0
            while 2 * parent + 1 < items.count {
                var child = 2 * parent + 1
                if child + 1 < items.count, items[child + 1].limit > items[child].limit { child += 1 }
                guard items[child].limit > items[parent].limit else { break }
                items.swapAt(parent, child)
                parent = child
            }
            assert(items[0].limit <= first.limit, "limit \(items[0].limit) was below \(first.limit)")
        }
        return first.compare
    }
}

extension CompareCommand {
    /// The number that the compare tests against. It is zero if the request's operand does not match the compare's
    /// target.
    var givenNumber: Int64 {
        switch (target, operand) {
        case (.version, .version(let value)), (.createRevision, .createRevision(let value)),
            (.modRevision, .modRevision(let value)), (.lease, .lease(let value)):
            value
        default: 0
        }
    }

    /// The offsets in the request of the value that the compare tests against. The range is empty if the request's
    /// operand is not a value.
    var givenValue: Range<Int> {
        if case .value(let range) = operand { range } else { 0..<0 }
    }

    /// Whether the compare holds for an absent key or an empty range.
    var holdsForAbsentKey: Bool {
        switch target {
        case .version, .createRevision, .modRevision, .lease: result.holds(0, givenNumber)
        case .value: false
        // As in etcd, an unknown target compares as equal to any operand.
        case .unknown: result.holds(0)
        }
    }
}

extension CompareCommand.Result {
    func holds(_ stored: Int64, _ given: Int64) -> Bool { holds(stored < given ? -1 : stored == given ? 0 : 1) }

    /// Whether a compare with this operator holds.
    /// - Parameter order: negative, zero or positive as the stored value is below, equal to or above the operand.
    func holds(_ order: Int) -> Bool {
        switch self {
        case .equal: order == 0
        case .greater: order > 0
        case .less: order < 0
        case .notEqual: order != 0
        case .unknown: true
        }
    }
}

/// Compares two parts of a message as `compareBytes` does.
func compareParts(_ a: Range<Int>, _ b: Range<Int>, of message: [UInt8]) -> Int {
    compareBytes(message.span.bytes.extracting(a), message.span.bytes.extracting(b))
}
