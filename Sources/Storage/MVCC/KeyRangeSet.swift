internal import Base

/// The union of key ranges, such as the keys that a user may read, or those whose previous values watches want.
public struct KeyRangeSet: Equatable, Sendable {
    /// The set of all keys.
    public static let all: KeyRangeSet = KeyRangeSet([KeyRange(key: [], rangeEnd: [0])])

    /// The ranges of the set, disjoint and ascending. Adjacent ranges are merged.
    package private(set) var ranges: [KeyRange] = []

    /// The empty set.
    public init() {}

    /// Creates the union of `parts`, which may overlap. O(n log n).
    public init(_ parts: [KeyRange]) {
        for part in parts.sorted(by: { precedes($0.start, $1.start) }) {
            guard let last = ranges.last, !last.endsBefore(part.start) else {
                ranges.append(part)
                continue
            }
            if let end = last.end, part.end.map({ precedes(end, $0) }) ?? true {
                ranges[ranges.count - 1].end = part.end
            }
        }
    }

    public var isEmpty: Bool { ranges.isEmpty }

    /// Adds a range. If the set would then have more than `limit` separate ranges, it becomes the set of all keys.
    package mutating func insert(_ range: KeyRange, limit: Int) {
        guard !range.isEmpty, !covers(range) else { return }
        self = KeyRangeSet(ranges + [range])
        if ranges.count > limit { self = .all }
    }

    /// Whether a range of the set contains `key`. O(log n).
    public func contains(_ key: ArraySlice<UInt8>) -> Bool { contains(key.span.bytes) }

    func contains(_ key: RawSpan) -> Bool { last(startingBy: key)?.contains(key) ?? false }

    /// Whether the set has all keys of a range. O(log n).
    public func covers(_ wanted: KeyRange) -> Bool {
        guard let range = last(startingBy: wanted.start.span.bytes) else { return false }
        guard let end = range.end else { return true }
        guard let wantedEnd = wanted.end else { return false }
        return precedes(wanted.start, end) && !precedes(end, wantedEnd)
    }

    /// The last range that starts at or before a key.
    private func last(startingBy key: RawSpan) -> KeyRange? {
        var low = 0
        var high = ranges.count
        while low < high {
            let middle = (low + high) / 2
            let start = ranges[middle].start
            let isLater = compareBytes(start.span.bytes, key) > 0
            if isLater { high = middle } else { low = middle + 1 }
        }
        return low > 0 ? ranges[low - 1] : nil
    }
}

extension KeyRange {
    /// Whether there is a key between this range and `start`.
    fileprivate func endsBefore(_ start: [UInt8]) -> Bool { end.map { precedes($0, start) } ?? false }
}
