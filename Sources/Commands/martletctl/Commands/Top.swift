internal import ArgumentParser
internal import Base
internal import MartletAdministration
internal import MartletClient
internal import MartletCommandSupport
internal import MartletPlatformLinux
internal import MartletUsage

struct Top: ClientCommand {
    static let configuration: CommandConfiguration = .init(
        "top", "Shows the busiest clients and prefixes of the last 5 to 10 seconds. For root, and for Martlet only.",
        """
        On a terminal it repeats until Ctrl-C. It counts calls with one request and the bytes of watch events, but not \
        renewals of leases. Under load a member counts a sample of the small ones, and the first line says so.
        """)

    @OptionGroup(visibility: .hidden) var globals: Globals
    @Flag(help: "Adds up all members; each one counts only its own clients.") var cluster: Bool = false
    @Flag(help: "Tells the connections of a host apart, by their ports.") var connections: Bool = false
    @Option(help: "The most lines of each list, up to 100.") var limit: Int64 = 10
    @Option(help: "The time between two screens.") var interval: Timeout = Timeout(seconds: 2)
    @Flag(help: "Prints once, also on a terminal.") var once: Bool = false
    @Option(help: "The members' --listen-client-http-urls, where they have those.") var httpEndpoints: CommaList =
        CommaList(argument: "")

    private typealias Report = (endpoint: String, result: Result<Activity, any Error>)

    func run(_ session: Session) async throws {
        try session.requireFormat(.simple, .json)
        guard (1...Int64(Activity.rowLimit)).contains(limit), interval.duration >= .milliseconds(100) else {
            throw CommandFailure(.arguments, "--limit must be from 1 to 100, and --interval at least 100ms")
        }
        let inspector: Inspector = try session.inspector()
        let endpoints: [String] = try await endpoints(session, overGRPC: inspector.usesGRPC)
        let isLive: Bool = !once && session.printer.format == .simple && OutputFile.output.isTerminal
        var isFirst: Bool = true
        while true {
            var reports: [Report] = []
            for (endpoint, task) in endpoints.map({ url in (url, Task { try await inspector.activity(at: url) }) }) {
                reports.append((endpoint, await task.result))
            }
            let failures: [String] = reports.compactMap(Self.failure)
            if isFirst, failures.count == reports.count {
                throw CommandFailure(.failed, failures.joined(separator: "\n"))
            }
            guard isLive else { return try print(reports, failures, session) }
            Terminal.write(Array(("\u{1B}[H\u{1B}[2J" + screen(reports) + failures.map { $0 + "\n" }.joined()).utf8))
            isFirst = false
            try await Task.sleep(for: interval.duration)
        }
    }

    /// Returns the endpoints to query. There must be only one for each member, or its activity would count twice.
    private func endpoints(_ session: Session, overGRPC: Bool) async throws -> [String] {
        if !httpEndpoints.values.isEmpty, !overGRPC { return httpEndpoints.values }
        return cluster
            ? try await session.client.members().compactMap(\.clientURLs.first) : try session.settings.endpoints
    }

    private func print(_ reports: [Report], _ failures: [String], _ session: Session) throws {
        let members: [JSON] = reports.compactMap { endpoint, result in
            (try? result.get()).map {
                .fields(["endpoint": .string(endpoint), "activity": $0.json(limit: Int(limit))])
            }
        }
        try session.printer.show(nil, json: .array(members)) { $0.bytes += screen(reports).utf8 }
        if !failures.isEmpty { throw CommandFailure(.failed, failures.joined(separator: "\n")) }
    }

    private static func failure(_ report: Report) -> String? {
        guard case .failure(let error) = report.result else { return nil }
        let reason: String =
            switch error {
            case is Inspector.NotServed:
                "it has no counters here: it is an etcd, has --enable-grpc-gateway=false, or needs --http-endpoints"
            case let error as ClientError where [.permissionDenied, .unauthenticated].contains(error.code):
                "\(error); top is for users with the role root"
            default: "\(error)"
            }
        return SafeText.line("\(report.endpoint): \(reason)")
    }

    private func screen(_ reports: [Report]) -> String {
        // The members' reports cover different periods, so each member's counts are scaled to 100 seconds.
        var sum = Activity()
        var members = 0
        var milliseconds = 0
        for case (_, .success(let activity)) in reports {
            sum.add(activity.scaled(toMilliseconds: 100_000))
            members += 1
            milliseconds = max(milliseconds, activity.milliseconds)
        }
        func rate(_ calls: Int) -> String {
            calls == 0 || calls >= 1000 ? "\(calls / 100)" : "\(Double(calls / 10) / 10)"
        }
        func cells(_ load: Activity.Load) -> [String] {
            [rate(load.reads), rate(load.writes)]
                + [load.requestBytes, load.responseBytes].map { ByteCount.text(Int64($0 / 100)) }
        }
        let header: [String] = ["Reads/s", "Writes/s", "In/s", "Out/s"]
        let total = cells(sum.total)
        let clients: [[String]] = Activity.busiest(connections ? sum.connections : sum.clients, limit: Int(limit)).map {
            let user: String = $0.key.user.isEmpty ? "" : " " + SafeText.word($0.key.user.utf8)
            return cells($0.value) + [SafeText.word($0.key.address.utf8) + user]
        }
        let prefixes: [[String]] = Activity.busiest(sum.prefixes, limit: Int(limit)).map {
            cells($0.value) + [$0.key == [0] ? "(all keys)" : SafeText.word($0.key)]
        }
        return "\(counted(members, "member")), last \((milliseconds + 500) / 1000) s"
            + "\(sum.isSampled ? ", estimated from a sample" : ""): \(total[0]) reads/s, \(total[1]) writes/s, "
            + "\(total[2])/s in, \(total[3])/s out\n\n" + Table(header + ["Client"], clients).columns + "\n"
            + Table(header + ["Prefix"], prefixes).columns
    }
}
