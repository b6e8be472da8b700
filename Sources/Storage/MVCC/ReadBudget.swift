/// The work that a read may still do before it must pause, so that a large read does not stall the member. The read
/// deducts each key and row that it handles, and pauses when ``isSpent`` is true.
public struct ReadBudget: Sendable {
    /// The number of visited index keys that cost one unit of work, which is as much as returning one small result.
    private static let keysPerUnit = 32

    /// The number of bytes of one response that are read at a time. The row that crosses this size is still read in
    /// full.
    let partSize: Int
    private let total: Int
    private var left: Int
    /// The bytes that may still be added to the current response.
    var responseCapacity: Int = .max
    /// Whether a large deletion stops when the budget is spent; see ``KeyValueStore/isWriting``.
    package var dividesWrites: Bool = false

    /// Creates the budget for one slice.
    /// - Parameters:
    ///   - units: the work allowed. A unit is a result of up to 1 KiB or work of the same duration, less than a
    ///     microsecond.
    ///   - partSize: the part size: the number of bytes of one response that are read at a time.
    public init(units: Int, partSize: Int = .max) {
        precondition(units >= 0 && partSize >= 0, "a budget of \(units) units and \(partSize) bytes")
        let (keys, overflow) = units.multipliedReportingOverflow(by: ReadBudget.keysPerUnit)
        total = overflow ? .max : keys
        left = total
        self.partSize = partSize
    }

    public var isSpent: Bool { left <= 0 || responseCapacity < 0 }

    /// The units that remain. The number is negative if the last step has overdrawn the budget.
    package var units: Int { left / ReadBudget.keysPerUnit }

    /// Whether `bytes` is too long for one part of a response that is sent in parts. A part may reach twice `partSize`,
    /// to allow for the row that crosses that size.
    static func overflows(_ bytes: Int, partSize: Int) -> Bool { bytes / 2 > partSize }

    /// The bytes of results to aim for in the next part of a response: `partSize`, or what the remaining budget could
    /// read if that is less.
    var partBytes: Int { min(partSize, min(max(left, 0) / ReadBudget.keysPerUnit, 1 << 20) << 10) }

    /// Deducts the cost of handing an index leaf to another thread without a copy, and of checking `keys` of its keys.
    mutating func share(keys: Int) { left &-= 4 &+ keys / 8 }

    /// Deducts from this budget the work that has been spent from `other`.
    public mutating func use(_ other: ReadBudget) {
        assert(other.left <= other.total, "more is left than there was")
        left &-= other.total &- other.left
    }

    /// Tops up the remaining budget to at least `units`, and returns the number of units added.
    package mutating func refill(to units: Int) -> Int {
        let missing = units - left / ReadBudget.keysPerUnit
        guard missing > 0 else { return 0 }
        left += missing * ReadBudget.keysPerUnit
        return missing
    }

    /// Deducts the cost of visiting one key in the index.
    @inline(__always)
    mutating func visit() { left &-= 1 }

    /// Deducts a row of `bytes` that was read.
    @inline(__always)
    mutating func read(_ bytes: Int) {
        assert(bytes >= 0, "a row of \(bytes) bytes")
        left &-= ReadBudget.keysPerUnit &* (1 &+ bytes >> 10)
        responseCapacity &-= bytes
    }

    /// Deducts a deleted key of `bytes`.
    @inline(__always)
    mutating func delete(_ bytes: Int) { left &-= ReadBudget.keysPerUnit &* (1 &+ bytes >> 10) }

    var endsWrites: Bool { dividesWrites && left <= 0 }

    /// Deducts a copy of `bytes` in memory.
    @inline(__always)
    mutating func copy(_ bytes: Int) {
        assert(bytes >= 0, "a copy of \(bytes) bytes")
        left &-= 8 &+ bytes >> 8
    }
}
