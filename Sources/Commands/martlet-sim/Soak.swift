import ArgumentParser
import ClusterSimulation
import Foundation
import Synchronization

struct Soak: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Run one scenario after the other, each with a new seed.",
        discussion: "Stops at the first failure, prints it with the command that repeats it, and exits with 1.")

    @Option(help: "How long to go on, in seconds of real time.") var seconds = 60.0
    @Option(help: "The first run's seed, each further one's is greater by 1; without it a new one is drawn.")
    var seed: UInt64?
    @Option(help: "Stop after this number of runs.") var runs = Int.max
    @Option(help: "Runs at the same time.") var jobs = ProcessInfo.processInfo.activeProcessorCount
    @Option(name: .customLong("scenario"), help: "Only scenarios with these names.") var names: [String] = []
    @OptionGroup var scenarios: ScenarioOptions

    func validate() throws {
        guard seconds > 0, runs > 0, (1...256).contains(jobs) else {
            throw ValidationError("--seconds and --runs are positive, and --jobs is between 1 and 256")
        }
    }

    /// The number of seeds that one child process runs. Starting a process takes as long as simulating several seconds.
    private static let runsOfProcess = 5

    private struct State: Sendable {
        var next = 0
        var done = 0
        var virtualSeconds = 0
        var failure: (run: PlannedRun, result: PlannedRun.Result)?
        var nextReport: Date
    }

    func run() async throws {
        let all = try names.isEmpty ? scenarios.all().map(\.name) : names.map { try scenarios.named($0).name }
        let first = seed ?? UInt64.random(in: 1...999_999)
        show("soak: scenarios \(all.joined(separator: ", ")); seeds from \(first)")
        let start = Date()
        let state = Mutex(State(nextReport: start + 10))
        let seconds = seconds
        let runs = runs
        let file = scenarios.file
        await withWorkers(jobs) {
            while let run = state.withLock({ state -> PlannedRun? in
                guard state.failure == nil, state.next < runs, Date().timeIntervalSince(start) < seconds else {
                    return nil
                }
                let count = min(Self.runsOfProcess, runs - state.next)
                defer { state.next += count }
                return PlannedRun(
                    scenario: all[state.next / Self.runsOfProcess % all.count], seed: first &+ UInt64(state.next),
                    runs: count, file: file)
            }) {
                let result = await run.run()
                state.withLock { state in
                    state.done += result.passed + (result.hasFailed ? 1 : 0)
                    state.virtualSeconds += result.virtualSeconds
                    if result.hasFailed, state.failure == nil {
                        let seed = run.seed &+ UInt64(result.passed)
                        state.failure = (PlannedRun(scenario: run.scenario, seed: seed, file: file), result)
                    }
                    guard Date() >= state.nextReport else { return }
                    state.nextReport = Date() + 10
                    show("soak: \(state.done) runs, \(state.virtualSeconds) virtual s in \(elapsed(since: start)) s")
                }
            }
        }
        let end = state.withLock { $0 }
        if let (run, result) = end.failure {
            show(result.failureOutput)
            show("soak: a run ended with \(result.end); \(await run.replayLine())")
        }
        show(
            "soak: runs=\(end.done) failed=\(end.failure == nil ? 0 : 1) virtual=\(end.virtualSeconds)s "
                + "wall=\(elapsed(since: start))s seeds=\(first)...\(first &+ UInt64(max(0, end.next - 1)))")
        if end.failure != nil { throw ExitCode.failure }
    }
}

private func elapsed(since start: Date) -> Int { Int(Date().timeIntervalSince(start)) }
