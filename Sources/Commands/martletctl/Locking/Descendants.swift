internal import CMartletProcess
internal import FoundationEssentials
internal import Glibc
internal import MartletCommandSupport
internal import MartletPlatformLinux
internal import Platform

/// Finds and ends all processes below this one. Call `adoptOrphans` before the first child starts, so that a process
/// stays a descendant when its parent exits, whatever process group or session it has moved to.
enum Descendants {
    /// A process as `/proc` shows it. Its ID and its start time together identify it, since IDs are reused.
    private struct Entry {
        let id: pid_t
        let parent: pid_t
        let start: UInt64
    }

    /// The longest time between `SIGTERM` and `SIGKILL`. It is short, because the lock may have its next holder.
    private static let gracePeriod: Duration = .seconds(1)
    private static let pollInterval: Duration = .milliseconds(5)
    private static let longestPause: Duration = .seconds(1)

    static func adoptOrphans() throws {
        guard martlet_adopt_orphans() == 0 else {
            throw CommandFailure(.failed, "cannot become a subreaper: \(String(cString: strerror(errno)))")
        }
    }

    /// Sends `SIGTERM` to all descendants, and `SIGKILL` to those that outlast the grace period or `deadline`. Returns
    /// when all of them have exited, also those that this process has no right to signal.
    static func end(by deadline: Instant? = nil) {
        let clock: LinuxClock = LinuxClock()
        let endOfGrace: Instant = clock.now() + gracePeriod
        let killTime: Instant = min(deadline ?? endOfGrace, endOfGrace)
        signalAll(SIGTERM)
        while reap(), clock.now() < killTime { pause(for: pollInterval) }
        // Each round also finds the processes that were forked during the round before.
        var interval: Duration = pollInterval
        var hasWarned: Bool = false
        while reap() {
            let refusing: [pid_t] = signalAll(SIGKILL)
            if interval == longestPause, !refusing.isEmpty, !hasWarned {
                Terminal.note("Warning: no permission to end the processes \(refusing); waiting for them")
                hasWarned = true
            }
            pause(for: interval)
            interval = min(interval * 2, longestPause)
        }
    }

    /// Collects the children that have exited, and returns whether any child is left.
    /// - Parameter hasExited: gets the process ID and the wait status of each collected child.
    @discardableResult static func reap(_ hasExited: (pid_t, Int32) -> Void = { _, _ in }) -> Bool {
        while true {
            var status: Int32 = 0
            let child: pid_t = waitpid(-1, &status, WNOHANG)
            guard child > 0 else { return child == 0 }
            hasExited(child, status)
        }
    }

    private static func pause(for time: Duration) { usleep(UInt32(time / .microseconds(1))) }

    /// Signals parents before their children, so that a script does not go on to its next command.
    /// - Returns: the processes that this one has no right to signal.
    @discardableResult private static func signalAll(_ number: Int32) -> [pid_t] {
        // `/proc` may belong to an outer PID namespace, in which this process has another ID than `getpid` returns.
        guard let link = try? FileManager.default.destinationOfSymbolicLink(atPath: "/proc/self"),
            let root = pid_t(link)
        else { return [] }
        var refusing: [pid_t] = []
        for process in all(below: root) {
            let failure: Int32? = inDirectory(of: process.id) { directory in
                // The open directory keeps referring to one process, even if that exits and its ID is reused.
                guard entry(of: process.id, in: directory)?.start == process.start else { return nil }
                if martlet_signal_process(directory, number) == 0 { return nil }
                // Kernels before 5.1 lack that call, and old container runtimes forbid it.
                guard errno != ESRCH, root == getpid() else { return errno }
                return kill(process.id, number) == 0 ? nil : errno
            }
            if failure == EPERM { refusing.append(process.id) }
        }
        return refusing
    }

    /// Returns the descendants of `root`, each after its parent.
    private static func all(below root: pid_t) -> [Entry] {
        let names: [String] = (try? FileManager.default.contentsOfDirectory(atPath: "/proc")) ?? []
        let entries: [Entry] = names.compactMap { pid_t($0) }.compactMap { id in
            inDirectory(of: id) { entry(of: id, in: $0) }
        }
        var children: [pid_t: [Entry]] = Dictionary(grouping: entries, by: \.parent)
        var found: [Entry] = entries.filter { $0.id == root }
        var visited: Int = 0
        while visited < found.count {
            let parent: Entry = found[visited]
            // A process that is older than its supposed parent was the child of an earlier process with that ID.
            found += (children.removeValue(forKey: parent.id) ?? []).filter { $0.start >= parent.start }
            visited += 1
        }
        return Array(found.dropFirst())
    }

    /// Runs `body` with a descriptor of a process's directory in `/proc`. Returns nil if the process is gone.
    private static func inDirectory<Result>(of id: pid_t, _ body: (Int32) -> Result?) -> Result? {
        let directory: Int32 = open("/proc/\(id)", O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        guard directory >= 0 else { return nil }
        defer { close(directory) }
        return body(directory)
    }

    /// Reads the fields 4 and 22 of the file `stat`, which proc_pid_stat(5) describes.
    private static func entry(of id: pid_t, in directory: Int32) -> Entry? {
        let file: Int32 = openat(directory, "stat", O_RDONLY | O_CLOEXEC)
        guard file >= 0 else { return nil }
        defer { close(file) }
        var bytes: [UInt8] = Array(repeating: 0, count: 1024)
        let count: Int = read(file, &bytes, bytes.count)
        // The second field is the process's name in parentheses, which may itself contain spaces and parentheses.
        guard count > 0, let endOfName = bytes[..<count].lastIndex(of: UInt8(ascii: ")")) else { return nil }
        let fields: [Substring] = String(decoding: bytes[endOfName + 1..<count], as: UTF8.self).split(separator: " ")
        guard fields.count > 19, let parent = pid_t(fields[1]), let start = UInt64(fields[19]) else { return nil }
        return Entry(id: id, parent: parent, start: start)
    }
}
