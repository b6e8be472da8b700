internal import ArgumentParser
internal import Base
internal import MartletAdministration
internal import MartletCommandSupport
internal import MartletPlatformLinux
internal import MartletUsage

struct Doctor: ClientCommand {
    static let configuration: CommandConfiguration = .init(
        "doctor", "Examines all members, and prints what is wrong and what to do. Changes nothing.",
        """
        It checks quorum, alarms, lag, quota, compaction, disks, clocks, certificates, releases and tenants, and \
        that the members have the same data and users, which needs the user root. The exit code is 1 after an error \
        or a warning, and a check that could not run is a warning.
        """)

    @OptionGroup(visibility: .hidden) var globals: Globals
    @Option(help: "The members' --listen-client-http-urls, where they have those.")
    var httpEndpoints: CommaList = CommaList(argument: "")

    func run(_ session: Session) async throws {
        try session.requireFormat(.simple, .json)
        let examination: Examination = try await Examination(
            try session.client, try session.settings, httpEndpoints: httpEndpoints.values
        ) { try session.client(at: $0) }
        let findings: [Finding] = examination.findings(at: Int(LinuxClock().unixMilliseconds() / 1000))
        let problems: Int = findings.count { $0.severity != .note }
        let list: [JSON] = findings.map {
            .fields([
                "severity": .string($0.severity.rawValue), "check": .string($0.check), "subject": .string($0.subject),
                "text": .string($0.text), "remedy": .string($0.remedy),
            ])
        }
        try session.printer.show(nil, json: .fields(["findings": .array(list)])) { output in
            for finding in findings {
                let subject: String = finding.subject.isEmpty ? "cluster" : SafeText.word(finding.subject.utf8)
                output.print("\(finding.severity.rawValue): \(subject): \(SafeText.line(finding.text))")
                output.print("    \(finding.remedy)")
            }
            let examined: String = counted(examination.subjects.count, examination.knowsMembers ? "member" : "endpoint")
            output.print("Examined \(examined): \(problems == 0 ? "no problems" : counted(problems, "problem")).")
        }
        if problems > 0 { throw CommandFailure(.failed, "") }
    }
}
