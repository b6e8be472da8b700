/// The content of a simulated file, stored as copy-on-write pages. Pages exist only where data were written; the rest
/// reads as zeros. A copy costs nothing until it or the original changes, so a disk can be forked at every sync.
///
/// Invariant: all bytes of a page beyond `size` are zero.
struct SparseBytes: Sendable, Equatable {
    static let pageSize = 4096

    private(set) var size = 0
    /// The file's pages. An empty page reads as zeros, and so does a page beyond the end of this array.
    private var pages: [[UInt8]] = []

    static func == (a: SparseBytes, b: SparseBytes) -> Bool {
        guard a.size == b.size else { return false }
        let zeros = [UInt8](repeating: 0, count: pageSize)
        func page(_ bytes: SparseBytes, _ i: Int) -> [UInt8] {
            i < bytes.pages.count && !bytes.pages[i].isEmpty ? bytes.pages[i] : zeros
        }
        return (0..<max(a.pages.count, b.pages.count)).allSatisfy { page(a, $0) == page(b, $0) }
    }

    /// Returns `count` bytes from `offset`, or fewer at the end of the file.
    func read(at offset: Int, count: Int) -> [UInt8] {
        let end = min(size, offset + count)
        guard offset < end else { return [] }
        var result = [UInt8](repeating: 0, count: end - offset)
        var at = offset
        while at < end {
            let (index, start) = at.quotientAndRemainder(dividingBy: SparseBytes.pageSize)
            let n = min(SparseBytes.pageSize - start, end - at)
            if index < pages.count, !pages[index].isEmpty {
                result.replaceSubrange((at - offset)..<(at - offset + n), with: pages[index][start..<(start + n)])
            }
            at += n
        }
        return result
    }

    /// Writes `bytes` at `offset`, growing the file if they reach beyond its end.
    mutating func write(_ bytes: ArraySlice<UInt8>, at offset: Int) {
        size = max(size, offset + bytes.count)
        var at = offset
        var source = bytes
        while !source.isEmpty {
            let (index, start) = at.quotientAndRemainder(dividingBy: SparseBytes.pageSize)
            let n = min(SparseBytes.pageSize - start, source.count)
            let piece = source.prefix(n)
            while pages.count <= index { pages.append([]) }
            if pages[index].isEmpty {
                // Pages of zeros are not stored, so a 64 MB WAL segment that is copied in takes only the memory of its
                // data. Small writes are not checked for zeros, because the check takes longer than the write.
                if bytes.count <= 1 << 16 || piece.contains(where: { $0 != 0 }) {
                    pages[index] = [UInt8](repeating: 0, count: SparseBytes.pageSize)
                    pages[index].replaceSubrange(start..<(start + n), with: piece)
                }
            } else {
                pages[index].replaceSubrange(start..<(start + n), with: piece)
            }
            source = source.dropFirst(n)
            at += n
        }
    }

    /// Truncates or extends to `length`; removed bytes read as zeros if the file grows again.
    mutating func resize(to length: Int) {
        if length < size {
            let (index, start) = length.quotientAndRemainder(dividingBy: SparseBytes.pageSize)
            if start > 0, index < pages.count, !pages[index].isEmpty {
                pages[index].replaceSubrange(
                    start..., with: repeatElement(0, count: SparseBytes.pageSize - start))
            }
            let keep = start > 0 ? index + 1 : index
            if pages.count > keep { pages.removeSubrange(keep...) }
        }
        size = length
    }

    /// Calls `body` with each stored page and its offset.
    func forEachPage(_ body: (_ offset: Int, _ bytes: [UInt8]) -> Void) {
        for (index, page) in pages.enumerated() where !page.isEmpty { body(index * SparseBytes.pageSize, page) }
    }
}
