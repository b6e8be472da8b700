import Foundation

extension Process {
    /// Runs a command for at most ten minutes, and waits for it on a dedicated thread.
    /// - Returns: how the command ended, and its combined standard output and standard error.
    static func output(of command: [String]) async throws -> (status: Int32, isSignalled: Bool, text: String) {
        try await withCheckedThrowingContinuation { continuation in
            Thread.detachNewThread {
                let process = Process()
                let pipe = Pipe()
                process.executableURL = URL(filePath: "/usr/bin/env")
                process.arguments = ["SWIFT_BACKTRACE=enable=no", "timeout", "--foreground", "-sKILL", "600"] + command
                process.standardOutput = pipe
                process.standardError = pipe
                continuation.resume(
                    with: Result {
                        try process.run()
                        let text: String = String(
                            decoding: try pipe.fileHandleForReading.readToEnd() ?? Data(), as: UTF8.self)
                        try pipe.fileHandleForReading.close()
                        process.waitUntilExit()
                        return (process.terminationStatus, process.terminationReason == .uncaughtSignal, text)
                    })
            }
        }
    }
}
