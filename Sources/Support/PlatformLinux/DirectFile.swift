internal import Base
internal import Glibc
internal import Platform

/// A second descriptor of an open file, with `O_DIRECT`. Its reads and writes are whole sectors in aligned memory.
final class DirectFile: UncachedReader {
    /// The alignment of buffers for `O_DIRECT`. It is a multiple of every supported sector size.
    private static let alignment: Int = 4096

    let file: LinuxFile
    let sector: Int

    /// Opens the file again with `O_DIRECT`. Fails unless the file is on ext4 or XFS: other file systems ignore the
    /// flag, copy on write, or are remote.
    /// - Parameter access: `O_RDONLY` or `O_RDWR`.
    init?(of descriptor: Int32, path: String, access: Int32) {
        var status = stat()
        var other = stat()
        guard fstat(descriptor, &status) == 0, let sector = Self.sectorSize(of: status.st_dev) else { return nil }
        let direct: Int32 = retryingInterrupts { open(path, access | O_CLOEXEC | directFlag) }
        guard direct >= 0 else { return nil }
        let file: LinuxFile = LinuxFile(descriptor: direct, path: path)
        guard fstat(direct, &other) == 0, (other.st_dev, other.st_ino) == (status.st_dev, status.st_ino) else {
            return nil
        }
        self.file = file
        self.sector = sector
    }

    func read(at offset: Int64, count: Int) throws(DiskError) -> [UInt8] {
        let head: Int = Int(offset) % sector
        let length: Int = (head + count + sector - 1) / sector * sector
        // SAFETY: the memory is freed at the end of this call, and only its filled part is copied.
        let memory = UnsafeMutableRawBufferPointer.allocate(byteCount: length, alignment: Self.alignment)
        defer { memory.deallocate() }
        var output: OutputRawSpan = OutputRawSpan(buffer: memory, initializedCount: 0)
        try file.read(at: offset - Int64(head), count: length, into: &output)
        let filled: Int = output.finalize(for: memory)
        return Array(memory.prefix(filled).dropFirst(head).prefix(count))
    }

    /// Returns the device's physical sector size, or nil unless the device holds a mounted ext4 or XFS. The physical
    /// size matters because a device must read a sector before it can write part of it.
    ///
    /// Both facts come from sysfs. It has a directory for each device with a mounted ext4 or XFS, and a partition uses
    /// the `queue` directory of its disk.
    private static func sectorSize(of device: dev_t) -> Int? {
        let major: dev_t = (device >> 8) & 0xfff | (device >> 32) & 0xffff_f000
        let minor: dev_t = device & 0xff | (device >> 12) & 0xffff_ff00
        let directory: String = "/sys/dev/block/\(major):\(minor)"
        var link: [CChar] = [CChar](repeating: 0, count: Int(PATH_MAX))
        let length: Int = readlink(directory, &link, link.count)
        guard length > 0, let last = link[..<length].split(separator: 0x2f).last else { return nil }
        let name: String = String(decoding: last.map { UInt8(truncatingIfNeeded: $0) }, as: UTF8.self)
        guard ["ext4", "xfs"].contains(where: { access("/sys/fs/\($0)/\(name)", F_OK) == 0 }) else { return nil }
        for queue in ["queue", "../queue"] {
            let file: (any DiskFile)? = try? LinuxDisk().open("\(directory)/\(queue)/physical_block_size", .read)
            guard let text = try? file?.read(at: 0, count: 16) else { continue }
            let size: Int? = Int(String(decoding: text.prefix { $0 != 0x0a }, as: UTF8.self))
            return [512, 1024, 2048, alignment].first { $0 == size }
        }
        return nil
    }
}

/// `O_DIRECT`, which the Swift import of fcntl.h has only under glibc's own name.
private let directFlag: Int32 = __O_DIRECT
