package import Base

extension SeededGenerator {
    /// A factor for delays with Pareto's distribution: one draw in n is n or more, up to 256.
    package mutating func longTailedFactor() -> Int { 256 / (1 + next(below: 256)) }
}
