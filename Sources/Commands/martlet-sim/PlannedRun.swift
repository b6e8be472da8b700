import Foundation

/// Describes a simulation to run: a scenario, one or more seeds, and optionally a deliberate bug to turn on. Commands
/// that search for failures run it in a child process, so that a failed assertion ends only the child.
struct PlannedRun: Sendable {
    var scenario: String
    var seed: UInt64
    /// The number of consecutive seeds to run, starting at `seed` and stopping at the first failure.
    var runs = 1
    var bug: String?
    var file: String?
    var seconds: Double?
    var faults: [Int]?

    struct Result: Sendable {
        var hasFailed: Bool
        /// How the child process ended, such as `status 1`.
        var end: String
        /// The child's standard output and standard error, combined.
        var output: String

        /// The rule that a failed run has violated, or the location of the assertion that ended the process.
        var violatedRule: String {
            for line in output.split(separator: "\n") {
                if line.hasPrefix("VIOLATION ") { return String(line.dropFirst(10).prefix { $0 != ":" }) }
                for mark in ["Assertion failed", "Precondition failed", "Fatal error"] {
                    // Use only the assertion's location, because its message may contain numbers that differ from run
                    // to run.
                    if let range = line.range(of: ": \(mark)") {
                        return "the assertion at \(line[..<range.lowerBound])"
                    }
                }
            }
            return end
        }

        /// The summary line of each run that has completed.
        private var summaries: [Substring] { output.split(separator: "\n").filter { $0.hasPrefix("scenario=") } }
        /// The output without the summary lines of the seeds that passed.
        var failureOutput: String {
            output.split(separator: "\n").filter { !$0.contains(" result=ok ") }.joined(separator: "\n")
        }
        /// The number of seeds that passed.
        var passed: Int { summaries.count { $0.contains(" result=ok ") } }
        /// How long all runs took together, in virtual seconds.
        var virtualSeconds: Int {
            summaries.reduce(0) { sum, line in
                guard let range = line.range(of: " virtual=") else { return sum }
                return sum + (Int(line[range.upperBound...].prefix { $0.isNumber }) ?? 0)
            }
        }
    }

    var arguments: [String] {
        var arguments = ["run", "--scenario", scenario, "--seed", "\(seed)"]
        if runs > 1 { arguments += ["--runs", "\(runs)"] }
        if let file { arguments += ["--file", file] }
        if let seconds { arguments += ["--seconds", "\(seconds)"] }
        if let faults {
            arguments += ["--faults", faults.isEmpty ? "none" : faults.map { "\($0)" }.joined(separator: ",")]
        }
        if let bug { arguments += ["--bug", bug] }
        return arguments
    }

    /// Returns a line with the seed, the git commit of the current directory, and the command that replays the run.
    func replayLine() async -> String {
        let git = try? await ProgramOutcome(running: ["git", "describe", "--always", "--dirty"])
        let commit =
            git.flatMap { $0.status == 0 ? $0.text.split(separator: "\n").last : nil }.map { ", commit \($0)" } ?? ""
        return "seed \(seed)\(commit); to repeat it: martlet-sim \(arguments.joined(separator: " "))"
    }

    /// Executes the run in a child process of this binary, with further `options`.
    func run(_ options: [String] = []) async -> Result {
        let program = Bundle.main.executablePath ?? CommandLine.arguments[0]
        do {
            let result = try await ProgramOutcome(running: [program] + arguments + ["--quiet"] + options)
            return Result(
                hasFailed: result.status != 0, end: "\(result.isSignalled ? "signal" : "status") \(result.status)",
                output: result.text)
        } catch {
            return Result(hasFailed: true, end: "no result", output: "\(error)")
        }
    }
}

/// Runs several workers at the same time until all have ended.
func withWorkers(_ count: Int, _ work: @escaping @Sendable () async -> Void) async {
    await withTaskGroup { group in for _ in 0..<count { group.addTask { await work() } } }
}

/// Prints a line and flushes it, even if the output is a pipe or a file.
func show(_ line: String) {
    print(line)
    fflush(nil)
}
