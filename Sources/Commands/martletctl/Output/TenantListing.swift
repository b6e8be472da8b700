internal import Base
internal import MartletAdministration
internal import MartletCommandSupport
internal import MartletTenancy
internal import MartletUsage

/// The output of `tenant list` and `tenant get`. The initializer asks the members, and `show` prints the result.
struct TenantListing {
    private var report: TenantReport
    private let gaps: [TenantSurvey.Gap]

    init(_ session: Session) async throws {
        try session.requireFormat(.simple, .table, .json)
        let survey: TenantSurvey = try await session.surveyTenants()
        gaps = survey.gaps
        guard let report = survey.report else {
            let hint: String = "`get --prefix \(SafeText.word(Tenant.definitionsPrefix))` prints the definitions."
            let lines: [String] = ["no member reports on tenants"] + gaps.map { SafeText.line($0.sentence) } + [hint]
            throw CommandFailure(.failed, lines.joined(separator: "\n"))
        }
        self.report = report
    }

    /// Drops all other tenants, or throws if there is none of that name.
    mutating func keep(only name: String) throws {
        report.tenants.removeAll { $0.tenant.name != name }
        report.ignored.removeAll { $0.key != Tenant.key(of: name) }
        guard report.tenants.isEmpty else { return }
        throw CommandFailure(
            .failed,
            report.ignored.first.map(Self.sentence)
                ?? "there is no tenant \(SafeText.word(name.utf8)) whose keys you may read")
    }

    /// Prints the tenants, and on standard error the ignored definitions and the members that are not counted.
    /// - Parameter simple: the text for the format `simple`.
    func show(_ simple: String, by printer: Printer) throws {
        try printer.show(nil, json: json, table: table) { $0.bytes += simple.utf8 }
        for ignored in report.ignored { Terminal.note(Self.sentence(ignored)) }
        for gap in gaps { Terminal.note(SafeText.line(gap.sentence)) }
    }

    var table: Table {
        Table(
            [
                "Name", "Size", "Max bytes", "Keys", "Leases", "Watches", "Reads/s", "Puts/s", "Written", "Write rate",
                "Refused", "Prefix",
            ],
            report.tenants.map { (usage: TenantReport.Usage) -> [String] in
                [
                    usage.tenant.name, Self.size(usage.bytes), Self.limit(usage.tenant.maxBytes), "\(usage.keys)",
                    "\(usage.leases)", "\(usage.watches)", Self.rate(usage.readsPerSecond),
                    Self.rate(usage.putsPerSecond), Self.written(usage), Self.limit(usage.tenant.writeRate, per: "/s"),
                    "\(usage.refusedForSpace + usage.refusedForRate)", SafeText.word(usage.tenant.prefix),
                ]
            })
    }

    /// All figures of the tenants, one on a line.
    var details: String {
        report.tenants.map { usage in
            """
            Tenant: \(usage.tenant.name)
            Prefix: \(SafeText.word(usage.tenant.prefix))
            History floor: \(usage.tenant.historyFloor > 0 ? String(usage.tenant.historyFloor) : "none")
            Size: \(Self.size(usage.bytes))
            Max bytes: \(Self.limit(usage.tenant.maxBytes))
            Keys: \(usage.keys)
            Leases: \(usage.leases)
            Watches: \(usage.watches)
            Events sent: \(Self.size(usage.eventBytes))
            Reads/s: \(Self.rate(usage.readsPerSecond))
            Puts/s: \(Self.rate(usage.putsPerSecond))
            Written: \(Self.written(usage))
            Write rate: \(Self.limit(usage.tenant.writeRate, per: "/s"))
            Waiting writes: \(usage.waitingWrites)
            Slowed for its history: \(usage.isSlowed ? "yes" : "no")
            Refused for space: \(usage.refusedForSpace)
            Refused for rate: \(usage.refusedForRate)

            """
        }.joined()
    }

    private var json: JSON {
        let missing: [JSON] = gaps.map { .fields(["member": .string($0.member), "reason": .string($0.sentence)]) }
        return .object((report.json.members ?? []) + [JSON.Member("members_without_report", .array(missing))])
    }

    static func limit(_ bytes: Int?, per unit: String = "") -> String { bytes.map { size($0) + unit } ?? "none" }

    private static func size(_ bytes: Int) -> String { ByteCount.text(Int64(bytes)) }

    private static func written(_ usage: TenantReport.Usage) -> String {
        size(Int(exactly: usage.putBytesPerSecond.rounded()) ?? 0) + "/s"
    }

    /// Formats a rate with one decimal place.
    private static func rate(_ value: Double) -> String { "\((value * 10).rounded() / 10)" }

    private static func sentence(_ ignored: TenantTable.IgnoredDefinition) -> String {
        "The definition \(SafeText.word(ignored.key)) is ignored: \(SafeText.line(ignored.reason))"
    }
}
