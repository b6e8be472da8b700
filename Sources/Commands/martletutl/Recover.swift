internal import ArgumentParser
internal import Base
internal import MartletCommandSupport
internal import MartletOperations

struct Recover: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        abstract: "Makes a new cluster of one from a survivor of a cluster that has lost its quorum.",
        discussion: """
            Stop the survivors first. Of several directories it takes the one that is furthest; for survivors on \
            different machines compare what --dry-run shows on each. It shows its plan and asks. The old files are kept.

              martletutl recover /var/lib/martlet --dry-run
              martletutl recover /var/lib/martlet
            """)

    @Argument(help: "The survivors' data directories.", completion: .directory) var directories: [String] = []
    @Option(help: "A data directory, with the name of the server's flag.", completion: .directory) var dataDir: String?
    @Option(help: "The write-ahead log of a single survivor, if it is kept apart.", completion: .directory)
    var walDir: String?
    @Option(help: "The member's name. (default: the survivor's)") var name: String?
    @Option(help: "The member's peer URLs. (default: the survivor's)") var initialAdvertisePeerUrls: String?
    @Option(help: "Adds so much to the revision and compacts; 0 for neither. (default: asks; by the clock with --yes)")
    var bumpRevision: String?
    @Flag(help: "Shows the survivors and the plan, and changes nothing.") var dryRun: Bool = false
    @Flag(help: "Does not ask.") var yes: Bool = false
    @OptionGroup var globals: Globals

    func run() throws {
        let format: OutputFormat = try OutputFormat(named: globals.writeOut)
        guard [.simple, .table, .json].contains(format) else { throw format.refusal }
        let paths: [String] = directories + [dataDir].compactMap(\.self)
        guard !paths.isEmpty else { throw CommandFailure(.arguments, "recover takes the survivors' data directories") }
        guard walDir == nil || paths.count == 1 else {
            throw CommandFailure(.arguments, "--wal-dir is for one survivor; compare them one by one with --dry-run")
        }
        let bump: UInt64? = bumpRevision.flatMap { UInt64($0) }
        guard bumpRevision == nil || bump != nil else {
            throw CommandFailure(.arguments, "--bump-revision is no number")
        }
        let survivors: [Survivor] = try paths.map {
            try Survivor($0, walDirectory: walDir, lockTimeout: globals.timeout.duration)
        }
        let chosen: Survivor = try Survivor.furthest(of: survivors)
        var recovery: Recovery = Recovery(chosen)
        recovery.name = name ?? recovery.name
        recovery.peerURLs = initialAdvertisePeerUrls.map { CommaList(argument: $0).values } ?? recovery.peerURLs
        guard !recovery.name.isEmpty, !recovery.peerURLs.isEmpty else {
            throw CommandFailure(
                .arguments,
                "\(chosen.directory) does not name its member: give --name and --initial-advertise-peer-urls")
        }
        let report: RecoveryReport = RecoveryReport(survivors: survivors, chosen: chosen, walDirectory: walDir)
        (format == .json ? Terminal.note : Terminal.print)(report.plan)
        if dryRun { return format == .json ? Terminal.print(report.json(nil).text) : () }

        recovery.revisionBump = bump
        if !yes {
            if bump == nil, try !ask(RecoveryReport.bumpOffer, usually: true) {
                recovery.revisionBump = 0
            }
            guard try ask("Recover from \(chosen.directory)?", usually: false) else {
                throw CommandFailure(.failed, "nothing has been changed")
            }
        }
        let outcome: Recovery.Outcome = try Terminal.withProgress("recovering") { try recovery.run(progress: $0) }
        Terminal.print(format == .json ? report.json(outcome).text : report.nextSteps(after: outcome, of: recovery))
    }

    private func ask(_ question: String, usually: Bool) throws -> Bool {
        while true {
            Terminal.note("\n\(question) \(usually ? "[Y/n]" : "[y/N]")")
            switch readLine()?.trimmingWhitespace.lowercased() {
            case nil: throw CommandFailure(.failed, "no answer, so nothing has been changed; --yes does not ask")
            case "": return usually
            case "y", "yes": return true
            case "n", "no": return false
            default: continue
            }
        }
    }
}
