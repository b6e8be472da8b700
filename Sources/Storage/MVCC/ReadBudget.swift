/// The remaining work of a slice of reading.
public struct ReadBudget: Sendable {
    /// Visited keys that cost one unit.
    private static let keysPerUnit = 32

    private let total: Int
    private var left: Int

    /// - Parameter units: a unit is a result of up to 1 KiB or work of the same duration, less than a microsecond.
    public init(units: Int) {
        precondition(units >= 0, "a budget of \(units) units")
        let (keys, overflow) = units.multipliedReportingOverflow(by: ReadBudget.keysPerUnit)
        total = overflow ? .max : keys
        left = total
    }

    public var isSpent: Bool { left <= 0 }

    func allowsVisits(_ keys: Int) -> Bool { keys <= left }

    /// Deducts what was used of another budget.
    public mutating func use(_ other: ReadBudget) {
        assert(other.left <= other.total, "more is left than there was")
        left &-= other.total &- other.left
    }

    /// Deducts a visited key.
    @inline(__always)
    mutating func visit() { left &-= 1 }

    /// Deducts a row of `bytes` that was read.
    @inline(__always)
    mutating func read(_ bytes: Int) {
        assert(bytes >= 0, "a row of \(bytes) bytes")
        left &-= ReadBudget.keysPerUnit &* (1 &+ bytes >> 10)
    }

    /// Deducts a copy of `bytes` in memory.
    @inline(__always)
    mutating func copy(_ bytes: Int) {
        assert(bytes >= 0, "a copy of \(bytes) bytes")
        left &-= 8 &+ bytes >> 8
    }
}
