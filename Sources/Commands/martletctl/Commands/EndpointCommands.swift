internal import ArgumentParser
internal import Base
internal import FoundationEssentials
internal import MartletAdministration
internal import MartletClient
internal import MartletCommandSupport
internal import MartletEtcdProto
internal import SwiftProtobuf

struct EndpointChoice: ParsableArguments {
    @Flag(help: "All members' client URLs, in place of --endpoints.") var cluster: Bool = false

    /// Calls `question` for all endpoints concurrently, so that the members that are down cost only one timeout in
    /// total.
    fileprivate func ask<Answer: Sendable>(
        _ session: Session, _ question: @escaping @Sendable (_ endpoint: String, EtcdClient) async throws -> Answer
    ) async throws -> [(endpoint: String, answer: Result<Answer, any Error>)] {
        let tasks: [(String, Task<Answer, any Error>)] = try await session.endpoints(ofCluster: cluster).map {
            endpoint in
            let client: EtcdClient = try session.client(at: endpoint)
            return (endpoint, Task { try await question(endpoint, client) })
        }
        var answers: [(endpoint: String, answer: Result<Answer, any Error>)] = []
        for (endpoint, task) in tasks { answers.append((endpoint, await task.result)) }
        return answers
    }

    /// Calls `question` for all endpoints and prints the answers. Throws afterwards if an endpoint has not answered.
    fileprivate func report<Answer: Message>(
        _ name: String, _ session: Session,
        question: @escaping @Sendable (_ endpoint: String, EtcdClient) async throws -> Answer, columns: [String],
        row: (String, Answer) -> [String],
        fields: @escaping (inout Output, String, Answer) -> Void
    ) async throws {
        var answers: [(String, Answer)] = []
        var hasFailed = false
        for (endpoint, result) in try await ask(session, question) {
            do {
                answers.append((endpoint, try result.get()))
            } catch {
                Terminal.note(
                    "Failed to get the \(name == "Status" ? "status" : "hash") of endpoint \(endpoint) (\(error))")
                hasFailed = true
            }
        }
        let table: Table = Table(columns, answers.map(row))
        try session.printer.show(
            nil,
            json: GoJSON.list(
                answers.map { GoJSON.object(["Endpoint": .string($0.0), name: try GoJSON.value(of: $0.1)]) }),
            table: table, fields: { output in for (endpoint, answer) in answers { fields(&output, endpoint, answer) } }
        ) { $0.bytes += table.simple.utf8 }
        if hasFailed { throw CommandFailure(status: 1) }
    }
}

struct EndpointCommands: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "endpoint", abstract: "What each member says of itself.",
        subcommands: [Health.self, Status.self, HashKV.self])

    struct Health: ClientCommand {
        static let configuration: CommandConfiguration = .init(
            "endpoint health", "Checks that each endpoint has a quorum behind it, and that there is no alarm.")

        @OptionGroup(visibility: .hidden) var globals: Globals
        @OptionGroup var choice: EndpointChoice

        func run(_ session: Session) async throws {
            let findings: [(endpoint: String, took: String, error: String)] = try await choice.ask(session, Self.check)
                .map {
                    let (took, error): (Duration, String) = try $0.answer.get()
                    return ($0.endpoint, GoDuration.format(took), error)
                }
            let json: [JSON] = findings.map { endpoint, took, error in
                .object(
                    [
                        .init("endpoint", .string(endpoint)), .init("health", .bool(error.isEmpty)),
                        .init("took", .string(took)),
                    ]
                        + (error.isEmpty ? [] : [.init("error", .string(error))]))
            }
            try session.printer.show(
                nil, json: GoJSON.list(json),
                table: Table(["endpoint", "health", "took", "error"], findings.map { [$0, "\($2.isEmpty)", $1, $2] }),
                fields: { output in
                    for (endpoint, took, error) in findings {
                        output.field("Endpoint", "\(quoted: endpoint)")
                        output.field("Health", "\(error.isEmpty)")
                        output.field("Took", "\(took)")
                        output.field("Error", "\(error)\n")
                    }
                }
            ) { output in
                for (endpoint, took, error) in findings {
                    if error.isEmpty {
                        output.print("\(endpoint) is healthy: successfully committed proposal: took = \(took)")
                    } else {
                        Terminal.note("\(endpoint) is unhealthy: failed to commit proposal: \(error)")
                    }
                }
            }
            guard findings.allSatisfy(\.error.isEmpty) else { throw CommandFailure(.failed, "unhealthy cluster") }
        }

        @Sendable private static func check(_: String, _ client: EtcdClient) async -> (took: Duration, error: String) {
            let start: ContinuousClock.Instant = .now
            do { _ = try await client.get("health") } catch let error as ClientError
                where error.code == .permissionDenied
            {
                // A permission error counts as healthy, because the refusal has needed a quorum too.
            } catch {
                return (.now - start, "\(error)")
            }
            let took: Duration = .now - start
            guard let alarms = try? await client.alarms() else { return (took, "Unable to fetch the alarm list") }
            return (took, alarms.isEmpty ? "" : "Active Alarm(s): " + alarms.map { $0.name + " " }.joined())
        }
    }

    struct Status: ClientCommand {
        static let configuration: CommandConfiguration = .init(
            "endpoint status", "Prints each endpoint's version, size, role and position in the log.",
            "  martletctl endpoint status --cluster -w table")

        @OptionGroup(visibility: .hidden) var globals: Globals
        @OptionGroup var choice: EndpointChoice

        func run(_ session: Session) async throws {
            let columns: [String] = [
                "endpoint", "ID", "version", "storage version", "db size", "in use", "percentage not in use", "quota",
                "is leader", "is learner", "raft term", "raft index", "raft applied index", "errors",
                "downgrade target version", "downgrade enabled",
            ]
            try await choice.report(
                "Status", session, question: { try await Self.status(of: $0, $1, session) }, columns: columns,
                row: Self.row
            ) { output, endpoint, status in
                output.fields(status.header)
                let fields: KeyValuePairs<String, Line> = [
                    "Version": "\(quoted: status.version)", "StorageVersion": "\(quoted: status.storageVersion)",
                    "DBSize": "\(status.dbSize)", "DBSizeInUse": "\(status.dbSizeInUse)",
                    "DBSizeQuota": "\(status.dbSizeQuota)",
                    "Leader": "\(status.leader)", "IsLearner": "\(status.isLearner)",
                    "RaftIndex": "\(status.raftIndex)", "RaftAppliedIndex": "\(status.raftAppliedIndex)",
                    "Errors": "[\(status.errors.joined(separator: " "))]", "Endpoint": "\(quoted: endpoint)",
                    "DowngradeTargetVersion": "\(quoted: status.downgradeInfo.targetVersion)",
                    "DowngradeEnabled": "\(status.downgradeInfo.enabled)\n",
                ]
                for (name, value) in fields { output.field(name, value) }
            }
        }

        /// Returns a member's status. As in etcd, this fails for a member that has not caught up since its start.
        /// Automation relies on that failure. Scripts wait for success before they restart the next member, and some
        /// agents force a new cluster when a status shows no leader.
        private static func status(
            of endpoint: String, _ client: EtcdClient, _ session: Session
        ) async throws -> Etcdserverpb_StatusResponse {
            let status: Etcdserverpb_StatusResponse = try await MemberHTTP(endpoint, session.settings).status(
                by: client)
            guard !status.errors.contains(EtcdError.notCaughtUp.message) else {
                throw ClientError(.unavailable, "the member runs, but has not caught up since its start; see `doctor`")
            }
            return status
        }

        private static func row(_ endpoint: String, _ status: Etcdserverpb_StatusResponse) -> [String] {
            [
                endpoint, String(status.header.memberID, radix: 16), status.version, status.storageVersion,
                ByteCount.text(status.dbSize), ByteCount.text(status.dbSizeInUse),
                "\(100 - Int128(status.dbSizeInUse) * 100 / Int128(max(status.dbSize, 1)))%",
                ByteCount.text(status.dbSizeQuota),
                "\(status.leader == status.header.memberID)", "\(status.isLearner)", "\(status.raftTerm)",
                "\(status.raftIndex)",
                "\(status.raftAppliedIndex)", status.errors.joined(separator: ", "), status.downgradeInfo.targetVersion,
                "\(status.downgradeInfo.enabled)",
            ]
        }
    }

    struct HashKV: ClientCommand {
        static let configuration: CommandConfiguration = .init(
            "endpoint hashkv", "Prints a hash of each endpoint's keys; at one revision they must be equal.")

        @OptionGroup(visibility: .hidden) var globals: Globals
        @OptionGroup var choice: EndpointChoice
        @Option(help: "The last revision to include; 0 for the newest.") var rev: Int64 = 0

        func run(_ session: Session) async throws {
            let request = Etcdserverpb_HashKVRequest.with { $0.revision = rev }
            try await choice.report(
                "HashKV", session, question: { try await $1.call("Maintenance/HashKV", request, as: .local) },
                columns: ["endpoint", "hash", "hash revision"],
                row: { (endpoint: String, hash: Etcdserverpb_HashKVResponse) in
                    [endpoint, "\(hash.hash)", "\(hash.hashRevision)"]
                }
            ) { output, endpoint, hash in
                output.fields(hash.header)
                output.field("Endpoint", "\(quoted: endpoint)")
                output.field("Hash", "\(hash.hash)")
                output.field("HashRevision", "\(hash.hashRevision)\n")
            }
        }
    }
}
