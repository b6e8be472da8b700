// Commands take their operands as an array and check the count themselves, because a wrong count has its own exit code.
extension Array {
    /// Throws unless the number of operands is in `counts`. The error repeats no operand, which may be a secret.
    /// - Parameter message: says what the command takes.
    package func require(_ counts: ClosedRange<Int>, _ message: String) throws {
        if counts.contains(count) { return }
        throw CommandFailure(.arguments, count > counts.upperBound ? "too many arguments: \(message)" : message)
    }

    /// Returns the one operand, or throws as `require` does.
    package func only(_ message: String) throws -> Element {
        try require(1...1, message)
        return self[0]
    }
}

extension [Bytes] {
    /// Throws as `require` does, but accepts any number of empty words after the last operand. A script passes such a
    /// word if it quotes a variable for flags that is empty.
    package func requireApartFromEmptyWords(_ counts: ClosedRange<Int>, _ message: String) throws {
        let surplus: [Bytes] = dropFirst(counts.upperBound).filter { !$0.bytes.isEmpty }
        let words: [Bytes] = [Bytes](prefix(counts.upperBound)) + surplus
        try words.require(counts, message)
    }
}
