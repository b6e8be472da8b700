import ArgumentParser
import ClusterSimulation
import Foundation
import Synchronization

struct Bugs: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Put known bugs into the members, one after the other, and show that the scenarios find them.",
        discussion: """
            For each bug scenarios run with the seeds 1, 2, 3… until one fails; the same run without the bug must pass.
            The last line says how many were found. Exits with 1 if one was not. Needs the build of `make sim`.
            """)

    @Option(name: .customLong("bug"), help: "Only these bugs.") var names: [String] = []
    @Option(help: "How many runs to try for one bug.") var runs: Int = 10_000
    @Option(help: "Also give up on a bug after so many seconds of real time.") var seconds: Double?
    @Option(help: "Runs at the same time.") var jobs = ProcessInfo.processInfo.activeProcessorCount

    func validate() throws {
        guard runs > 0, seconds ?? 1 > 0, (1...256).contains(jobs) else {
            throw ValidationError("--runs and --seconds are positive, and --jobs is between 1 and 256")
        }
    }

    private struct Search: Sendable {
        var next = 0
        var done = 0
        var found: (run: PlannedRun, rule: String)?
    }

    func run() async throws {
        let bugs = try names.isEmpty ? SeededBug.all : names.map(findBug)
        guard SeededBug.areAvailable else {
            throw ValidationError("this build has no seeded bugs; `make sim` makes one that has")
        }
        var found = 0
        for bug in bugs {
            let start = Date()
            let search = await search(bug)
            let time = String(format: "%.0f s", Date().timeIntervalSince(start))
            guard let (run, rule) = search.found else {
                show("| \(bug) | not found | \(search.done) | \(time) | |")
                continue
            }
            let control = await PlannedRun(scenario: run.scenario, seed: run.seed).run()
            guard !control.hasFailed else {
                show(control.output)
                show("the same run fails without the bug \(bug)")
                throw ExitCode.failure
            }
            found += 1
            show("| \(bug) | \(run.scenario) | \(search.done) | \(time) | \(rule) |")
        }
        show("\(found) of \(bugs.count) found")
        if found < bugs.count { throw ExitCode.failure }
    }

    private func search(_ bug: SeededBug) async -> Search {
        let search = Mutex(Search())
        let start = Date()
        let runs = runs
        let seconds = seconds ?? .infinity
        let scenarios = bug.scenarios
        await withWorkers(jobs) {
            while let run = search.withLock({ search -> PlannedRun? in
                guard search.found == nil, search.next < runs, Date().timeIntervalSince(start) < seconds else {
                    return nil
                }
                defer { search.next += 1 }
                return PlannedRun(
                    scenario: scenarios[search.next % scenarios.count], seed: UInt64(search.next + 1), bug: bug.name)
            }) {
                let result = await run.run()
                search.withLock { search in
                    search.done += 1
                    if result.hasFailed, search.found == nil { search.found = (run, result.violatedRule) }
                    if search.done % 100 == 0 { FileHandle.standardError.print("\(bug): \(search.done) runs so far") }
                }
            }
        }
        return search.withLock { $0 }
    }
}
