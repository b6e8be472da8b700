internal import Glibc
package import Platform

/// Reads the process's statistics from `/proc`.
extension ProcessStatistics {
    /// Returns the process's current statistics, at the cost of a few system calls.
    package static func current() -> ProcessStatistics {
        var result = ProcessStatistics()
        result.readStat(text("/proc/self/stat"), bootTime: bootTime(text("/proc/stat")))
        result.readNetwork(text("/proc/self/net/dev"))
        // The listing itself holds one descriptor.
        result.openDescriptors = max(0, ((try? LinuxDisk().list("/proc/self/fd"))?.count ?? 0) - 1)
        result.descriptorLimit = softLimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue))
        result.virtualLimit = softLimit(__rlimit_resource_t(RLIMIT_AS.rawValue))
        return result
    }

    /// Returns the total bytes that have been read from disks and written to disks for this process.
    static func diskBytes() -> Int {
        text("/proc/self/io").split(separator: "\n").map { $0.split(separator: " ") }
            .filter { ["read_bytes:", "write_bytes:"].contains($0.first ?? "") }.reduce(0) {
                $0 + (Int($1.last ?? "") ?? 0)
            }
    }

    /// Returns the CPU time of each running thread, ordered by thread ID.
    package static func threads() -> [ThreadUsage] {
        let ids = ((try? LinuxDisk().list("/proc/self/task")) ?? []).compactMap { Int($0) }.sorted()
        return ids.compactMap { id in
            let stat = text("/proc/self/task/\(id)/stat")
            guard let start = stat.firstIndex(of: "("), let end = stat.lastIndex(of: ")") else { return nil }
            var usage = ProcessStatistics()
            usage.readStat(stat, bootTime: 0)
            return ThreadUsage(name: String(stat[stat.index(after: start)..<end]), seconds: usage.cpuSeconds)
        }
    }

    /// Reads the fields after the command name, which is in parentheses and may contain spaces; see proc(5).
    mutating func readStat(_ text: String, bootTime: Double) {
        guard let nameEnd = text.lastIndex(of: ")") else { return }
        let fields = text[text.index(after: nameEnd)...].split(separator: " ")
        // fields[0] is proc(5)'s field 3, the state.
        guard fields.count > 21 else { return }
        let ticksPerSecond = Double(max(1, sysconf(Int32(_SC_CLK_TCK))))
        cpuSeconds = ((Double(fields[11]) ?? 0) + (Double(fields[12]) ?? 0)) / ticksPerSecond
        startTime = bootTime + (Double(fields[19]) ?? 0) / ticksPerSecond
        virtualBytes = UInt64(fields[20]) ?? 0
        residentBytes = (UInt64(fields[21]) ?? 0) * UInt64(max(1, sysconf(Int32(_SC_PAGESIZE))))
    }

    /// Reads lines of `name: received bytes, 7 more numbers, sent bytes, …` after two lines of headings.
    mutating func readNetwork(_ text: String) {
        for line in text.split(separator: "\n").dropFirst(2) {
            let parts = line.split(separator: ":", maxSplits: 1)
            guard parts.count == 2 else { continue }
            let numbers = parts[1].split(separator: " ")
            guard numbers.count >= 9, parts[0].split(separator: " ").first != "lo" else { continue }
            networkReceivedBytes &+= UInt64(numbers[0]) ?? 0
            networkSentBytes &+= UInt64(numbers[8]) ?? 0
        }
    }

    private static func bootTime(_ text: String) -> Double {
        for line in text.split(separator: "\n") where line.hasPrefix("btime ") {
            return Double(line.dropFirst(6)) ?? 0
        }
        return 0
    }

    private static func softLimit(_ resource: __rlimit_resource_t) -> UInt64 {
        var limit = rlimit()
        return getrlimit(resource, &limit) == 0 ? UInt64(limit.rlim_cur) : 0
    }

    /// The content of a file of `/proc`, whose size is not known before the read.
    private static func text(_ path: String) -> String {
        guard let file = try? LinuxDisk().open(path, .read), let bytes = try? file.read(at: 0, count: 1 << 18) else {
            return ""
        }
        return String(decoding: bytes, as: UTF8.self)
    }
}
