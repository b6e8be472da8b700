internal import ArgumentParser
internal import Foundation

extension MartletBench {
    struct Growth: AsyncParsableCommand {
        static let configuration: CommandConfiguration = CommandConfiguration(
            abstract: "Runs work at a usual size and at ten times that, and prints how its cost has grown.",
            discussion: """
                Exits with 1 if Martlet's processor time or memory grows more than \(Int(bound)) times. Each server's \
                command line tool must be beside it. Needs curl and GNU time. The work:
                \(GrowthCase.all.map { "  \($0.name)" }.joined(separator: "\n"))
                """)

        /// The largest acceptable factor by which the cost may grow when the work grows tenfold.
        private static let bound: Double = 13

        @Option(help: "etcd's program, or another build of Martlet. May be repeated.")
        var peer: [String] = []

        @Option(help: "Martlet's program; by default the one beside this one.")
        var server: String?

        @Option(help: "Run only the work whose name contains this. May be repeated.")
        var only: [String] = []

        @Option(help: "Use only this interface. May be repeated.")
        var interface: [GrowthTrial.Interface] = GrowthTrial.Interface.allCases

        @Option(help: "Multiplies all sizes.")
        var scale: Double = 1

        @Option(help: "Number of rounds. The cheapest one of each size counts, because noise only adds.")
        var rounds: Int = 3

        @Option(help: "Seconds after which a trial is given up.")
        var limit: Int = 60

        @Option(help: "Directory for the members' data.")
        var data: String = FileManager.default.temporaryDirectory.path

        @Option(help: "The first of the six ports that the member and the proxy listen on.")
        var port: Int = 22980

        private var programs: [String] {
            ([server ?? Bundle.main.bundleURL.appending(path: "martlet").path] + peer).map { URL(filePath: $0).path }
        }

        func validate() throws {
            guard rounds > 0, (1...86400).contains(limit), (0.001...100).contains(scale) else {
                throw ValidationError("--rounds must be positive, --limit 1 to 86,400, and --scale 0.001 to 100")
            }
            guard (1...65530).contains(port) else { throw ValidationError("--port must be 1 to 65530") }
            for part in only where !GrowthCase.all.contains(where: { $0.name.contains(part) }) {
                throw ValidationError("no work's name contains \"\(part)\"; --help lists them")
            }
            let tools: [String] = interface.contains(.commands) ? programs.map(GrowthTrial.tool) : []
            for program in programs + tools where !FileManager.default.isExecutableFile(atPath: program) {
                throw ValidationError("\(program) is not the path of a program")
            }
            guard !work.isEmpty else { throw ValidationError("none of this work uses that --interface") }
        }

        private var work: [(subject: GrowthCase, interface: GrowthTrial.Interface)] {
            GrowthCase.all.filter { subject in only.isEmpty || only.contains { subject.name.contains($0) } }
                .flatMap { subject in interface.filter(subject.uses).map { (subject, $0) } }
        }

        func run() async throws {
            let titles: [String] = try await Compare.titles(ofPeers: peer)
            printRow(["work", "size", "by"] + titles.flatMap { ["\($0), CPU ms", "MiB"] })
            printRow(["---", "---:", "---"] + repeatElement("---:", count: 2 * titles.count))
            var excessive: [String] = []
            for (subject, interface) in work {
                let size: Int = max(1, Int(Double(subject.usualSize) * scale))
                var cells: [String] = [subject.name, "\(size)", interface.rawValue]
                for (number, program) in programs.enumerated() {
                    let trial: GrowthTrial = GrowthTrial(
                        subject: subject, interface: interface, program: program, directory: data, firstPort: port,
                        limit: .seconds(limit))
                    let isPeer: Bool = number > 0
                    do {
                        let row = try await measure(trial, from: size)
                        cells += row.cells
                        if !isPeer, row.isExcessive { excessive.append("\(subject.name) by \(interface.rawValue)") }
                    } catch let failure as LoadFailure where isPeer {
                        // A failure of a server other than Martlet is only printed, so that the remaining benchmarks
                        // still run.
                        FileHandle.standardError.write(Data("\(failure)\n".utf8))
                        cells += ["fails", ""]
                    }
                }
                printRow(cells)
            }
            guard excessive.isEmpty else {
                throw LoadFailure(description: "above \(Int(Self.bound)) times: \(excessive.joined(separator: "; "))")
            }
        }

        /// Runs a benchmark at `size` and at ten times that size.
        /// - Returns: the report's table cells for CPU time and memory, and whether either has grown more than `bound`
        ///   times.
        private func measure(_ trial: GrowthTrial, from size: Int) async throws -> (cells: [String], isExcessive: Bool)
        {
            guard let usual = try await cheapest(trial, size: size),
                let large = try await cheapest(trial, size: 10 * size)
            else { return (["over \(limit) s", ""], true) }
            let cells = [
                Self.cell(usual.milliseconds, large.milliseconds), Self.cell(usual.mebibytes, large.mebibytes),
            ]
            let growth = max(large.milliseconds / usual.milliseconds, large.mebibytes / usual.mebibytes)
            return (cells, growth > Self.bound)
        }

        /// Returns the lowest CPU time and memory over all rounds, or nil if a round has exceeded the time limit.
        private func cheapest(_ trial: GrowthTrial, size: Int) async throws -> GrowthTrial.Cost? {
            var least: GrowthTrial.Cost = GrowthTrial.Cost(milliseconds: .infinity, mebibytes: .infinity)
            for _ in 0..<rounds {
                guard let cost = try await trial.run(size: size) else { return nil }
                least.milliseconds = min(least.milliseconds, cost.milliseconds)
                least.mebibytes = min(least.mebibytes, cost.mebibytes)
            }
            return least
        }

        private static func cell(_ usual: Double, _ large: Double) -> String {
            String(format: "%.0f → %.0f, %.1f×", usual, large, large / usual)
        }
    }
}
