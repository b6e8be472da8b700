import Subprocess

/// Describes how another program has ended, and what it has printed. `init(running:)` runs the program.
struct ProgramOutcome: Sendable {
    /// The program's exit code, or the number of the signal that has ended it.
    let status: Int32
    let isSignalled: Bool
    /// The program's standard output and standard error, combined.
    let text: String

    /// Runs a command in its own process group, for at most ten minutes.
    init(running command: [String]) async throws {
        var options = PlatformOptions()
        options.processGroupID = 0
        let words: [String] = ["SWIFT_BACKTRACE=enable=no", "timeout", "--foreground", "-sKILL", "600"] + command
        let result = try await Subprocess.run(
            .name("env"), arguments: Arguments(words), platformOptions: options, input: .currentStandardInput,
            output: .string(limit: .max), error: .combinedWithOutput)
        text = result.standardOutput
        switch result.terminationStatus {
        case .exited(let code):
            status = code
            isSignalled = false
        case .signaled(let number):
            status = number
            isSignalled = true
        }
    }
}
