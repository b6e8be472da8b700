/// A histogram with fixed upper bounds, for Prometheus. Owned by one thread.
public struct Histogram: Sendable, Equatable {
    /// The upper bounds of the buckets, ascending, without the last one, +Inf.
    public let bounds: [Double]
    /// The number of observations in each bucket (not cumulative), the +Inf bucket last.
    public private(set) var counts: [UInt64]
    public private(set) var sum: Double = 0

    public init(bounds: [Double]) {
        assert(zip(bounds, bounds.dropFirst()).allSatisfy { $0 < $1 }, "the bounds of a histogram ascend")
        self.bounds = bounds
        counts = [UInt64](repeating: 0, count: bounds.count + 1)
    }

    /// Creates a histogram with `count` bounds that double: `start`, `start * 2`, `start * 4`, and so on.
    public init(from start: Double, doubling count: Int) {
        self.init(bounds: (0..<count).map { start * Double(1 << $0) })
    }

    public var count: UInt64 { counts.reduce(0, +) }

    /// Records a value. O(number of buckets).
    /// - Parameter times: how often it was observed.
    public mutating func observe(_ value: Double, times: UInt64 = 1) {
        counts[bounds.firstIndex { value <= $0 } ?? bounds.count] += times
        sum += value * Double(times)
    }

    /// Adds the observations of `other`, which must have the same bounds.
    public mutating func merge(_ other: Histogram) {
        precondition(bounds == other.bounds)
        for i in counts.indices { counts[i] += other.counts[i] }
        sum += other.sum
    }
}
