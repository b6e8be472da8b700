import Foundation

/// A scenario with a seed or several, and perhaps a bug. Searches run it in a process of its own, so a failed
/// assertion ends only that one.
struct PlannedRun: Sendable {
    var scenario: String
    var seed: UInt64
    /// How many seeds, each greater by 1, until one fails.
    var runs = 1
    var bug: String?
    var file: String?
    var seconds: Double?
    var faults: [Int]?

    struct Result: Sendable {
        var hasFailed: Bool
        /// How the process has ended, such as `status 1`.
        var end: String
        /// Of standard output and standard error.
        var output: String

        /// What a failed run has violated: a rule, or an assertion that has ended the process.
        var violatedRule: String {
            for line in output.split(separator: "\n") {
                if line.hasPrefix("VIOLATION ") { return String(line.dropFirst(10).prefix { $0 != ":" }) }
                for mark in ["Assertion failed", "Precondition failed", "Fatal error"] {
                    // The message may contain numbers that differ from run to run.
                    if let range = line.range(of: ": \(mark)") {
                        return "the assertion at \(line[..<range.lowerBound])"
                    }
                }
            }
            return end
        }

        /// The last lines of the runs that have come to their end.
        private var summaries: [Substring] { output.split(separator: "\n").filter { $0.hasPrefix("scenario=") } }
        /// The output without that of the seeds that have passed.
        var failureOutput: String {
            output.split(separator: "\n").filter { !$0.contains(" result=ok ") }.joined(separator: "\n")
        }
        /// How many seeds have passed before one failed.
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

    /// The seed, the commit that is checked out in the current directory, and the command that repeats the run.
    func replayLine() async -> String {
        let git = try? await Process.output(of: ["git", "describe", "--always", "--dirty"])
        let commit =
            git.flatMap { $0.status == 0 ? $0.text.split(separator: "\n").last : nil }.map { ", commit \($0)" } ?? ""
        return "seed \(seed)\(commit); to repeat it: martlet-sim \(arguments.joined(separator: " "))"
    }

    /// Runs it with this program.
    func run(_ options: [String] = []) async -> Result {
        let program = Bundle.main.executablePath ?? CommandLine.arguments[0]
        do {
            let result = try await Process.output(of: [program] + arguments + ["--quiet"] + options)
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

/// Prints a line at once, wherever the output goes.
func show(_ line: String) {
    print(line)
    fflush(nil)
}
