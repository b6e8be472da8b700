/// A string of bytes in pieces, so that long parts can stay in the arrays that they came in.
///
/// Only the tail changes. The pieces before it are sealed, and any thread may keep and read them.
@available(macOS 26, iOS 26, tvOS 26, watchOS 26, visionOS 26, *)
@usableFromInline package struct GatheredBytes: Sendable {
    @usableFromInline struct Piece: Sendable {
        @usableFromInline let start: Int
        @usableFromInline let bytes: ArraySlice<UInt8>
    }

    /// A shorter part is copied: that costs less than a piece.
    package static let shortestShared: Int = 2048

    /// The bytes behind the sealed ones.
    @usableFromInline package var tail: [UInt8]
    @usableFromInline var pieces: [Piece] = []
    @usableFromInline var sealedCount: Int = 0

    package init(_ tail: [UInt8] = []) { self.tail = tail }

    @inlinable package var count: Int { sealedCount + tail.count }
    @inlinable package var isEmpty: Bool { count == 0 }

    /// All bytes in one array. Without sealed pieces it is no copy.
    package var joined: [UInt8] {
        if pieces.isEmpty { return tail }
        var all: [UInt8] = []
        all.reserveCapacity(count)
        copy(0..<count, to: &all)
        return all
    }

    /// Turns the tail into a piece of its exact size. The tail keeps its memory.
    package mutating func seal() {
        var bytes: [UInt8] = []
        bytes.append(copying: tail.span.bytes)
        tail.removeAll(keepingCapacity: true)
        add(bytes[...])
    }

    /// Appends bytes without a copy, and keeps all of their array alive.
    package mutating func append(sharing bytes: ArraySlice<UInt8>) {
        seal()
        add(bytes)
    }

    private mutating func add(_ bytes: ArraySlice<UInt8>) {
        if bytes.isEmpty { return }
        pieces.append(Piece(start: sealedCount, bytes: bytes))
        sealedCount += bytes.count
    }

    /// Passes these bytes to `body` in pieces, in their order. O(log pieces) to find the first.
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

    /// Appends the pieces that hold these bytes to `out`, without a copy.
    /// - Returns: false, and appends nothing, if some of the bytes are in the tail.
    @inlinable package func share(_ range: Range<Int>, to out: inout [ArraySlice<UInt8>]) -> Bool {
        guard range.upperBound <= sealedCount else { return false }
        forEachSealed(in: range) { piece, part in
            let first: Int = pieces[piece].bytes.startIndex
            out.append(pieces[piece].bytes[first + part.lowerBound..<first + part.upperBound])
        }
        return true
    }

    /// Appends a copy of these bytes to `out`.
    package func copy(_ range: Range<Int>, to out: inout [UInt8]) {
        forEachPiece(of: range) { out.append(copying: $0) }
    }

    /// Calls `body` with these bytes in one span.
    /// - Parameter scratch: gets a copy of them if they lie in several pieces.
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

    /// Lets go of the sealed pieces, and keeps the tail's memory.
    package mutating func removeAll() {
        tail.removeAll(keepingCapacity: true)
        if !pieces.isEmpty { pieces.removeAll(keepingCapacity: true) }
        sealedCount = 0
    }

    /// Passes the number of each piece that has some of these bytes, and their offsets in it.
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

    /// The last piece that begins at or before `offset`.
    @inlinable func position(of offset: Int) -> Int {
        var first = 0
        var count: Int = pieces.count
        // The halves are chosen without a branch, which the processor could not predict.
        while count > 1 {
            let half: Int = count / 2
            first += pieces[first + half].start <= offset ? half : 0
            count -= half
        }
        return first
    }
}
