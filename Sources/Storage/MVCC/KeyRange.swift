internal import Base

/// The keys covered by a request or a permission, from `start` up to but not including `end`.
public struct KeyRange: Hashable, Sendable {
    public var start: [UInt8]
    /// The first key after the range; nil for no end.
    public var end: [UInt8]?

    /// Creates the range that a request's `key` and `range_end` describe.
    /// - Parameter rangeEnd: empty for the single key, `[0]` for all keys from `key` on.
    public init(key: [UInt8], rangeEnd: [UInt8]) {
        start = key
        end = rangeEnd.isEmpty ? key + [0] : rangeEnd == [0] ? nil : rangeEnd
    }

    /// Whether `start` is the only key in the range. O(length).
    public var isSingleKey: Bool {
        end.map { $0.count == start.count + 1 && $0.last == 0 && $0.starts(with: start) } ?? false
    }

    /// Whether the range contains no key, because its end is not after its start.
    public var isEmpty: Bool { end.map { !precedes(start, $0) } ?? false }

    public func contains(_ key: ArraySlice<UInt8>) -> Bool { contains(key.span.bytes) }

    func contains(_ key: RawSpan) -> Bool {
        compareBytes(start.span.bytes, key) <= 0 && end.map { compareBytes(key, $0.span.bytes) < 0 } ?? true
    }
}
