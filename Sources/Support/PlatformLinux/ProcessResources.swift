public import Platform

/// The processors and memory that this process may use, according to its CPU affinity and its control groups.
public struct ProcessResources: Sendable, Equatable {
    /// The number of processors that the process may use; nil if there is no limit, or the limit cannot be read.
    public private(set) var processors: Int?
    public private(set) var memoryBytes: Int?
    /// The machine's memory, or `memoryBytes` if that is less.
    public private(set) var usableBytes: Int?

    /// Reads the limits from `/proc` and `/sys/fs/cgroup` on `disk`.
    public init(on disk: any Disk = LinuxDisk()) {
        func text(_ path: String) -> String {
            String(decoding: (try? disk.open(path, .read).read(at: 0, count: 1 << 16)) ?? [], as: UTF8.self)
        }
        func numbers(_ path: String) -> [Int?] { text(path).split(whereSeparator: \.isWhitespace).map { Int($0) } }
        var processors: [Int] = []
        var memory: [Int] = []
        for line in text("/proc/self/status").split(separator: "\n") where line.hasPrefix("Cpus_allowed:") {
            processors.append(line.dropFirst(13).compactMap(\.hexDigitValue).reduce(0) { $0 + $1.nonzeroBitCount })
        }
        for group in Self.groups(text("/proc/self/cgroup")) {
            // The CPU quota and period are in `cpu.max` with cgroup v2, and in two separate files with cgroup v1.
            let quota: [Int?] =
                numbers("\(group)/cpu.max") + numbers("\(group)/cpu.cfs_quota_us")
                + numbers("\(group)/cpu.cfs_period_us")
            if quota.count == 2, let time = quota[0], let period = quota[1], time > 0, period > 0 {
                processors.append((time - 1) / period + 1)
            }
            memory += (numbers("\(group)/memory.max") + numbers("\(group)/memory.limit_in_bytes")).compactMap { $0 }
        }
        self.processors = processors.filter { $0 > 0 }.min()
        memoryBytes = memory.min()
        // /proc/meminfo begins with `MemTotal: N kB`.
        if case let kilobytes?? = numbers("/proc/meminfo").dropFirst().first { memory.append(kilobytes << 10) }
        usableBytes = memory.min()
    }

    /// Returns the directories of the process's control groups and of all their ancestors, whose limits also apply.
    private static func groups(_ membership: String) -> [String] {
        membership.split(separator: "\n").flatMap { line -> [String] in
            let fields: [Substring] = line.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
            guard fields.count == 3 else { return [] }
            let path: [Substring] = fields[2].split(separator: "/")
            let root: String = fields[1].isEmpty ? "/sys/fs/cgroup" : "/sys/fs/cgroup/\(fields[1])"
            return (0...path.count).map { path.prefix($0).reduce(root) { "\($0)/\($1)" } }
        }
    }
}
