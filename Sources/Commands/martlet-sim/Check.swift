import ArgumentParser
import Checkers
import Foundation

struct Check: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Judge a recorded history of reads and changes of single keys.",
        discussion: """
            The file has one JSON object for each operation, as `martlet-sim run --history FILE` writes it:

              {"client":1,"key":0,"action":"put","value":7,"call":3,"return":5,"revision":12}

            Exits with 1 if the operations have no linear order, or if revisions contradict it.
            docs/internals/simulation.md describes the fields.
            """)

    @Argument(help: "The file.") var history: String

    func run() throws {
        let text: String
        do { text = try String(contentsOfFile: history, encoding: .utf8) } catch {
            throw ValidationError("cannot read \(history): \(error.localizedDescription)")
        }
        let operations: [KeyOperation]
        do { operations = try HistoryFile.read(text) } catch { throw ValidationError("\(history), \(error)") }
        print("\(operations.count) operations, \(operations.count { $0.completion == nil }) without a response")
        if let wrong = RevisionChecker.violation(in: operations) {
            print("VIOLATION revisions are in order: \(wrong)")
            throw ExitCode.failure
        }
        switch LinearizabilityChecker.check(operations) {
        case .linearizable: print("linearizable")
        case .violation(let wrong):
            print("VIOLATION single keys are linearizable: \(wrong)")
            throw ExitCode.failure
        case .gaveUp(let key, let count):
            print("undecided: key \(key) with \(count) operations needs a longer search than is allowed")
            throw ExitCode(2)
        }
    }
}
