/// One line of a report: `name: value unit`, for people and for scripts.
struct Figure: CustomStringConvertible {
    let description: String

    /// - Parameter places: decimal places of the value.
    init(_ name: String, _ value: Double, _ unit: String = "", places: Int = 0) {
        var scale = 1.0
        for _ in 0..<places { scale *= 10 }
        let rounded = (value * scale).rounded() / scale
        description = "\(name): \(places == 0 ? "\(Int(rounded))" : "\(rounded)")\(unit.isEmpty ? "" : " " + unit)"
    }

    init(_ name: String, _ value: Int, _ unit: String = "") { self.init(name, Double(value), unit) }
}

/// Records latencies with an error below 1/64, in constant memory.
struct LatencyHistogram {
    /// Counts by microseconds: one bucket for each value below 128, then 64 for each doubling.
    private var counts = [Int](repeating: 0, count: 64 * 40)
    private(set) var count = 0
    private(set) var longest = 0

    mutating func record(microseconds: Int) {
        let value = max(0, microseconds)
        let shift = max(0, 57 - value.leadingZeroBitCount)
        counts[min(counts.count - 1, 64 * shift + (value >> shift))] += 1
        count += 1
        longest = max(longest, value)
    }

    /// - Parameter quantile: 0…1.
    func microseconds(at quantile: Double) -> Int {
        var left = Int(Double(count) * quantile)
        for (index, number) in counts.enumerated() where number > 0 {
            guard left >= number else {
                let shift = max(0, index / 64 - 1)
                return (index - 64 * shift) << shift
            }
            left -= number
        }
        return longest
    }

    func figures(_ name: String) -> [Figure] {
        [
            Figure("\(name), median", microseconds(at: 0.5), "µs"),
            Figure("\(name), 99 %", microseconds(at: 0.99), "µs"), Figure("\(name), longest", longest, "µs"),
        ]
    }
}
