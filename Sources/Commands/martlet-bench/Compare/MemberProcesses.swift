internal import Foundation
internal import Synchronization

/// The processes of a cluster on the loopback interface, with default settings, and their files.
final class MemberProcesses {
    let program: String
    let directory: URL
    /// Nil without TLS.
    let certificate: TestCertificate?
    private let setting: Workload.Setting
    private let firstPort: Int
    private(set) var processes: [Process] = []
    private var signals: [any DispatchSourceSignal] = []

    private static let mostMembers: Int = 3
    private static let endingSignals: [Int32] = [SIGINT, SIGTERM, SIGHUP]
    /// The load fails when a signal has ended the members, and two removals at once would each stop halfway.
    private static let ending: Mutex<Void> = Mutex(())

    init(_ program: String, _ setting: Workload.Setting, in parent: String, firstPort: Int) throws {
        directory = URL(filePath: parent).appending(path: "martlet-bench-\(UUID())")
        self.program = program
        self.setting = setting
        self.firstPort = firstPort
        try FileManager.default.createDirectory(at: directory, withIntermediateDirectories: false)
        do { certificate = setting.isSecure ? try TestCertificate(in: directory) : nil } catch {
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

    /// Starts a founder, a member that has ended, or the next one, which the cluster must know. Its log begins anew.
    func start(_ member: Int) throws {
        precondition(member <= processes.count && member < Self.mostMembers, "no such member")
        let known: String = (0..<max(setting.members, member + 1)).map { "m\($0)=\(peerURL(of: $0))" }
            .joined(separator: ",")
        // strace's fault injection delays the syncs. With -D the server remains the child process. It stops a
        // thread at every call until that has made a traced one, so two are traced with which threads begin.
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

    /// Starts a gRPC proxy of the first member. It takes the number, and so the client port, of the next member.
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
        // The new members would wait while the device frees the blocks.
        try Process.check(["sync", "--file-system", directory.path])
        for member in processes.indices { try start(member) }
    }

    /// Returns when the member has ended.
    func end(_ member: Int, by signal: Int32) async throws {
        kill(processes[member].processIdentifier, signal)
        let limit: ContinuousClock.Instant = .now + .seconds(120)
        while processes[member].isRunning {
            guard .now < limit else { throw LoadFailure(description: "a member has not ended after 120 s") }
            try await Task.sleep(for: .milliseconds(5))
        }
    }

    /// Returns when the member has logged this message since its start.
    /// - Parameter meanwhile: is called every 10 ms.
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

    /// Its log line also shows that the ports are its own.
    func waitUntilServing(_ member: Int, seconds: Int = 30) async throws {
        try await wait(for: "ready to serve client requests", of: member, seconds: seconds)
    }

    /// Drops the members' files from the page cache. Mapped pages stay, so the members should have ended.
    func evictFiles() throws {
        try Process.check(["sync", "--file-system", directory.path])
        let evict: [String] = ["dd", "if={}", "iflag=nocache", "count=0", "status=none"]
        try Process.check(["find", directory.path, "-type", "f", "-exec"] + evict + [";"])
    }

    /// Ends the members and removes their data.
    func stop() {
        endAll()
        for source in signals { source.cancel() }
        for number in Self.endingSignals { signal(number, SIG_DFL) }
    }

    /// The members are in process groups of their own, which Ctrl-C does not reach.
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
