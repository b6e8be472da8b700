/// Parses booleans and integers in the syntax that Go's command-line flags accept.
package enum GoLiteral {
    package static func bool(_ text: String) -> Bool? {
        switch text {
        case "1", "t", "T", "true", "TRUE", "True": true
        case "0", "f", "F", "false", "FALSE", "False": false
        default: nil
        }
    }

    /// Parses an integer as Go does with base 0: decimal, or hexadecimal, octal or binary if it has a prefix. An
    /// underscore may precede any digit but the first.
    package static func integer<I: FixedWidthInteger>(_ text: String, as type: I.Type) -> I? {
        var digits = Substring(text)
        let negative = digits.hasPrefix("-")
        if negative || digits.hasPrefix("+") { digits.removeFirst() }
        guard let first = digits.first, first.isASCII, first.isNumber else { return nil }
        let radix: Int
        switch digits.prefix(2).lowercased() {
        case "0x":
            radix = 16
            digits = digits.dropFirst(2)
        case "0o":
            radix = 8
            digits = digits.dropFirst(2)
        case "0b":
            radix = 2
            digits = digits.dropFirst(2)
        case let prefix where prefix.count == 2 && prefix.first == "0":
            radix = 8
            digits = digits.dropFirst(1)
        default: radix = 10
        }
        guard !digits.hasSuffix("_"), !digits.contains("__") else { return nil }
        digits.removeAll { $0 == "_" }
        guard let head = digits.first, head != "-", head != "+" else { return nil }
        return I((negative ? "-" : "") + digits, radix: radix)
    }
}
