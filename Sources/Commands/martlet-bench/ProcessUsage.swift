internal import Foundation
internal import MartletPlatformLinux
internal import Platform

/// The resources that a process on this machine has used so far, from `/proc`. Server and load generator share the
/// processors, so elapsed time alone does not show which of them is the bottleneck.
struct ProcessUsage: Sendable {
    /// User and system time of all threads.
    var processorSeconds: Double
    /// How often its present threads have gone to sleep.
    var wakeUps: Int
    /// Bytes of physical memory without file pages.
    var anonymousBytes: Int
    /// The most bytes of physical memory that it has had, with file pages.
    var peakBytes: Int

    /// - Parameter process: nil for this one.
    /// - Returns: nil when there is no such process.
    init?(of process: Int?) {
        let directory = "/proc/" + (process.map(String.init) ?? "self")
        var clock: clockid_t = 0
        var time = timespec()
        guard process.map({ 0 < $0 && $0 <= pid_t.max }) ?? true, clock_getcpuclockid(pid_t(process ?? 0), &clock) == 0,
            clock_gettime(clock, &time) == 0, let status = Self.text(directory + "/status")
        else { return nil }
        processorSeconds = Double(time.tv_sec) + Double(time.tv_nsec) / 1e9
        // "RssAnon:     12345 kB"; missing for a process that has ended.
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

/// Processor time and memory of server and load generator over a measurement.
struct UsageMeter {
    private let server: Int?
    private let before: (server: ProcessUsage?, own: ProcessUsage?)

    /// - Parameter server: its process, if it is known.
    init(server: Int?) {
        self.server = server
        before = (server.flatMap { ProcessUsage(of: $0) }, ProcessUsage(of: nil))
    }

    /// The processor time used since then, as lines of the report.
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

    /// Growth of the server's memory in bytes since then; negative if it has shrunk.
    var addedBytes: Int? {
        guard let before = before.server, let after = server.flatMap({ ProcessUsage(of: $0) }) else { return nil }
        return after.anonymousBytes - before.anonymousBytes
    }
}
