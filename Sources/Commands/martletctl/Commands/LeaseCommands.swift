internal import ArgumentParser
internal import Base
internal import FoundationEssentials
internal import MartletClient
internal import MartletCommandSupport
internal import MartletEtcdProto
internal import SwiftProtobuf

// With `-w protobuf`, etcdctl prints only the header of most lease responses, and these commands do the same.
struct LeaseCommands: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "lease", abstract: "Leases, with which keys expire.",
        subcommands: [Grant.self, Revoke.self, TimeToLive.self, List.self, KeepAlive.self])

    struct Grant: ClientCommand {
        static let configuration: CommandConfiguration = .init(
            "lease grant SECONDS", "Makes a lease.", "`put --lease ID` attaches a key to it.")

        @OptionGroup(visibility: .hidden) var globals: Globals
        @Argument(help: .private) var operands: [String] = []

        func run(_ session: Session) async throws {
            guard let seconds = Int64(try operands.only("lease grant command needs TTL argument")) else {
                throw CommandFailure(.arguments, "bad TTL: it is a number of seconds")
            }
            let lease: Etcdserverpb_LeaseGrantResponse = try await session.call(
                "Lease/LeaseGrant", Etcdserverpb_LeaseGrantRequest.with { $0.ttl = seconds }, as: .idempotent)
            try session.printer.show(
                lease.header,
                json: GoJSON.object(
                    lease.header,
                    ["ID": GoJSON.number(lease.id), "TTL": GoJSON.number(lease.ttl), "Error": .string(lease.error)]),
                fields: { $0.fields(lease.header, lease.id, lease.ttl) }
            ) { $0.print("lease \(id: lease.id) granted with TTL(\(lease.ttl)s)") }
        }
    }

    struct Revoke: ClientCommand {
        static let configuration: CommandConfiguration = .init("lease revoke ID", "Ends a lease, and deletes its keys.")

        @OptionGroup(visibility: .hidden) var globals: Globals
        @Argument(help: .private) var operands: [String] = []

        func run(_ session: Session) async throws {
            let id: Int64 = try hexadecimal(operands.only("lease revoke command needs 1 argument"), of: "lease")
            let response: Etcdserverpb_LeaseRevokeResponse = try await session.call(
                "Lease/LeaseRevoke", Etcdserverpb_LeaseRevokeRequest.with { $0.id = id }, as: .change)
            try session.printer.show(response, fields: { $0.fields(response.header) }) {
                $0.print("lease \(id: id) revoked")
            }
        }
    }

    struct TimeToLive: ClientCommand {
        static let configuration: CommandConfiguration = .init(
            "lease timetolive ID", "Prints how long a lease has left.")

        @OptionGroup(visibility: .hidden) var globals: Globals
        @Argument(help: .private) var operands: [String] = []
        @Flag(help: "Also prints its keys.") var keys: Bool = false

        func run(_ session: Session) async throws {
            let id: Int64 = try hexadecimal(
                operands.only("lease timetolive command needs lease ID as argument"), of: "lease")
            let lease: Etcdserverpb_LeaseTimeToLiveResponse = try await session.call(
                "Lease/LeaseTimeToLive",
                Etcdserverpb_LeaseTimeToLiveRequest.with {
                    $0.id = id
                    $0.keys = keys
                },
                as: .retryable,
                failure: .noConnection)
            try session.printer.show(
                lease.header,
                json: GoJSON.object(
                    lease.header,
                    [
                        "id": GoJSON.number(lease.id), "ttl": GoJSON.number(lease.ttl),
                        "granted-ttl": GoJSON.number(lease.grantedTtl),
                        "keys": GoJSON.list(lease.keys.map { GoJSON.base64(Array($0)) }),
                    ]),
                fields: { output in
                    output.fields(lease.header, lease.id, lease.ttl)
                    output.field("GrantedTTL", "\(lease.grantedTtl)")
                    for key in lease.keys { output.field("Key", "\(quoted: key)") }
                }
            ) { output in
                if lease.grantedTtl == 0, lease.ttl == -1 { return output.print("lease \(id: id) already expired") }
                let list: Line = keys ? ", attached keys([\(Data(lease.keys.joined(separator: [32])))])" : ""
                output.print(
                    "lease \(id: id) granted with TTL(\(lease.grantedTtl)s), remaining(\(lease.ttl)s)\(Data(list.bytes))"
                )
            }
        }
    }

    struct List: ClientCommand {
        static let configuration: CommandConfiguration = .init("lease list", "Lists the leases.")

        @OptionGroup(visibility: .hidden) var globals: Globals

        func run(_ session: Session) async throws {
            let response: Etcdserverpb_LeaseLeasesResponse = try await session.call(
                "Lease/LeaseLeases", Etcdserverpb_LeaseLeasesRequest(), as: .local, failure: .noConnection)
            let ids: [Int64] = response.leases.map(\.id)
            try session.printer.show(
                response.header,
                json: GoJSON.object(
                    response.header, ["leases": .array(ids.map { GoJSON.object(["id": GoJSON.number($0)]) })]),
                fields: { output in
                    output.fields(response.header)
                    for id in ids { output.field("ID", lease: id) }
                }
            ) { output in
                output.print("found \(ids.count) leases")
                for id in ids { output.print("\(id: id)") }
            }
        }
    }

    struct KeepAlive: ClientCommand {
        static let configuration: CommandConfiguration = .init(
            "lease keep-alive ID", "Renews a lease, again and again.")

        @OptionGroup(visibility: .hidden) var globals: Globals
        @Argument(help: .private) var operands: [String] = []
        @Flag(help: "Only once.") var once: Bool = false

        func run(_ session: Session) async throws {
            let id: Int64 = try hexadecimal(
                operands.only("lease keep-alive command needs lease ID as argument"), of: "lease")
            var client: EtcdClient = try session.client
            var end: ContinuousClock.Instant = .now
            while true {
                do {
                    let lease: Etcdserverpb_LeaseKeepAliveResponse = try await client.keepAlive(id)
                    try session.printer.show(
                        lease.header,
                        json: GoJSON.object(lease.header, ["ID": GoJSON.number(id), "TTL": GoJSON.number(lease.ttl)]),
                        fields: { $0.fields(lease.header, id, lease.ttl) }
                    ) { $0.print("lease \(id: id) keepalived with TTL(\(lease.ttl))") }
                    if once { return }
                    end = .now + .seconds(lease.ttl)
                    client = client.withTimeout(min(session.limits.timeout, .seconds(lease.ttl) / 4))
                    try await Task.sleep(for: .seconds(lease.ttl) / 3)
                } catch let error as ClientError {
                    if error.isTransient, ContinuousClock.now < end { continue }
                    guard !once, error.isTransient || error.code == .leaseNotFound else {
                        throw CommandFailure(error, .noConnection)
                    }
                    if error.isTransient { Terminal.note("\(error)") }
                    if session.printer.format == .simple {
                        try session.printer.show(nil) { $0.print("lease \(id: id) expired or revoked.") }
                    }
                    return
                }
            }
        }
    }
}

extension Output {
    fileprivate mutating func fields(_ header: Etcdserverpb_ResponseHeader, _ lease: Int64, _ seconds: Int64) {
        fields(header)
        field("ID", lease: lease)
        field("TTL", "\(seconds)")
    }
}
