internal import CMartletFileSystem
internal import Glibc
internal import Platform

/// A shared mapping of a file; unmapped by deinitialisation.
///
/// The mapping as a whole gets no `madvise` hint. Scans need the kernel's read-ahead, and since Linux 6.3 reads through
/// a mapping with `MADV_RANDOM` no longer keep their pages in the cache.
final class LinuxMapping: DiskMapping, @unchecked Sendable {
    // SAFETY: `base` and `capacity` are constants; the memory is read-only and stays mapped for the life of this
    // object.
    let base: UnsafeRawPointer
    let capacity: Int
    private weak let file: LinuxFile?

    private static let pageSize: Int = sysconf(Int32(_SC_PAGESIZE))
    /// The longest range for one `MADV_WILLNEED` call. The kernel truncates a request to the device's read-ahead size,
    /// which is 128 KiB by default.
    private static let longestPrefetch: Int = 128 << 10
    /// Whether the process runs under a system call filter. Such a filter cannot be inspected, and may kill the process
    /// at `mincore`, as systemd's `@system-service` does.
    private static let avoidsMincore: Bool = martlet_has_call_filter()
    /// The approximate number of pages that `isResident` samples in a long range. Without `mincore`, each page costs a
    /// system call.
    private static let sampledPages: Int = 8

    // SAFETY: `base` is a mapping of `capacity` bytes, which this object takes over.
    init(of file: LinuxFile, base: UnsafeRawPointer, capacity: Int) {
        if Self.avoidsMincore { file.keepAccessTime() }
        self.file = file
        self.base = base
        self.capacity = capacity
    }

    deinit { munmap(UnsafeMutableRawPointer(mutating: base), capacity) }

    func isResident(_ range: Range<Int>) -> Bool {
        let (start, count): (Int, Int) = aligned(range)
        if Self.avoidsMincore {
            return stride(from: start + count - 1, through: start, by: -max(Self.pageSize, count / Self.sampledPages))
                .allSatisfy { file?.isCached(at: $0) ?? true }
        }
        var pages: [UInt8] = [UInt8](repeating: 0, count: (count + Self.pageSize - 1) / Self.pageSize)
        // SAFETY: the range is within the mapping, and the kernel writes one byte for each of its pages.
        guard mincore(UnsafeMutableRawPointer(mutating: base + start), count, &pages) == 0 else { return true }
        return pages.allSatisfy { $0 & 1 == 1 }
    }

    func prefetch(_ range: Range<Int>) {
        let (start, count): (Int, Int) = aligned(range)
        for offset in stride(from: 0, to: count, by: Self.longestPrefetch) {
            // SAFETY: the range is within the mapping, and the advice changes none of it.
            let address: UnsafeMutableRawPointer = UnsafeMutableRawPointer(mutating: base + start + offset)
            madvise(address, min(Self.longestPrefetch, count - offset), MADV_WILLNEED)
        }
    }

    private func aligned(_ range: Range<Int>) -> (start: Int, count: Int) {
        precondition(range.lowerBound >= 0 && range.upperBound <= capacity)
        let start: Int = range.lowerBound / Self.pageSize * Self.pageSize
        return (start, range.upperBound - start)
    }
}
