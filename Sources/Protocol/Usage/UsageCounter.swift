/// Builds a ``KeyUsage`` report from keys that are added in sorted order. The keys that make up one row of the report
/// arrive together, so only the largest rows have to be kept. The memory therefore depends on the query's limit, not on
/// the number of keys.
package struct UsageCounter: Sendable {
    /// The maximum length in bytes of a report row's name, not counting the query's prefix. Keys that agree in that
    /// many bytes are counted in one row.
    package static let longestName: Int = 1024

    private let query: KeyUsage.Query
    private var usage: KeyUsage = KeyUsage()
    private var current: KeyUsage.Part = KeyUsage.Part(name: [], isPrefix: false, keys: 0, bytes: 0)
    /// The size in bytes that another group of keys must exceed to get a row in the report.
    private var threshold: Int = -1

    package init(_ query: KeyUsage.Query) { self.query = query }

    /// Counts one key. Amortized O(length of the key).
    /// - Parameter key: a key that begins with the query's prefix and sorts after the previous key.
    package mutating func add(_ key: Span<UInt8>, valueBytes: Int) {
        if !current.isPrefix || !continuesPart(key) {
            closePart()
            let (length, isPrefix): (Int, Bool) = part(of: key)
            current.name.removeAll(keepingCapacity: true)
            for index in 0..<length { current.name.append(key[index]) }
            current.isPrefix = isPrefix
        }
        current.keys += 1
        current.bytes += key.count + valueBytes
    }

    package mutating func finish(at revision: Int64) -> KeyUsage {
        closePart()
        keepLargest()
        usage.revision = revision
        return usage
    }

    private func continuesPart(_ key: Span<UInt8>) -> Bool {
        guard key.count >= current.name.count else { return false }
        for index in min(query.prefix.count, current.name.count)..<current.name.count
        where key[index] != current.name[index] { return false }
        return true
    }

    /// Returns how many leading bytes of `key` name the report row that it is counted in, and whether that row stands
    /// for a prefix. A separator in the key's first byte does not end a path component.
    private func part(of key: Span<UInt8>) -> (length: Int, isPrefix: Bool) {
        let longest: Int = query.prefix.count + Self.longestName
        var index = max(query.prefix.count, 1)
        var levels = 0
        while index < min(key.count, longest) {
            if key[index] == query.separator { levels += 1 }
            index += 1
            if levels == query.depth { return (index, true) }
        }
        return (min(key.count, longest), key.count >= longest)
    }

    private mutating func closePart() {
        guard current.keys > 0 else { return }
        usage.keys += current.keys
        usage.bytes += current.bytes
        usage.partCount += 1
        if current.bytes > threshold { usage.parts.append(current) }
        if usage.parts.count >= 2 * query.limit { keepLargest() }
        current.keys = 0
        current.bytes = 0
    }

    private mutating func keepLargest() {
        // Rows of equal size stay ordered by name, because they were added in that order and the sort is stable.
        usage.parts.sort { $0.bytes > $1.bytes }
        guard usage.parts.count >= query.limit else { return }
        usage.parts.removeLast(usage.parts.count - query.limit)
        threshold = usage.parts.last?.bytes ?? threshold
    }
}
