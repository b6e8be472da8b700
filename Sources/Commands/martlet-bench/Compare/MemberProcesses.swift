internal import Foundation
internal import Synchronization

/// Starts and stops the processes of a benchmark cluster on the loopback interface, with default settings, and owns
/// their files. Call `stop()` to kill the processes and remove the files.
final class MemberProcesses {
    let program: String
    let directory: URL
    /// The certificate that members and clients use; nil if the cluster runs without TLS.
    let certificate: TestCertificate?
    private let setting: Workload.Setting
    private let firstPort: Int
    private(set) var processes: [Process] = []
    private var signals: [any DispatchSourceSignal] = []

    private static let mostMembers: Int = 3
    private static let endingSignals: [Int32] = [SIGINT, SIGTERM, SIGHUP]
    /// Lets only one thread at a time kill the members and remove their directory. A signal handler does so, which
    /// fails the benchmark, which then cleans up too. Two concurrent removals would each stop halfway.
    private static let ending: Mutex<Void> = Mutex(())

    init(_ program: String, _ setting: Workload.Setting, in parent: String, firstPort: Int) async throws {
        directory = URL(filePath: parent).appending(path: "martlet-bench-\(UUID())")
        self.program = program
        self.setting = setting
        self.firstPort = firstPort
        try FileManager.default.createDirectory(at: directory, withIntermediateDirectories: false)
        do { certificate = setting.isSecure ? try await TestCertificate(in: directory) : nil } catch {
            try? FileManager.default.removeItem(at: directory)
            throw error
        }
        do { for member in 0..<setting.members { try start(member) } } catch {
            stop()
            throw error
        }
        endOnSignals()
    }

    func clientPort(of member: Int) -> Int { firstPort + member }
    func peerURL(of member: Int) -> String { url(firstPort + Self.mostMembers + member) }
    private func url(_ port: Int) -> String { (setting.isSecure ? "https" : "http") + "://127.0.0.1:\(port)" }
    private func logFile(of member: Int) -> URL { directory.appending(path: "m\(member).log") }

    /// Starts the process of a member, and truncates its log file. The member may be an initial one, one that has
    /// exited, or a new one with the next index. A new member must already have been added to the cluster.
    func start(_ member: Int) throws {
        precondition(member <= processes.count && member < Self.mostMembers, "no such member")
        let known: String = (0..<max(setting.members, member + 1)).map { "m\($0)=\(peerURL(of: $0))" }
            .joined(separator: ",")
        // strace's fault injection delays the server's disk syncs. With -D the server remains our child process. strace
        // stops a thread at every system call until the thread has made a traced one. So `set_robust_list` and
        // `sigaltstack`, which threads call at their start, are traced too.
        let delay: [String] = [
            "strace", "-D", "-f", "--seccomp-bpf", "-qq", "-o", "/dev/null", "-e",
            "trace=fsync,fdatasync,set_robust_list,sigaltstack", "-e",
            "inject=fsync,fdatasync:delay_exit=\(setting.syncDelay * 1000)",
        ]
        let client = url(clientPort(of: member))
        let peer = peerURL(of: member)
        let flags: [String] = [
            "--name=m\(member)", "--data-dir=\(directory.path)/m\(member)", "--listen-client-urls=\(client)",
            "--advertise-client-urls=\(client)", "--listen-peer-urls=\(peer)", "--initial-advertise-peer-urls=\(peer)",
            "--initial-cluster=\(known)", "--initial-cluster-state=\(member < setting.members ? "new" : "existing")",
            "--quota-backend-bytes=\(16 << 30)",
        ]
        let command: [String] = [program] + flags + setting.flags + (certificate?.flags ?? [])
        try launch((setting.syncDelay > 0 ? delay : []) + command, as: member)
    }

    /// Starts a gRPC proxy in front of the first member. The proxy takes the index and client port of the next member.
    func startProxy() throws {
        let number: Int = processes.count
        let flags: [String] = [
            "--endpoints=127.0.0.1:\(clientPort(of: 0))", "--listen-addr=127.0.0.1:\(clientPort(of: number))",
            "--data-dir=\(directory.path)/proxy", "--max-send-bytes=200000000",
        ]
        try launch([program, "grpc-proxy", "start"] + flags, as: number)
    }

    private func launch(_ command: [String], as member: Int) throws {
        let process: Process = Process()
        process.executableURL = URL(filePath: "/usr/bin/env")
        process.arguments = command
        try Data().write(to: logFile(of: member))
        process.standardInput = FileHandle.nullDevice
        process.standardError = try FileHandle(forWritingTo: logFile(of: member))
        try process.run()
        Self.ending.withLock { _ in
            if member < processes.count { processes[member] = process } else { processes.append(process) }
        }
    }

    /// Replaces the cluster with an empty one.
    func startOver() async throws {
        for member in processes.indices {
            try await end(member, by: SIGKILL)
            try FileManager.default.removeItem(at: directory.appending(path: "m\(member)"))
        }
        // Sync first, or the new members would stall while the device frees the blocks of the deleted files.
        try await ExternalProgram.check(["sync", "--file-system", directory.path])
        for member in processes.indices { try start(member) }
    }

    /// Sends a signal to a member, and waits until its process has exited.
    func end(_ member: Int, by signal: Int32) async throws {
        kill(processes[member].processIdentifier, signal)
        let limit: ContinuousClock.Instant = .now + .seconds(120)
        while processes[member].isRunning {
            guard .now < limit else { throw LoadFailure(description: "a member has not ended after 120 s") }
            try await Task.sleep(for: .milliseconds(5))
        }
    }

    /// Kills the present processes at a deadline, which fails every call that is waiting for them.
    /// - Returns: the timer. Cancel it when the work has ended in time.
    func scheduleKill(at deadline: ContinuousClock.Instant) -> Task<Void, any Error> {
        Task { [processes] in
            try await Task.sleep(until: deadline)
            for process in processes where process.isRunning { kill(process.processIdentifier, SIGKILL) }
        }
    }

    /// Waits until the member has logged `message` since its last start.
    /// - Parameter meanwhile: called every 10 ms during the wait.
    func wait(for message: String, of member: Int, seconds: Int, meanwhile: () throws -> Void = {}) async throws {
        let limit: ContinuousClock.Instant = .now + .seconds(seconds)
        while true {
            let log: String = String(decoding: try Data(contentsOf: logFile(of: member)), as: UTF8.self)
            guard processes[member].isRunning else {
                throw LoadFailure(description: "a member of \(program) has ended:\n\(log.suffix(1500))")
            }
            if log.contains("\"\(message)\"") { return }
            guard .now < limit else { throw LoadFailure(description: "no \"\(message)\" after \(seconds) s") }
            try meanwhile()
            try await Task.sleep(for: .milliseconds(10))
        }
    }

    /// Waits until the member logs that it is ready. The log line also proves that no other process owns the ports.
    func waitUntilServing(_ member: Int, seconds: Int = 30) async throws {
        try await wait(for: "ready to serve client requests", of: member, seconds: seconds)
    }

    /// Drops the members' files from the page cache. Mapped pages are not dropped, so stop the members first.
    func evictFiles() async throws {
        try await ExternalProgram.check(["sync", "--file-system", directory.path])
        let evict: [String] = ["dd", "if={}", "iflag=nocache", "count=0", "status=none"]
        try await ExternalProgram.check(["find", directory.path, "-type", "f", "-exec"] + evict + [";"])
    }

    /// Ends the members and removes their data.
    func stop() {
        endAll()
        for source in signals { source.cancel() }
        for number in Self.endingSignals { signal(number, SIG_DFL) }
    }

    /// Installs signal handlers that kill the members. Ctrl-C does not reach the members, because each runs in its own
    /// process group.
    private func endOnSignals() {
        signals = Self.endingSignals.map { number in
            signal(number, SIG_IGN)
            let source: any DispatchSourceSignal = DispatchSource.makeSignalSource(signal: number)
            source.setEventHandler {
                self.endAll()
                exit(128 + number)
            }
            source.resume()
            return source
        }
    }

    private func endAll() {
        Self.ending.withLock { _ in
            for process in processes where process.isRunning { kill(process.processIdentifier, SIGKILL) }
            while processes.contains(where: \.isRunning) { usleep(10_000) }
            try? FileManager.default.removeItem(at: directory)
        }
    }
}
