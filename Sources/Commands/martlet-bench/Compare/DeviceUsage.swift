internal import Foundation

/// What a block device has written since it appeared: for all its users, with the file system's journal.
struct DeviceUsage {
    let writes: Int
    let bytes: Int

    /// - Returns: nil if the directory is on no block device.
    init?(under directory: String) {
        var status: stat = stat()
        guard stat(directory, &status) == 0 else { return nil }
        let major: dev_t = (status.st_dev >> 8) & 0xfff
        let minor: dev_t = status.st_dev & 0xff | (status.st_dev >> 12) & 0xffff_ff00
        // Documentation/block/stat.rst of Linux; its sectors always have 512 bytes.
        let fields: [Int] = (ProcessUsage.text("/sys/dev/block/\(major):\(minor)/stat") ?? "")
            .split(whereSeparator: \.isWhitespace).compactMap { Int($0) }
        guard fields.count > 6 else { return nil }
        writes = fields[4]
        bytes = fields[6] * 512
    }
}
