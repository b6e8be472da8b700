internal import Base
internal import Glibc
internal import Platform

/// Appends to a file with `O_DIRECT`, in whole sectors of the device. It fills the blocks ahead of the data with zeros.
///
/// Writing through the page cache would write whole pages. The zeros keep syncs cheap: the first write to a
/// preallocated block changes the file's extents, and the next sync must then also commit the file system's journal.
/// See docs/internals/storage.md, "Writes of the log".
final class DirectAppender: DiskAppender {
    /// The longest write that uses `O_DIRECT`. A longer write gains too little to justify a larger buffer.
    private static let longestWrite: Int = 1 << 20
    /// While the mean write is smaller than this, a write that reaches unwritten blocks is padded with zeros to the
    /// next multiple of `fillStep`. That saves later syncs a commit of the file system's journal. With larger writes,
    /// the zeros would cost more than they save.
    private static let longestFillingMean: Int = 6 << 10
    private static let fillStep: Int64 = 256 << 10
    private static let pageSize: Int = 4096

    private let file: LinuxFile
    let sector: Int
    // SAFETY: allocated in init, freed in deinit, and used by one thread at a time.
    private let buffer: UnsafeMutableRawBufferPointer
    /// The file offset at which the last write ended. `buffer` begins with the bytes of that write's last, partial
    /// sector.
    private var end: Int64?
    /// The file offset up to which all blocks have been written, with data or with zeros.
    private var filled: Int64 = 0
    /// The mean size of a write in bytes, over about the last 32 writes.
    private var mean: Int = 0
    private var isRefused: Bool = false

    init(_ direct: DirectFile) {
        file = direct.file
        sector = direct.sector
        buffer = .allocate(byteCount: Self.longestWrite + 2 * Self.pageSize, alignment: Self.pageSize)
    }

    deinit { buffer.deallocate() }

    func append(_ bytes: RawSpan, at offset: Int64, limit: Int64) throws(DiskError) -> Bool {
        try append(bytes.byteCount, at: offset, limit: limit) { put in put(bytes) }
    }

    func append(pieces: GatheredBytes, at offset: Int64, limit: Int64) throws(DiskError) -> Bool {
        try append(pieces.count, at: offset, limit: limit) { put in pieces.forEachPiece(of: 0..<pieces.count, put) }
    }

    /// Appends `count` bytes. The overloads for one buffer and for several buffers both call this.
    /// - Parameter fill: passes the `count` bytes to `put`, piece by piece and in order.
    private func append(
        _ count: Int, at offset: Int64, limit: Int64, _ fill: (_ put: (RawSpan) -> Void) -> Void
    ) throws(DiskError) -> Bool {
        let head: Int = Int(offset) % sector
        let start: Int64 = offset - Int64(head)
        let used: Int = head + count
        var stop: Int64 = start + Int64((used + sector - 1) / sector * sector)
        guard !isRefused, count <= Self.longestWrite, stop <= limit else { return false }
        mean += (count - mean) / 32
        if stop > filled, mean < Self.longestFillingMean, count < Int(Self.fillStep) {
            stop = min((stop / Self.fillStep + 1) * Self.fillStep, limit - limit % Int64(sector))
        }
        let length: Int = Int(stop - start)
        // SAFETY: `length` fits in `buffer`. It is at most `longestWrite` plus two sectors, or a short write plus
        // `fillStep`. The data fit too, because head + count ≤ length.
        let sectors: UnsafeMutableRawBufferPointer = UnsafeMutableRawBufferPointer(rebasing: buffer[..<length])
        do throws(DiskError) {
            if end.take() != offset, head > 0 { try readSector(at: start) }
            var next: Int = head
            fill { piece in
                // SAFETY: the pieces have `count` bytes in all, so they end at `used`.
                let place: Slice<UnsafeMutableRawBufferPointer> = sectors[next..<next + piece.byteCount]
                piece.withUnsafeBytes { UnsafeMutableRawBufferPointer(rebasing: place).copyMemory(from: $0) }
                next += piece.byteCount
            }
            precondition(next == used, "a write of \(count) bytes has got \(next - head)")
            sectors[used...].initializeMemory(as: UInt8.self, repeating: 0)
            try file.write(sectors.bytes, at: start)
        } catch {
            // EINVAL means that the kernel requires a different alignment, so fall back to ordinary writes for good.
            guard case .system(EINVAL, _) = error.reason else { throw error }
            isRefused = true
            return false
        }
        // SAFETY: both ranges are within `sectors`; they may overlap.
        sectors.copyMemory(from: UnsafeRawBufferPointer(rebasing: sectors[(used - used % sector)..<used]))
        end = offset + Int64(count)
        filled = max(filled, stop)
        return true
    }

    private func readSector(at offset: Int64) throws(DiskError) {
        // SAFETY: the buffer is longer than a sector.
        let memory: UnsafeMutableRawBufferPointer = UnsafeMutableRawBufferPointer(rebasing: buffer[..<sector])
        var output: OutputRawSpan = OutputRawSpan(buffer: memory, initializedCount: 0)
        try file.read(at: offset, count: sector, into: &output)
        guard output.finalize(for: memory) == sector else { throw systemError(EIO, "read", file.path) }
    }
}
