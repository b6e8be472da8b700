/// A range of keys that a user may read. `martletctl du` without a prefix measures a user's spans one by one.
package struct KeySpan: Sendable, Equatable {
    package let start: [UInt8]
    /// The first key after the span, or nil if the span has no end.
    package private(set) var end: [UInt8]?

    /// Creates the span that the `key` and `range_end` of a permission describe.
    package init(key: [UInt8], rangeEnd: [UInt8]) {
        start = key
        end = rangeEnd.isEmpty ? key + [0] : rangeEnd == [0] ? nil : rangeEnd
    }

    /// Whether the span has exactly the keys that begin with `start`.
    package var isPrefix: Bool { end == KeyListing.end(of: start) }

    /// A prefix that all keys of the span have.
    package var commonPrefix: [UInt8] {
        if isPrefix { return start }
        return zip(start, end ?? []).prefix { $0 == $1 }.map(\.0)
    }

    /// Returns ascending spans with the same keys, in which no key occurs twice. Spans that only touch stay apart, so
    /// that two prefixes remain prefixes. Takes O(n log n).
    package static func withoutOverlaps(_ spans: [KeySpan]) -> [KeySpan] {
        var result: [KeySpan] = []
        for span in spans.sorted(by: { $0.start.lexicographicallyPrecedes($1.start) })
        where span.endsAfter(span.start) {
            guard let last = result.last, last.endsAfter(span.start) else {
                result.append(span)
                continue
            }
            if let end = last.end, span.endsAfter(end) { result[result.count - 1].end = span.end }
        }
        return result
    }

    private func endsAfter(_ key: [UInt8]) -> Bool { end.map { key.lexicographicallyPrecedes($0) } ?? true }
}
