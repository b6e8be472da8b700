import Base
import MartletTenancy
import MartletUsage
import Testing

@Suite struct TenantReportTests {
    private static func usage(_ number: Int, _ random: inout SeededGenerator) throws -> TenantReport.Usage {
        func limit() -> Int? { [nil, 1, 1 + random.next(below: 1 << 30), 1 << 48][random.next(below: 4)] }
        let characters: [String] = ["/", "\"", "\\", "\n", "\0", "é", "<", "🐦"]
        let prefix: String = (0...random.next(below: 8)).map { _ in characters[random.next(below: 8)] }.joined()
        var usage = TenantReport.Usage(
            try Tenant(name: "t\(number)", prefix: prefix, maxBytes: limit(), writeRate: limit()))
        let counts: [WritableKeyPath<TenantReport.Usage, Int>] = [
            \.keys, \.bytes, \.leases, \.puts, \.putBytes, \.reads, \.watches, \.eventBytes, \.waitingWrites,
            \.refusedForSpace, \.refusedForRate,
        ]
        for field in counts { usage[keyPath: field] = random.next(below: 1 << 30) << random.next(below: 33) }
        usage.putsPerSecond = Double(random.next(below: 1000)) / 7e9
        usage.putBytesPerSecond = Double(random.next(below: 1 << 30)) * 1000
        usage.readsPerSecond = Double(random.next(below: 1000)) / 3
        usage.isSlowed = random.next(below: 2) == 0
        return usage
    }

    @Test(arguments: 1...20 as ClosedRange<UInt64>) func survivesItsJSON(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        var report = TenantReport()
        for number in 0..<random.next(below: 6) { report.tenants.append(try Self.usage(number, &random)) }
        report.ignored = (0..<random.next(below: 3)).map {
            TenantTable.IgnoredDefinition(key: Tenant.definitionsPrefix + [0xFF, UInt8($0)], reason: "a \"reason\"")
        }
        report.hasRetention = random.next(below: 2) == 0
        #expect(TenantReport(try JSON.parse(report.json.text.utf8)) == report)
    }

    @Test(arguments: [
        ("name", #""c i""#), ("prefix", "7"), ("max_bytes", "0"), ("write_rate", #""1""#), ("bytes", "-1"),
        ("keys", "9223372036854775808"), ("puts_per_second", "-0.5"), ("reads_per_second", "1e999"), ("slowed", "1"),
    ])
    func refusesAMalformedField(name: String, text: String) throws {
        let row: JSON = TenantReport.Usage(try Tenant(name: "ci", prefix: "/ci/")).json
        guard case .object(let members) = row else { throw ValueError("a tenant's entry is no object") }
        func report(_ members: [JSON.Member]) -> TenantReport? {
            TenantReport(
                .fields(["tenants": .array([.object(members)]), "ignored": .array([]), "has_retention": .bool(true)]))
        }
        let wrong = JSON.Member(name, try JSON.parse(text.utf8))
        #expect(report(members) != nil)
        #expect(report(members.map { $0.name == name ? wrong : $0 }) == nil)
    }
}
