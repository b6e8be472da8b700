internal import ArgumentParser
internal import Foundation
internal import MartletPlatformLinux

extension MartletBench {
    struct Tenants: AsyncParsableCommand {
        static let configuration: CommandConfiguration = CommandConfiguration(
            abstract: "Lets one of many tenants misbehave, and prints what that costs the others.",
            discussion: """
                Each phase runs on a new cluster. Exits with 1 if Martlet does not complete a phase. The phases:
                \(TenantPhase.allCases.map { "  \($0.rawValue)" }.joined(separator: "\n"))
                """)

        @Option(help: "etcd's program, or another build of Martlet. May be repeated, or left out.")
        var peer: [String] = []

        @Option(help: "Martlet's program; by default the one beside this one.")
        var server: String?

        @Option(help: "Run only these phases, separated by commas. The quiet one always runs, for the ratios.")
        var only: String?

        @Option(help: "Length of a phase.")
        var seconds: Double = 8

        @Option(help: "Number of tenants, with the noisy one.")
        var tenants: Int = 200

        @Option(help: "Requests a second of all quiet tenants together; half are puts and half are gets.")
        var rate: Int = 1000

        @Option(help: "Number of members, 1 or 3.")
        var members: Int = 1

        @Option(parsing: .unconditionalSingleValue, help: "A further flag for Martlet's members. May be repeated.")
        var serverFlag: [String] = []

        @Option(parsing: .unconditionalSingleValue, help: "A further flag for the peers' members. May be repeated.")
        var peerFlag: [String] = []

        @Option(help: "Directory for the members' data. The large writes need a few GiB.")
        var data: String = FileManager.default.temporaryDirectory.path

        @Option(help: "The first of the six ports that the members listen on.")
        var port: Int = 22980

        private var programs: [String] {
            ([server ?? Bundle.main.bundleURL.appending(path: "martlet").path] + peer).map { URL(filePath: $0).path }
        }

        private var selected: [String] { only?.components(separatedBy: ",") ?? TenantPhase.allCases.map(\.rawValue) }

        func validate() throws {
            guard (0.1...120).contains(seconds), (2...5000).contains(tenants), (10...100_000).contains(rate) else {
                throw ValidationError("--seconds must be 0.1 to 120, --tenants 2 to 5,000, and --rate 10 to 100,000")
            }
            guard [1, 3].contains(members) else { throw ValidationError("--members must be 1 or 3") }
            guard (1...65530).contains(port) else { throw ValidationError("--port must be 1 to 65530") }
            for name in selected where TenantPhase(rawValue: name) == nil {
                throw ValidationError("no phase is named \"\(name)\"; --help lists them")
            }
            for program in programs where !FileManager.default.isExecutableFile(atPath: program) {
                throw ValidationError("\(program) is not the path of a program")
            }
        }

        func run() async throws {
            // The noisy tenant inherits the limit, and needs more than the usual 1024.
            OpenFileLimit.raise()
            let titles: [String] = try await Compare.titles(ofPeers: peer)
            printRow([
                "phase", "server", "others' requests", "errors", "puts, 99 %", "gets, 99 %", "events, 99 %",
                "the noisy tenant",
            ])
            printRow(["---", "---"] + repeatElement("---:", count: 5) + ["---"])
            var quiet: [Int: QuietLoad.Outcome] = [:]
            var failed: [String] = []
            for phase in TenantPhase.allCases where phase == .quiet || selected.contains(phase.rawValue) {
                for (number, program) in programs.enumerated() {
                    let isPeer: Bool = number > 0
                    let title: String = "\(titles[number]), \(phase.rawValue)"
                    let trial: TenantTrial = TenantTrial(
                        options: self, phase: phase, program: program, flags: isPeer ? peerFlag : serverFlag)
                    do {
                        let (others, noise): (QuietLoad.Outcome, String) = try await trial.run()
                        printRow([phase.rawValue, titles[number]] + Self.cells(others, quiet: quiet[number]) + [noise])
                        if phase == .quiet { quiet[number] = others }
                        if let error = others.firstError { Self.note("\(title): the others' first error: \(error)") }
                    } catch {
                        printRow([phase.rawValue, titles[number], "fails"] + repeatElement("", count: 5))
                        Self.note("\(title): \(error)")
                        if !isPeer { failed.append(phase.rawValue) }
                    }
                }
            }
            guard failed.isEmpty else {
                throw LoadFailure(description: "Martlet has not completed: \(failed.joined(separator: ", "))")
            }
        }

        /// Returns the table's cells about the quiet tenants.
        /// - Parameter quiet: their outcome in the quiet phase, or nil to leave out the ratios.
        private static func cells(_ outcome: QuietLoad.Outcome, quiet: QuietLoad.Outcome?) -> [String] {
            [
                "\(outcome.puts.count + outcome.gets.count)", "\(outcome.errors)",
                cell(outcome.puts, quiet: quiet?.puts), cell(outcome.gets, quiet: quiet?.gets),
                cell(outcome.events, quiet: quiet?.events),
            ]
        }

        private static func cell(_ latencies: LatencyHistogram, quiet: LatencyHistogram?) -> String {
            guard latencies.count > 0 else { return "none" }
            let tail: Double = Double(latencies.microseconds(at: 0.99))
            let text: String = String(format: "%.2f ms", tail / 1000)
            guard let quiet, quiet.count > 0 else { return text }
            return text + String(format: ", %.1f×", tail / Double(quiet.microseconds(at: 0.99)))
        }

        private static func note(_ line: String) { FileHandle.standardError.write(Data("\(line)\n".utf8)) }
    }
}
