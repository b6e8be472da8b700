internal import Histogram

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

/// Records latencies and reports their quantiles, with an error below 0.1 %.
struct LatencyHistogram {
    private var histogram: Histogram<UInt64> = Histogram()

    var count: Int { Int(histogram.totalCount) }
    var longest: Int { Int(histogram.maxRecorded) }

    mutating func record(microseconds: Int) { histogram.record(UInt64(max(0, microseconds))) }

    /// Returns the latency at a quantile between 0 and 1.
    func microseconds(at quantile: Double) -> Int { Int(histogram.valueAtPercentile(100 * quantile)) }

    func figures(_ name: String) -> [Figure] {
        [
            Figure("\(name), median", microseconds(at: 0.5), "µs"),
            Figure("\(name), 99 %", microseconds(at: 0.99), "µs"), Figure("\(name), longest", longest, "µs"),
        ]
    }
}
