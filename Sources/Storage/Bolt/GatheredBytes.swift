internal import Base

/// A string of bytes of which long parts stay in the arrays that they came in, so that they are not copied.
///
/// Offsets count all bytes, unless they are called offsets in ``own``.
public struct GatheredBytes: Sendable {
    private struct Part: Sendable {
        /// Its offset, and the number of own bytes before it.
        let start: Int
        let ownBefore: Int
        let bytes: ArraySlice<UInt8>

        var end: Int { start + bytes.count }
    }

    /// The bytes between the shared parts. They may only be appended to.
    public var own: [UInt8]
    private var parts: [Part] = []
    private var sharedCount: Int = 0

    public init(_ own: [UInt8] = []) { self.own = own }

    public var count: Int { own.count + sharedCount }

    /// Appends bytes without a copy, and keeps all of their array alive.
    public mutating func append(sharing bytes: ArraySlice<UInt8>) {
        if bytes.isEmpty { return }
        parts.append(Part(start: count, ownBefore: own.count, bytes: bytes))
        sharedCount += bytes.count
    }

    /// Where these bytes are in ``own``; nil if some of them are shared. O(log parts).
    @inline(__always)
    public func ownRange(_ range: Range<Int>) -> Range<Int>? {
        if parts.isEmpty { return range }
        let next: Int = firstPart(endingAfter: range.lowerBound)
        guard next == parts.count || range.upperBound <= parts[next].start else { return nil }
        let start: Int = range.lowerBound - sharedBytes(before: next)
        return start..<start + range.count
    }

    /// Passes these bytes to `body` in pieces, in their order.
    @inline(__always)
    public func forEachPiece(of range: Range<Int>, _ body: (RawSpan) -> Void) {
        var (offset, next): (Int, Int) = (range.lowerBound, firstPart(endingAfter: range.lowerBound))
        while offset < range.upperBound {
            let isShared: Bool = next < parts.count && parts[next].start <= offset
            let limit: Int = next == parts.count ? .max : isShared ? parts[next].end : parts[next].start
            let end: Int = min(limit, range.upperBound)
            if isShared {
                let part: Part = parts[next]
                body(part.bytes.span.bytes.extracting(offset - part.start..<end - part.start))
                next += 1
            } else {
                let shared: Int = sharedBytes(before: next)
                body(own.span.bytes.extracting(offset - shared..<end - shared))
            }
            offset = end
        }
    }

    /// Appends a copy of these bytes to `out`.
    public func copy(_ range: Range<Int>, to out: inout [UInt8]) {
        forEachPiece(of: range) { out.append(copying: $0) }
    }

    /// Lets go of the shared parts, and keeps the own memory.
    public mutating func removeAll() {
        own.removeAll(keepingCapacity: true)
        releaseShared()
    }

    /// Lets go of the shared parts without changing ``own``, which another thread may still share. Only the own bytes
    /// remain.
    public mutating func releaseShared() { (parts, sharedCount) = ([], 0) }

    private func firstPart(endingAfter offset: Int) -> Int {
        // The newest rows are read most.
        if parts.last.map({ $0.end <= offset }) ?? true { return parts.count }
        var (low, high): (Int, Int) = (0, parts.count - 1)
        while low < high {
            let middle: Int = (low + high) / 2
            if parts[middle].end <= offset { low = middle + 1 } else { high = middle }
        }
        return low
    }

    private func sharedBytes(before part: Int) -> Int {
        part < parts.count ? parts[part].start - parts[part].ownBefore : sharedCount
    }
}
