internal import Foundation

/// The write counters of a block device since it appeared. They include all processes and the file system's journal, so
/// a measurement takes the difference of two readings.
struct DeviceUsage {
    let writes: Int
    let bytes: Int

    /// Reads the counters of the device that holds `directory`. Returns nil if the directory is not on a block device.
    init?(under directory: String) {
        var status: stat = stat()
        guard stat(directory, &status) == 0 else { return nil }
        let major: dev_t = (status.st_dev >> 8) & 0xfff
        let minor: dev_t = status.st_dev & 0xff | (status.st_dev >> 12) & 0xffff_ff00
        // Linux's Documentation/block/stat.rst describes these fields. A sector there always has 512 bytes.
        let fields: [Int] = (ProcessUsage.text("/sys/dev/block/\(major):\(minor)/stat") ?? "")
            .split(whereSeparator: \.isWhitespace).compactMap { Int($0) }
        guard fields.count > 6 else { return nil }
        writes = fields[4]
        bytes = fields[6] * 512
    }
}
