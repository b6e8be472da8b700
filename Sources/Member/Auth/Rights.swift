internal import Base
internal import MartletMVCC

/// The keys that a user may read and write: the union of its roles' permissions.
struct Rights: Sendable {
    /// The role `root`: everything.
    var isRoot = false
    private(set) var reads: [KeyRange] = []
    private(set) var writes: [KeyRange] = []
    /// For reversed ranges.
    private var readTree = PermissionTree([])
    private var writeTree = PermissionTree([])

    init() {}

    init(isRoot: Bool, permissions: [Permission]) {
        self.isRoot = isRoot
        func ranges(_ isCounted: (Permission) -> Bool) -> [KeyRange] {
            permissions.filter(isCounted).map { KeyRange(key: $0.key, rangeEnd: $0.rangeEnd) }
        }
        let (readable, writable) = (ranges(\.kind.allowsReads), ranges(\.kind.allowsWrites))
        (reads, writes) = (Self.joined(readable), Self.joined(writable))
        (readTree, writeTree) = (PermissionTree(readable), PermissionTree(writable))
    }

    func mayRead(_ range: KeyRange) -> Bool { isRoot || Self.covers(reads, range) && !readTree.refuses(range) }
    func mayWrite(_ range: KeyRange) -> Bool { isRoot || Self.covers(writes, range) && !writeTree.refuses(range) }
    func mayRead(key: ArraySlice<UInt8>) -> Bool { isRoot || Self.covers(reads, key: key) }
    func mayWrite(key: ArraySlice<UInt8>) -> Bool { isRoot || Self.covers(writes, key: key) }

    /// Disjoint ranges, ascending; adjacent ones are merged.
    private static func joined(_ ranges: [KeyRange]) -> [KeyRange] {
        let ranges = ranges.sorted { precedes($0.start, $1.start) }
        var out: [KeyRange] = []
        for range in ranges {
            guard let last = out.last, !last.endsBefore(range.start) else {
                out.append(range)
                continue
            }
            if let end = last.end, range.end.map({ precedes(end, $0) }) ?? true { out[out.count - 1].end = range.end }
        }
        return out
    }

    /// The last range that starts at or before a key. O(log n).
    private static func last(of ranges: [KeyRange], startingBy key: ArraySlice<UInt8>) -> KeyRange? {
        var low = 0
        var high = ranges.count
        while low < high {
            let middle = (low + high) / 2
            let start = ranges[middle].start
            let isLater = compareBytes(start.span.bytes, key.span.bytes) > 0
            if isLater { high = middle } else { low = middle + 1 }
        }
        return low > 0 ? ranges[low - 1] : nil
    }

    private static func covers(_ ranges: [KeyRange], key: ArraySlice<UInt8>) -> Bool {
        last(of: ranges, startingBy: key)?.contains(key) ?? false
    }

    private static func covers(_ ranges: [KeyRange], _ wanted: KeyRange) -> Bool {
        guard let range = last(of: ranges, startingBy: wanted.start[...]) else { return false }
        guard let end = range.end else { return true }
        guard let wantedEnd = wanted.end else { return false }
        return precedes(wanted.start, end) && !precedes(end, wantedEnd)
    }
}

extension KeyRange {
    /// Whether there is a key between this range and `start`.
    fileprivate func endsBefore(_ start: [UInt8]) -> Bool { end.map { precedes($0, start) } ?? false }
}
