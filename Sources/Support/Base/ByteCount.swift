/// Formats byte counts as etcd's tools and its log show them.
package enum ByteCount {
    /// Formats a size in powers of 1000, with one decimal place for values below 10: `25 kB`, `2.1 GB`.
    package static func text(_ bytes: Int64) -> String {
        if bytes < 10 { return "\(bytes) B" }
        var unit: Double = 1
        var power = 0
        while Double(bytes) >= unit * 1000 {
            unit *= 1000
            power += 1
        }
        let value: Double = (Double(bytes) / unit * 10 + 0.5).rounded(.down) / 10
        return (value < 10 ? "\(value)" : "\(Int(value.rounded(.toNearestOrEven)))") + " "
            + ["B", "kB", "MB", "GB", "TB", "PB", "EB"][power]
    }
}
