package import Base

extension SeededGenerator {
    /// A factor for delays with Pareto's distribution: one draw in n is n or more, up to 256.
    ///
    /// The factor takes no delay of that range beyond 10 s. On a link or disk that is slow already, one delay would
    /// otherwise outlast its fault by minutes.
    package mutating func longTailedFactor(for delays: ClosedRange<Duration>) -> Int {
        let greatest = Int(Duration.seconds(10) / max(delays.upperBound, .milliseconds(1)))
        return min(256 / (1 + next(below: 256)), max(greatest, 1))
    }
}
