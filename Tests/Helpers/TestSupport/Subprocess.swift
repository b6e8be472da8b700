import Foundation
import Glibc
import Synchronization

/// Runs programs to their end.
package enum Subprocess {
    package struct Result: Sendable {
        /// The exit code, or the number of the signal that ended it.
        package var status: Int32
        /// Whether a signal ended it: a crash, or our own kill.
        package var signalled: Bool
        package var output: [UInt8]
        package var errors: [UInt8]

        package var text: String { String(decoding: output, as: UTF8.self) }
        package var errorText: String { String(decoding: errors, as: UTF8.self) }
    }

    package struct TimedOut: Error, CustomStringConvertible {
        package var command: String
        package var description: String { "did not end in time: \(command)" }
    }

    /// Runs `program` and waits for it without blocking a thread.
    /// - Parameters:
    ///   - environment: added to this process's own.
    ///   - timeout: time after which it is killed and `TimedOut` is thrown.
    package static func run(
        _ program: String, _ arguments: [String] = [], input: [UInt8] = [], environment: [String: String] = [:],
        timeout: Duration = patience
    ) async throws -> Result {
        let directory = try PackageFiles.temporaryDirectory("run")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let inputPath = directory + "/in"
        try Data(input).write(to: URL(fileURLWithPath: inputPath))
        let child = try ChildProcess(
            program, arguments, environment: environment, inputPath: inputPath, outputPath: directory + "/out",
            errorPath: directory + "/err")
        guard let end = await child.waitForEnd(timeout: timeout) else {
            child.signal(.kill)
            _ = await child.waitForEnd()
            throw TimedOut(command: ([program] + arguments).joined(separator: " "))
        }
        return Result(
            status: end.status, signalled: end.signalled,
            output: [UInt8](try Data(contentsOf: URL(fileURLWithPath: directory + "/out"))),
            errors: [UInt8](try Data(contentsOf: URL(fileURLWithPath: directory + "/err"))))
    }
}

/// A program that runs in parallel to the test.
package final class ChildProcess: Sendable {
    package enum Signal: Int32, Sendable {
        case interrupt = 2
        case kill = 9
        case terminate = 15
        case stop = 19
        case resume = 18
    }

    package struct End: Sendable {
        package var status: Int32
        package var signalled: Bool

        var isSuccess: Bool { status == 0 && !signalled }
    }

    package let pid: Int32
    private let ended = Mutex<End?>(nil)

    /// - Parameters:
    ///   - program: a path.
    ///   - environment: added to this process's own.
    ///   - outputPath: the file is created or truncated, as is `errorPath`, which may be the same file.
    package convenience init(
        _ program: String, _ arguments: [String], environment: [String: String] = [:], inputPath: String = "/dev/null",
        outputPath: String, errorPath: String
    ) throws {
        let pid = try Spawn.withFiles(input: inputPath, output: outputPath, errors: errorPath) {
            try Spawn.start(program, arguments, environment: environment, $0)
        }
        self.init(pid)
    }

    /// Connects the program to pipes; `input` and `output` are its ends, which the caller may close afterwards.
    package convenience init(_ program: String, _ arguments: [String], input: Int32, output: Int32) throws {
        self.init(
            try Spawn.start(
                program, arguments, Spawn.Streams(input: input, output: output, errors: STDERR_FILENO)))
    }

    private init(_ pid: pid_t) {
        self.pid = pid
        ChildKeeper.shared?.keep(pid)
    }

    /// How the program ended. Until this is set, the process ID belongs to the program.
    private var end: End? {
        ended.withLock { ended in
            if ended == nil, let end = Spawn.end(of: pid) {
                ended = end
                ChildKeeper.shared?.forget(pid)
            }
            return ended
        }
    }

    package var isRunning: Bool { end == nil }

    package func signal(_ signal: Signal) {
        ended.withLock { if $0 == nil { kill(pid, signal.rawValue) } }
        // One thread takes the signal and stops the others, which go on until it gets the processor.
        let deadline = ContinuousClock.now + .seconds(5)
        while signal == .stop, hasThreadThatCanRun, ContinuousClock.now < deadline { usleep(500) }
    }

    /// Whether ``Signal/stop`` has suspended the program.
    var isSuspended: Bool {
        (try? String(contentsOfFile: "/proc/\(pid)/status", encoding: .utf8))?.contains("State:\tT") == true
    }

    private var hasThreadThatCanRun: Bool {
        let threads = (try? FileManager.default.contentsOfDirectory(atPath: "/proc/\(pid)/task")) ?? []
        return threads.contains { thread in
            let status = (try? String(contentsOfFile: "/proc/\(pid)/task/\(thread)/status", encoding: .utf8)) ?? ""
            return status.contains("State:\tR") || status.contains("State:\tS")
        }
    }

    /// How it ended, or nil if it still runs after `timeout`.
    package func waitForEnd(timeout: Duration = patience) async -> End? {
        let deadline = ContinuousClock.now + timeout
        while true {
            if let end { return end }
            if ContinuousClock.now >= deadline { return nil }
            // Not cancellable, because a cancelled caller must still wait for the process to end.
            await Task.detached { try? await Task.sleep(for: .milliseconds(3)) }.value
        }
    }
}
