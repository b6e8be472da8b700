internal import Foundation

/// Collects the samples of all servers and rounds, and renders them as a table, as JSON or as a chart.
struct Comparison: Encodable {
    struct Row: Encodable {
        let name: String
        let unit: String
        let better: Sample.Better
        /// The measured values, indexed by server and then by round.
        var values: [[Double]]

        /// Returns the factor by which Martlet beats `server` in each round, sorted in ascending order.
        func ratios(of server: Int) -> [Double] {
            (better == .more ? zip(values[0], values[server]) : zip(values[server], values[0])).filter { $1 > 0 }.map {
                $0 / $1
            }.sorted()
        }
    }

    /// The titles of the compared servers. Martlet is the first.
    let servers: [String]
    let method: String
    private(set) var rows: [Row] = []

    init(servers: [String], method: String) {
        self.servers = servers
        self.method = method
    }

    mutating func record(_ sample: Sample, of server: Int) {
        let row: Int = rows.firstIndex { $0.name == sample.name && $0.unit == sample.unit } ?? rows.count
        if row == rows.count {
            rows.append(
                Row(name: sample.name, unit: sample.unit, better: sample.better, values: servers.map { _ in [] }))
        }
        rows[row].values[server].append(sample.value)
    }

    /// Returns the server's most recent value of a figure, or nil if it has none yet.
    func last(_ name: String, unit: String, of server: Int) -> Double? {
        rows.first { $0.name == name && $0.unit == unit }?.values[server].last
    }

    private static func median(_ values: [Double]) -> Double {
        let sorted: [Double] = values.sorted()
        return sorted.isEmpty ? 0 : (sorted[(sorted.count - 1) / 2] + sorted[sorted.count / 2]) / 2
    }

    static func text(_ value: Double) -> String {
        String(format: value >= 100 ? "%.0f" : value >= 1 ? "%.1f" : "%.2f", value)
    }

    /// Returns a table cell with the median of `values`, or an empty cell if there are no values.
    private static func cell(_ values: [Double]) -> String { values.isEmpty ? "" : text(median(values)) }

    /// The results as a Markdown table.
    var table: String {
        let peers: Range<Int> = 1..<servers.count
        var lines: [[String]] = [["work", "figure", servers[0]] + peers.flatMap { [servers[$0], "lead (range)"] }]
        lines.append(["---", "---"] + repeatElement("---:", count: lines[0].count - 2))
        for row in rows {
            let others: [String] = peers.flatMap { peer -> [String] in
                let ratios: [Double] = row.ratios(of: peer)
                let figure: String = Self.cell(row.values[peer])
                if row.better == .neither { return [figure, ""] }
                guard let low = ratios.first, let high = ratios.last else { return [figure, "too short to tell"] }
                return [figure, "\(Self.text(Self.median(ratios)))× (\(Self.text(low))–\(Self.text(high)))"]
            }
            lines.append([row.name, row.unit, Self.cell(row.values[0])] + others)
        }
        return lines.map { "| \($0.joined(separator: " | ")) |" }.joined(separator: "\n")
    }

    /// An SVG bar chart of Martlet's lead in CPU time over the first server that it is compared with. Each bar also
    /// shows the range over the benchmark's rounds.
    var chart: String {
        let shown: [Row] = rows.filter {
            ($0.unit.hasSuffix("of processor") || $0.unit == "cores") && !$0.ratios(of: 1).isEmpty
        }
        // These constants set the chart's scale. Bars for ratios above `longest` are cut off.
        let left: Double = 330
        let perUnit: Double = 20
        let longest: Double = 20
        func x(_ ratio: Double) -> Int { Int(left + min(ratio, longest) * perUnit) }
        func escaped(_ text: String) -> String { text.replacing("&", with: "&amp;").replacing("<", with: "&lt;") }
        let height: Int = 52 + 24 * shown.count
        var lines: [String] = [
            """
            <svg xmlns="http://www.w3.org/2000/svg" width="800" height="\(height)" font-family="sans-serif" \
            font-size="13"><rect width="800" height="\(height)" rx="6" fill="#fff"/>
            <text x="12" y="24" font-weight="bold">Processor time of \(escaped(servers[1])), as a multiple of \
            Martlet's</text>
            """
        ]
        for (number, row) in shown.enumerated() {
            let ratios = row.ratios(of: 1)
            let y = 42 + 24 * number
            let lead = Self.median(ratios)
            let high = ratios[ratios.count - 1]
            lines.append(
                """
                <text x="\(x(0) - 8)" y="\(y + 13)" text-anchor="end">\(escaped(row.name))</text>\
                <rect x="\(x(0))" y="\(y)" width="\(x(lead) - x(0))" height="17" fill="#7fb2e5"/>\
                <path d="M\(x(ratios[0])) \(y + 9)H\(x(high))" stroke="#123"/>\
                <text x="\(x(high) + 6)" y="\(y + 13)">\(Self.text(lead))×</text>
                """)
        }
        lines.append(#"<path d="M\#(x(1)) 36V\#(height - 8)" stroke="gray" stroke-dasharray="3"/></svg>"#)
        return lines.joined(separator: "\n") + "\n"
    }
}
