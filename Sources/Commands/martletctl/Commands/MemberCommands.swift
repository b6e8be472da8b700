internal import ArgumentParser
internal import FoundationEssentials
internal import MartletAdministration
internal import MartletClient
internal import MartletCommandSupport
internal import MartletEtcdProto
internal import SwiftProtobuf

struct MemberCommands: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "member", abstract: "The members of the cluster.",
        subcommands: [List.self, Add.self, Promote.self, Update.self, Remove.self, Replace.self])

    struct List: ClientCommand {
        static let configuration: CommandConfiguration = .init(
            "member list", "Prints ID, status, name, peer URLs, client URLs, and whether it is a learner.")

        @OptionGroup(visibility: .hidden) var globals: Globals
        @Option(help: "l for linearizable; s works without a quorum.") var consistency: String = "l"

        func run(_ session: Session) async throws {
            let isLocal: Bool = try isSerializable(consistency)
            let response: Etcdserverpb_MemberListResponse = try await session.call(
                "Cluster/MemberList", Etcdserverpb_MemberListRequest.with { $0.linearizable = !isLocal },
                as: isLocal ? .local : .retryable)
            let table: Table = Table(
                ["ID", "Status", "Name", "Peer Addrs", "Client Addrs", "Is Learner"],
                response.members.map {
                    [
                        String($0.id, radix: 16), $0.name.isEmpty ? "unstarted" : "started", $0.name,
                        $0.peerUrls.joined(separator: ","), $0.clientUrls.joined(separator: ","), "\($0.isLearner)",
                    ]
                })
            try session.printer.show(
                response, json: GoJSON.value(of: response, hasHexIDs: globals.hex), table: table,
                fields: { output in
                    output.fields(response.header)
                    for member in response.members {
                        output.field("ID", member: member.id)
                        output.field("Name", "\(quoted: member.name)")
                        for url in member.peerUrls { output.field("PeerURL", "\(quoted: url)") }
                        for url in member.clientUrls { output.field("ClientURL", "\(quoted: url)") }
                        output.field("IsLearner", "\(member.isLearner)")
                        output.print("")
                    }
                }
            ) { $0.bytes += table.simple.utf8 }
        }
    }

    struct Add: ClientCommand {
        static let configuration: CommandConfiguration = .init(
            "member add NAME", "Adds a member, and prints the settings to start it with.",
            "  martletctl member add m4 --peer-urls http://10.0.0.4:2380 --learner")

        @OptionGroup(visibility: .hidden) var globals: Globals
        @Argument(help: .private) var operands: [String] = []
        @Option(help: "Where the other members reach it.") var peerUrls: CommaList?
        @Flag(help: "It does not vote until it is promoted.") var learner: Bool = false

        func run(_ session: Session) async throws {
            let name: String = try operands.only(
                operands.isEmpty ? "member name not provided" : "URLs follow --peer-urls")
            let urls: [String] = try required(peerUrls)
            let response: Etcdserverpb_MemberAddResponse = try await session.call(
                "Cluster/MemberAdd",
                Etcdserverpb_MemberAddRequest.with {
                    $0.peerUrls = urls
                    $0.isLearner = learner
                }, as: .change)
            let pairs: [String] = response.members.flatMap { member in
                member.peerUrls.map { "\(member.id == response.member.id ? name : member.name)=\($0)" }
            }
            try session.printer.show(response, json: GoJSON.value(of: response, hasHexIDs: globals.hex)) { output in
                output.print(
                    said(
                        of: response.member.id, response.member.isLearner ? "added as learner to" : "added to",
                        response.header))
                output.print(
                    "\nETCD_NAME=\(quoted: name)\nETCD_INITIAL_CLUSTER=\(quoted: pairs.joined(separator: ","))")
                output.print("ETCD_INITIAL_ADVERTISE_PEER_URLS=\(quoted: urls.joined(separator: ","))")
                output.print("ETCD_INITIAL_CLUSTER_STATE=\"existing\"")
            }
        }
    }

    struct Promote: ClientCommand {
        static let configuration: CommandConfiguration = .init(
            "member promote ID", "Makes a learner that has caught up a voter.",
            """
              martletctl member promote ef4715729f993f67 --wait

            With --wait it also succeeds if the member votes already, so a script can repeat it.
            """)
        private static let defaultWait: Duration = .seconds(3600)

        @OptionGroup(visibility: .hidden) var globals: Globals
        @Argument(help: .private) var operands: [String] = []
        @Flag(help: "Waits until the learner has started and caught up, for up to an hour.") var wait: Bool = false
        @Option(help: "Waits as --wait does, but for up to this long.") var waitTimeout: Timeout?

        func run(_ session: Session) async throws {
            let id: UInt64 = try member(operands)
            let response: Etcdserverpb_MemberPromoteResponse
            if let limit = waitTimeout?.duration ?? (wait ? Self.defaultWait : nil) {
                var reasons: Set<String> = []
                response = try await LearnerPromotion.run(id, at: session.client, within: limit) { reason in
                    if reasons.insert("\(reason)").inserted { Terminal.note("Waiting: \(reason)") }
                }
            } else {
                response = try await session.call(
                    "Cluster/MemberPromote", Etcdserverpb_MemberPromoteRequest.with { $0.id = id }, as: .change)
            }
            try session.confirm(response, said(of: id, "promoted in", response.header))
        }
    }

    struct Update: ClientCommand {
        static let configuration: CommandConfiguration = .init("member update ID", "Changes a member's peer URLs.")

        @OptionGroup(visibility: .hidden) var globals: Globals
        @Argument(help: .private) var operands: [String] = []
        @Option(help: "Where the other members reach it.") var peerUrls: CommaList?

        func run(_ session: Session) async throws {
            let id = try member(operands)
            let urls = try required(peerUrls)
            let response: Etcdserverpb_MemberUpdateResponse = try await session.call(
                "Cluster/MemberUpdate",
                Etcdserverpb_MemberUpdateRequest.with {
                    $0.id = id
                    $0.peerUrls = urls
                },
                as: .change)
            try session.confirm(response, said(of: id, "updated in", response.header))
        }
    }

    struct Remove: ClientCommand {
        static let configuration: CommandConfiguration = .init("member remove ID", "Removes a member for good.")

        @OptionGroup(visibility: .hidden) var globals: Globals
        @Argument(help: .private) var operands: [String] = []

        func run(_ session: Session) async throws {
            let id: UInt64 = try member(operands)
            let response: Etcdserverpb_MemberRemoveResponse = try await session.call(
                "Cluster/MemberRemove", Etcdserverpb_MemberRemoveRequest.with { $0.id = id }, as: .change)
            try session.confirm(response, said(of: id, "removed from", response.header))
        }
    }
}

struct MoveLeader: ClientCommand {
    static let configuration: CommandConfiguration = .init(
        "move-leader ID", "Hands the leadership to a member. One of the endpoints must be the leader's.")

    @OptionGroup(visibility: .hidden) var globals: Globals
    @Argument(help: .private) var operands: [String] = []

    func run(_ session: Session) async throws {
        let target: UInt64 = try member(operands)
        for (_, client) in try session.client.eachEndpoint {
            let status: MemberStatus = try await client.status()
            guard status.leader == status.id else { continue }
            let response: Etcdserverpb_MoveLeaderResponse = try await client.call(
                "Maintenance/MoveLeader", Etcdserverpb_MoveLeaderRequest.with { $0.targetID = target }, as: .change)
            try session.printer.confirm(
                response, nil,
                "Leadership transferred from \(String(status.id, radix: 16)) to \(String(target, radix: 16))")
            return await notePriority(over: target, client, try session.settings)
        }
        throw CommandFailure(.arguments, "no leader endpoint given at \(try session.settings.endpoints)")
    }

    /// Prints a note if another voter has a higher leader priority than `target`, and so will take the leadership from
    /// it. Errors are ignored, because the transfer has already succeeded.
    private func notePriority(over target: UInt64, _ client: EtcdClient, _ settings: EtcdClient.Configuration) async {
        let list: Etcdserverpb_MemberListResponse? = try? await client.call(
            "Cluster/MemberList", Etcdserverpb_MemberListRequest(), as: .local)
        let voters: [Etcdserverpb_Member] = list?.members.filter { !$0.isLearner } ?? []
        let flags: MemberFlags = await MemberFlags(at: voters.flatMap(\.clientUrls), settings)
        guard let preferred = flags.preferred(to: target, among: voters.map(\.id)) else { return }
        Terminal.note(
            "Member \(String(preferred, radix: 16)) has a higher --leader-priority. That undoes the move, once it has "
                + "been healthy for ten election timeouts or more.")
    }
}

private func member(_ operands: [String]) throws -> UInt64 {
    try hexadecimal(operands.only("one member ID is needed; `member list` shows them"), of: "member")
}

private func required(_ urls: CommaList?) throws -> [String] {
    guard let urls, !urls.values.isEmpty else { throw CommandFailure(.arguments, "member peer urls not provided") }
    return urls.values
}

private func said(of member: UInt64, _ what: String, _ header: Etcdserverpb_ResponseHeader) -> Line {
    "Member \(id: member, padding: " ") \(what) cluster \(id: header.clusterID, padding: " ")"
}

extension Session {
    fileprivate func confirm(_ response: some Message, _ line: Line) throws {
        try printer.show(response, json: GoJSON.value(of: response, hasHexIDs: globals.hex)) { $0.print(line) }
    }
}
