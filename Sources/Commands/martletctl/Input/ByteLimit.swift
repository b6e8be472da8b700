internal import MartletCommandSupport
internal import MartletTenancy

/// Parses the value of a flag that sets one of a tenant's limits.
enum ByteLimit {
    /// The units, in lower case. Those with an `i` are powers of 1024.
    private static let units: [String: Double] = [
        "": 1, "b": 1, "kb": 1e3, "mb": 1e6, "gb": 1e9, "tb": 1e12,
        "kib": 0x1p10, "mib": 0x1p20, "gib": 0x1p30, "tib": 0x1p40,
    ]

    /// Returns the bytes of a size such as `4GiB`, `1.5MB` or `1000`, or nil for `none`.
    static func parse(_ text: String, of flag: String) throws -> Int? {
        if text == "none" { return nil }
        let digits: Substring = text.prefix { "0123456789.".contains($0) }
        guard let number = Double(digits), let unit = units[text.dropFirst(digits.count).lowercased()],
            let bytes = Int(exactly: (number * unit).rounded()), Tenant.limits.contains(bytes)
        else {
            throw CommandFailure(
                .arguments,
                "\(flag) takes a size from 1 byte to \(Tenant.limits.upperBound >> 40)TiB, such as 500MB or 4GiB, "
                    + "or none for no limit")
        }
        return bytes
    }
}
