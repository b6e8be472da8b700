/// Formats rows under a header, in the output formats of etcd's tools.
package struct Table {
    package var header: [String]
    package var rows: [[String]]

    package init(_ header: [String], _ rows: [[String]]) {
        self.header = header
        self.rows = rows
    }

    /// The table in the `simple` format: one comma-separated line for each row, without the header.
    package var simple: String { rows.map { $0.joined(separator: ", ") + "\n" }.joined() }

    /// The table in the `table` format: in a frame, with the header centred and the values right-aligned.
    package var framed: String {
        let widths: [Int] = header.indices.map { column in ([header] + rows).map { $0[column].count }.max() ?? 0 }
        func rule(_ left: String, _ middle: String, _ right: String) -> String {
            left + widths.map { String(repeating: "─", count: $0 + 2) }.joined(separator: middle) + right + "\n"
        }
        func line(_ cells: [String], centred: Bool) -> String {
            zip(cells, widths).map { cell, width in
                let before: Int = (width - cell.count) / (centred ? 2 : 1)
                return "│ " + String(repeating: " ", count: before) + cell
                    + String(repeating: " ", count: width - cell.count - before + 1)
            }.joined() + "│\n"
        }
        return rule("┌", "┬", "┐") + line(header.map { $0.uppercased() }, centred: true)
            + (rows.isEmpty ? "" : rule("├", "┼", "┤")) + rows.map { line($0, centred: false) }.joined()
            + rule("└", "┴", "┘")
    }
}
