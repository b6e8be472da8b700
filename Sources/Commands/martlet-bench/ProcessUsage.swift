internal import Foundation
internal import MartletPlatformLinux
internal import Platform

/// The resources that a process on this machine has used so far, from `/proc`. Server and load generator share the
/// processors, so elapsed time alone does not show which of them is the bottleneck.
struct ProcessUsage: Sendable {
    /// The user and system CPU time of all threads of the process.
    var processorSeconds: Double
    /// The number of times that the process's current threads have gone to sleep (voluntary context switches).
    var wakeUps: Int
    /// The resident memory of the process in bytes, excluding file pages.
    var anonymousBytes: Int
    /// The peak resident memory of the process in bytes, including file pages.
    var peakBytes: Int

    /// Reads the current usage of a process. Returns nil if there is no such process.
    /// - Parameter process: the process ID; nil for the calling process.
    init?(of process: Int?) {
        let directory = "/proc/" + (process.map(String.init) ?? "self")
        var clock: clockid_t = 0
        var time = timespec()
        guard process.map({ 0 < $0 && $0 <= pid_t.max }) ?? true, clock_getcpuclockid(pid_t(process ?? 0), &clock) == 0,
            clock_gettime(clock, &time) == 0, let status = Self.text(directory + "/status")
        else { return nil }
        processorSeconds = Double(time.tv_sec) + Double(time.tv_nsec) / 1e9
        // Parses a status line such as "RssAnon: 12345 kB". The line is missing if the process has exited.
        func number(_ name: String, in status: String) -> Int {
            let line: Substring? = status.split(separator: "\n").first { $0.hasPrefix(name) }
            return line?.split(whereSeparator: \.isWhitespace).dropFirst().first.flatMap { Int($0) } ?? 0
        }
        anonymousBytes = number("RssAnon:", in: status) << 10
        peakBytes = number("VmHWM:", in: status) << 10
        wakeUps = ((try? LinuxDisk().list(directory + "/task")) ?? []).reduce(0) { sum, thread in
            sum + number("voluntary_ctxt_switches:", in: Self.text("\(directory)/task/\(thread)/status") ?? "")
        }
    }

    static func text(_ path: String) -> String? {
        guard let bytes = try? LinuxDisk().open(path, .read).read(at: 0, count: 1 << 14) else { return nil }
        return String(decoding: bytes, as: UTF8.self)
    }
}

/// Measures the CPU time and memory that the server and the load generator use from the meter's creation on.
struct UsageMeter {
    private let server: Int?
    private let before: (server: ProcessUsage?, own: ProcessUsage?)

    /// - Parameter server: the server's process ID, if it is known.
    init(server: Int?) {
        self.server = server
        before = (server.flatMap { ProcessUsage(of: $0) }, ProcessUsage(of: nil))
    }

    /// Returns the CPU time per operation since the meter was created, as lines of the report.
    /// - Parameters:
    ///   - count: the number of operations.
    ///   - thing: the name of an operation.
    func processorTime(per thing: String, count: Int) -> [Figure] {
        var figures: [Figure] = []
        func add(_ name: String, _ before: ProcessUsage?, _ after: ProcessUsage?) {
            guard let before, let after, count > 0 else { return }
            let microseconds = (after.processorSeconds - before.processorSeconds) * 1e6 / Double(count)
            figures.append(Figure("\(name)'s processor time for each \(thing)", microseconds, "µs", places: 3))
        }
        add("server", before.server, server.flatMap { ProcessUsage(of: $0) })
        add("load generator", before.own, ProcessUsage(of: nil))
        return figures
    }

    /// The growth of the server's memory in bytes since the meter was created; negative if the memory has shrunk.
    var addedBytes: Int? {
        guard let before = before.server, let after = server.flatMap({ ProcessUsage(of: $0) }) else { return nil }
        return after.anonymousBytes - before.anonymousBytes
    }
}
