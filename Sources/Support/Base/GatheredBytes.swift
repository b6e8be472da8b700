/// A byte buffer for gathered writes. It consists of pieces, so that long parts can stay in their original arrays
/// without a copy. Append short parts to `tail`, and long parts with ``append(sharing:)``.
///
/// Only the tail changes. The pieces before it are sealed, and any thread may keep and read them.
@available(macOS 26, iOS 26, tvOS 26, watchOS 26, visionOS 26, *)
public struct GatheredBytes: Sendable {
    @usableFromInline struct Piece: Sendable {
        @usableFromInline let start: Int
        @usableFromInline let bytes: ArraySlice<UInt8>
    }

    /// The shortest slice that is worth referencing instead of copying. For a shorter one, the copy costs less.
    package static let shortestShared: Int = 2048

    /// The mutable end of the buffer, which follows the immutable `pieces`.
    @usableFromInline package var tail: [UInt8]
    @usableFromInline var pieces: [Piece] = []
    @usableFromInline var sealedCount: Int = 0

    package init(_ tail: [UInt8] = []) { self.tail = tail }

    @inlinable package var count: Int { sealedCount + tail.count }
    @inlinable package var isEmpty: Bool { count == 0 }

    /// All bytes in one array. Nothing is copied if they are all in `tail`.
    package var joined: [UInt8] {
        if pieces.isEmpty { return tail }
        var all: [UInt8] = []
        all.reserveCapacity(count)
        copy(0..<count, to: &all)
        return all
    }

    /// Moves the bytes of `tail` into a new immutable piece of exactly their size. `tail` keeps its capacity.
    package mutating func seal() {
        var bytes: [UInt8] = []
        bytes.append(copying: tail.span.bytes)
        tail.removeAll(keepingCapacity: true)
        add(bytes[...])
    }

    /// Appends `bytes` without a copy. The buffer then keeps the slice's whole array alive.
    package mutating func append(sharing bytes: ArraySlice<UInt8>) {
        seal()
        add(bytes)
    }

    private mutating func add(_ bytes: ArraySlice<UInt8>) {
        if bytes.isEmpty { return }
        pieces.append(Piece(start: sealedCount, bytes: bytes))
        sealedCount += bytes.count
    }

    /// Passes the bytes in `range` to `body` piece by piece, in order. Finding the first piece is O(log pieces).
    @inlinable @inline(__always)
    package func forEachPiece(of range: Range<Int>, _ body: (RawSpan) -> Void) {
        if range.lowerBound < sealedCount {
            forEachSealed(in: range) { piece, part in
                let bytes: ArraySlice<UInt8> = pieces[piece].bytes
                body(bytes.span.bytes.extracting(part))
            }
        }
        guard range.upperBound > sealedCount else { return }
        body(tail.span.bytes.extracting(max(range.lowerBound - sealedCount, 0)..<range.upperBound - sealedCount))
    }

    /// Appends slices that hold the bytes in `range` to `out`, without a copy.
    /// - Returns: false if some of the bytes are in the mutable `tail`. Nothing is appended then.
    @inlinable package func share(_ range: Range<Int>, to out: inout [ArraySlice<UInt8>]) -> Bool {
        guard range.upperBound <= sealedCount else { return false }
        forEachSealed(in: range) { piece, part in
            let first: Int = pieces[piece].bytes.startIndex
            out.append(pieces[piece].bytes[first + part.lowerBound..<first + part.upperBound])
        }
        return true
    }

    /// Appends a copy of the bytes in `range` to `out`.
    package func copy(_ range: Range<Int>, to out: inout [UInt8]) {
        forEachPiece(of: range) { out.append(copying: $0) }
    }

    /// Calls `body` with the bytes in `range` as one contiguous span.
    /// - Parameter scratch: receives a copy of the bytes if they lie in several pieces.
    @inlinable package func withSpan<Result, Failure>(
        of range: Range<Int>, joinedIn scratch: inout [UInt8], _ body: (Span<UInt8>) throws(Failure) -> Result
    ) throws(Failure) -> Result {
        if range.lowerBound >= sealedCount {
            return try body(tail.span.extracting(range.lowerBound - sealedCount..<range.upperBound - sealedCount))
        }
        let piece: Piece = pieces[position(of: range.lowerBound)]
        if range.upperBound - piece.start <= piece.bytes.count {
            return try body(
                piece.bytes.span.extracting(range.lowerBound - piece.start..<range.upperBound - piece.start))
        }
        scratch.removeAll(keepingCapacity: true)
        scratch.reserveCapacity(range.count)
        forEachPiece(of: range) { scratch.append(copying: $0) }
        return try body(scratch.span)
    }

    /// Empties the buffer. Releases the immutable pieces, and keeps the capacity of `tail`.
    package mutating func removeAll() {
        tail.removeAll(keepingCapacity: true)
        if !pieces.isEmpty { pieces.removeAll(keepingCapacity: true) }
        sealedCount = 0
    }

    /// Calls `body` for each element of `pieces` that overlaps `range`. It passes the element's index, and the
    /// overlapping range within that element.
    @inlinable @inline(__always)
    func forEachSealed(in range: Range<Int>, _ body: (Int, Range<Int>) -> Void) {
        var offset: Int = range.lowerBound
        var piece: Int = position(of: range.lowerBound)
        while offset < min(range.upperBound, sealedCount) {
            let start: Int = pieces[piece].start
            let end: Int = min(range.upperBound, start + pieces[piece].bytes.count)
            body(piece, offset - start..<end - start)
            offset = end
            piece += 1
        }
    }

    /// Returns the index of the last piece that begins at or before `offset`.
    @inlinable func position(of offset: Int) -> Int {
        var first = 0
        var count: Int = pieces.count
        // The binary search picks a half without a branch, because the processor could not predict that branch.
        while count > 1 {
            let half: Int = count / 2
            first += pieces[first + half].start <= offset ? half : 0
            count -= half
        }
        return first
    }
}
