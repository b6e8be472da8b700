import ArgumentParser
import Checkers
import ClusterSimulation
import Foundation
import Simulation

/// The `--file` option, which selects between the built-in scenarios and those of a file.
struct ScenarioOptions: ParsableArguments {
    @Option(help: "A file with scenarios, instead of the built-in ones; see docs/internals/simulation.md.")
    var file: String?

    func all() throws -> [Scenario] {
        guard let file else { return Scenario.standard }
        let text: String
        do { text = try String(contentsOfFile: file, encoding: .utf8) } catch {
            throw ValidationError("cannot read \(file): \(error.localizedDescription)")
        }
        do { return try Scenario.read(text) } catch let error as DecodingError {
            throw ValidationError("\(file): \(error.explanation)")
        } catch {
            throw ValidationError("\(file): \(error)")
        }
    }

    func named(_ name: String) throws -> Scenario {
        let all = try all()
        guard let scenario = all.first(where: { $0.name == name }) else {
            throw ValidationError("no scenario \(name); there are \(all.map(\.name).joined(separator: ", "))")
        }
        return scenario
    }
}

extension DecodingError {
    /// Describes what is wrong with a scenario file, without mentioning Swift's types.
    fileprivate var explanation: String {
        let (context, text): (Context, String) =
            switch self {
            case .keyNotFound(let key, let context): (context, "`\(key.stringValue)` is missing")
            case .typeMismatch(_, let context), .valueNotFound(_, let context), .dataCorrupted(let context):
                (context, context.debugDescription)
            @unknown default: (Context(codingPath: [], debugDescription: ""), "\(self)")
            }
        let path = context.codingPath.map(\.stringValue).joined(separator: ".")
        return path.isEmpty ? text : "\(path): \(text)"
    }
}

struct Run: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Run one scenario with one seed.",
        discussion: "The last line contains the hash of everything that happened. Exits with 1 if something was wrong.")

    @Option(help: "The seed; without it a new one is drawn.") var seed: UInt64?
    @Option(help: "Run this number of seeds, each greater by 1, until one fails.") var runs = 1
    @Option(help: "The scenario's name; `martlet-sim list` shows all.") var scenario = "everything"
    @OptionGroup var scenarios: ScenarioOptions
    @Option(help: "How long clients and faults are active, in virtual seconds, instead of the scenario's time.")
    var seconds: Double?
    @Option(help: "Only these faults of the seed's plan, such as 3,17.", transform: parseNumbers)
    var faults: Set<Int>?
    @Option(help: "Put a bug into the members; `martlet-sim bugs` lists them.") var bug: String?
    @Option(help: "Write a line for everything that happens to a file; `-` for the standard output.") var trace: String?
    @Option(help: "Draw roles, terms, faults and commits of all members into an SVG file.") var timeline: String?
    @Option(help: "Write the operations on single keys to a file, for `martlet-sim check`.") var history: String?
    @Flag(help: "After a failure, search for a shorter run that fails in the same way.") var shrink = false
    @Flag(help: "Print neither the counts nor the command that repeats a run.") var quiet = false

    func validate() throws {
        if let seconds, !(seconds > 0 && seconds <= 3_600) {
            throw ValidationError("--seconds is more than 0 and at most 3600")
        }
        guard runs > 0 else { throw ValidationError("--runs is positive") }
        if runs > 1, shrink || trace != nil || timeline != nil || history != nil {
            throw ValidationError("--runs goes with none of --trace, --timeline, --history and --shrink")
        }
    }

    func run() async throws {
        let scenario = try scenarios.named(scenario)
        let first = seed ?? UInt64.random(in: 1...999_999)
        for number in 0..<UInt64(runs) {
            let planned = PlannedRun(
                scenario: scenario.name, seed: first &+ number, bug: try bug.map(findBug)?.name, file: scenarios.file,
                seconds: seconds, faults: faults?.sorted())
            try await run(shrink ? await shortest(planned, of: scenario) : planned, of: scenario)
        }
    }

    private func run(_ planned: PlannedRun, of scenario: Scenario) async throws {
        // Print the replay command first, because a failed assertion ends the process.
        let replay = quiet ? nil : await planned.replayLine()
        if let replay { show(replay) }
        let seed = planned.seed
        var options = SimulationRun.Options()
        options.seconds = planned.seconds
        options.faults = planned.faults.map(Set.init)
        options.bug = try bug.map(findBug)
        options.recordsEvents = timeline != nil
        options.trace = try trace.map(openTrace).map { file in { file.print($0) } }
        if timeline != nil || history != nil, await planned.run().hasFailed {
            // A failed assertion would end this process before it writes the timeline and history files. So run the
            // simulation in a child process first, to find the virtual time of its last trace line. This process then
            // also writes the files when it reaches that time.
            let lines = await planned.run(["--trace", "-"]).output.split(separator: "\n")
            if let time = lines.reversed().lazy.compactMap(RunLog.time(of:)).first {
                options.interim = (time, { do { try writeFiles(of: $0) } catch { Self.exit(withError: error) } })
            }
        }
        let start = Date()
        var nextReport = start + 5
        options.progress = { seconds in
            guard Date() >= nextReport else { return }
            nextReport = Date() + 5
            FileHandle.standardError.print("\(scenario.name): \(seconds) virtual s")
        }
        let outcome = SimulationRun.run(scenario, seed: seed, options)
        try writeFiles(of: outcome)
        if let violation = outcome.violation {
            print("VIOLATION \(violation)")
            for line in outcome.tail { print("  \(line)") }
            if let replay { print(replay) }
        }
        let virtual = outcome.virtualTime / .seconds(1)
        let wall = Date().timeIntervalSince(start)
        for (name, count) in outcome.counts.sorted(by: { $0.key < $1.key }) where count > 0 && !quiet {
            print("  \(name): \(count)")
        }
        show(
            "scenario=\(scenario.name) seed=\(seed) result=\(outcome.violation == nil ? "ok" : "failed") "
                + "virtual=\(Int(virtual))s wall=\(String(format: "%.2f", wall))s hash=\(outcome.hash)")
        if outcome.violation != nil { throw ExitCode.failure }
    }

    private func writeFiles(of outcome: SimulationRun.Outcome) throws {
        if let timeline { try write(Timeline.svg(outcome), to: timeline) }
        if let history { try write(HistoryFile.write(outcome.history), to: history) }
    }

    /// Returns the shortest run found that fails in the same way as `planned`, or `planned` itself if it passes.
    private func shortest(_ planned: PlannedRun, of scenario: Scenario) async -> PlannedRun {
        let original = await planned.run()
        guard original.hasFailed else { return planned }
        let plan = SimulationRun.plan(scenario, seed: planned.seed, seconds: seconds).filter {
            faults?.contains($0.number) ?? true
        }
        func limited(to extent: Shrinker.Extent) -> PlannedRun {
            var run = planned
            run.seconds = extent.seconds
            run.faults = extent.faults
            return run
        }
        let best = await Shrinker.shrink(plan, seconds: seconds ?? scenario.seconds) { extent in
            let result = await limited(to: extent).run()
            guard result.hasFailed, result.violatedRule == original.violatedRule else { return false }
            FileHandle.standardError.print("it fails with \(extent.faults.count) faults in \(extent.seconds) s")
            return true
        }
        show("the shortest run found has \(best.faults.count) of \(plan.count) faults:")
        return limited(to: best)
    }
}

private func parseNumbers(_ text: String) throws -> Set<Int> {
    if text == "none" { return [] }
    let parts = text.split(separator: ",")
    let numbers = parts.compactMap { Int($0) }
    guard numbers.count == parts.count else { throw ValidationError("`none`, or numbers separated by commas") }
    return Set(numbers)
}

func findBug(_ name: String) throws -> SeededBug {
    guard SeededBug.areAvailable else {
        throw ValidationError("this build has no seeded bugs; `make sim` makes one that has")
    }
    guard let bug = SeededBug.all.first(where: { $0.name == name }) else {
        throw ValidationError("no bug \(name); there are \(SeededBug.all.map(\.name).joined(separator: ", "))")
    }
    return bug
}

func write(_ text: String, to path: String) throws {
    do { try text.write(toFile: path, atomically: false, encoding: .utf8) } catch {
        throw ValidationError("cannot write \(path): \(error.localizedDescription)")
    }
}

extension FileHandle {
    func print(_ line: String) { write(Data((line + "\n").utf8)) }
}

/// Opens the file of a trace. Lines are not buffered: a failed assertion would lose the last ones.
private func openTrace(_ path: String) throws -> FileHandle {
    if path == "-" { return .standardOutput }
    try write("", to: path)
    guard let handle = FileHandle(forWritingAtPath: path) else { throw ValidationError("cannot write \(path)") }
    return handle
}
