package import Base

extension SeededGenerator {
    /// Returns a random factor for a delay, from a Pareto distribution: one draw in n is n or more, up to 256.
    ///
    /// The factor is capped so that no delay in `delays` grows beyond 10 s. On a link or disk that is already slow, one
    /// delay would otherwise outlast the injected fault by minutes.
    package mutating func longTailedFactor(for delays: ClosedRange<Duration>) -> Int {
        let greatest = Int(Duration.seconds(10) / max(delays.upperBound, .milliseconds(1)))
        return min(256 / (1 + next(below: 256)), max(greatest, 1))
    }
}
