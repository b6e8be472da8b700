/// Minimises a failing run: searches for a shorter run with fewer faults that fails in the same way.
package enum Shrinker {
    /// A reduced version of a run: its length, and the subset of its faults that happen.
    package struct Extent: Sendable, Equatable {
        /// How long clients and faults are active, in virtual seconds.
        package var seconds: Double
        /// The faults to keep in the run, by `PlannedFault.number`, in ascending order.
        package var faults: [Int]
    }

    /// The most runs that one search may perform.
    private static let limit = 150

    /// Reduces a failing run, keeping each reduction after which the run still fails. It first shortens the run. Then
    /// it leaves out groups of faults, from half of them down to one at a time.
    /// - Parameters:
    ///   - plan: the faults of the run that has failed.
    ///   - fails: performs a run, and returns whether it fails in the same way.
    package static func shrink(
        _ plan: [PlannedFault], seconds: Double, fails: (Extent) async -> Bool
    ) async -> Extent {
        var best = Extent(seconds: seconds, faults: plan.map(\.number))
        var runs = 0
        func adopt(seconds: Double, faults: [Int]) async -> Bool {
            let begun = plan.filter { $0.start < .seconds(seconds) }.map(\.number)
            let extent = Extent(seconds: seconds, faults: faults.filter(begun.contains))
            runs += 1
            guard runs <= limit, await fails(extent) else { return false }
            best = extent
            return true
        }
        var cut = seconds / 2
        while cut >= 0.5 {
            _ = await adopt(seconds: best.seconds - cut, faults: best.faults)
            cut /= 2
        }
        var size = (best.faults.count + 1) / 2
        while size > 0 {
            var start = 0
            while start < best.faults.count {
                let rest = Array(best.faults.prefix(start) + best.faults.dropFirst(start + size))
                if await !adopt(seconds: best.seconds, faults: rest) { start += size }
            }
            size = size == 1 ? 0 : (size + 1) / 2
        }
        return best
    }
}
