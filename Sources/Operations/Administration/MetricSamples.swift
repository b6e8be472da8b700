/// Parses a `/metrics` page in Prometheus' text format, and looks up its samples. Lines that cannot be parsed are
/// ignored.
package struct MetricSamples: Sendable {
    /// The value of each sample, by its metric name and labels exactly as the page has them.
    private var values: [String: Double] = [:]

    package init(_ text: String) {
        for line in text.split(separator: "\n") where !line.hasPrefix("#") {
            guard let gap = line.lastIndex(of: " "), let value = Double(line[gap...].dropFirst()),
                abs(value) < 1e18
            else { continue }
            values[String(line[..<gap])] = value
        }
    }

    /// Returns the value of a sample, which is always finite and within the range of `Int64`.
    package subscript(name: String) -> Double? { values[name] }

    /// Returns the values of all samples of the metric `name` that have labels, in ascending order.
    func all(_ name: String) -> [Double] { values.filter { $0.key.hasPrefix(name + "{") }.map(\.value).sorted() }

    /// Returns the value of `label` for a metric that has one sample, with that label only.
    func label(_ label: String, of name: String) -> String? { values(by: label, of: name).keys.first }

    /// Returns the samples of a metric that has only the label `label`, by the value of that label.
    func values(by label: String, of name: String) -> [String: Double] {
        let start: String = "\(name){\(label)=\""
        var found: [String: Double] = [:]
        for (sample, value) in values where sample.hasPrefix(start) {
            found[String(sample.dropFirst(start.count).dropLast(2))] = value
        }
        return found
    }

    /// Returns the value of the label `second` by that of the label `first`, for a metric with these two labels only.
    /// Neither value may contain a quote.
    func label(_ second: String, by first: String, of name: String) -> [String: String] {
        var found: [String: String] = [:]
        for sample in values.keys where sample.hasPrefix(name + "{") {
            let parts = sample.split(separator: "\"")
            func value(of label: String) -> String? {
                zip(parts, parts.dropFirst()).first { $0.0.hasSuffix(label + "=") }.map { String($0.1) }
            }
            if let key = value(of: first) { found[key] = value(of: second) }
        }
        return found
    }

    /// Whether the page comes from a member that has a leader, and whose cluster does not include `member`.
    package func hasLeader(without member: UInt64) -> Bool {
        let label: String = #"Remote="\#(String(member, radix: 16))""#
        return values["etcd_server_has_leader"] == 1
            && !values.keys.contains { $0.hasPrefix("etcd_network_known_peers{") && $0.contains(label) }
    }

    /// Returns the number of observations in a histogram, and how many of them exceed `bound`, which must be the bound
    /// of one of its buckets.
    package func observations(of name: String, above bound: String) -> (all: Double, above: Double)? {
        guard let all = values[name + "_count"], let within = values[name + #"_bucket{le="\#(bound)"}"#] else {
            return nil
        }
        return (all, all - within)
    }
}
