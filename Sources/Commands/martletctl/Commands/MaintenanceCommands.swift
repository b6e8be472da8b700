internal import ArgumentParser
internal import Base
internal import FoundationEssentials
internal import MartletClient
internal import MartletCommandSupport
internal import MartletEtcdProto
internal import MartletOperations
internal import MartletPlatformLinux
internal import SwiftProtobuf

struct Defrag: ClientCommand {
    static let configuration: CommandConfiguration = .init(
        "defrag", "Rewrites the database of each endpoint, one after the other, without its free pages.",
        "  martletctl defrag --cluster --command-timeout 10m")

    @OptionGroup(visibility: .hidden) var globals: Globals
    @OptionGroup var choice: EndpointChoice
    @Option(help: "Works on this stopped member's directory instead.", completion: .directory) var dataDir: String?

    func run(_ session: Session) async throws {
        guard dataDir == nil || !choice.cluster else {
            throw CommandFailure(.arguments, "give --data-dir or --cluster, not both")
        }
        if let dataDir { return try DatabaseFile(inDirectory: dataDir, lockTimeout: .seconds(10)).defragment() }
        var hasFailed: Bool = false
        for endpoint in try await session.endpoints(ofCluster: choice.cluster) {
            let start: ContinuousClock.Instant = .now
            var took: String { "etcd member[\(endpoint)]. took \(GoDuration.format(.now - start))" }
            do {
                try await session.client(at: endpoint).defragment()
                Terminal.print("Finished defragmenting \(took)")
            } catch {
                Terminal.note("Failed to defragment \(took). (\(error))")
                hasFailed = true
            }
        }
        if hasFailed { throw CommandFailure(status: 1) }
    }
}

struct AlarmCommands: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "alarm", abstract: "Alarms, which stop writes.", subcommands: [List.self, Disarm.self])

    struct List: ClientCommand {
        static let configuration: CommandConfiguration = .init("alarm list", "Lists the alarms.")

        @OptionGroup(visibility: .hidden) var globals: Globals
        @Argument(help: .private) var operands: [String] = []

        func run(_ session: Session) async throws {
            try operands.require(0...0, "alarm list command accepts no arguments")
            try await show(session.call("Maintenance/Alarm", Etcdserverpb_AlarmRequest(), as: .retryable), session)
        }
    }

    struct Disarm: ClientCommand {
        static let configuration: CommandConfiguration = .init("alarm disarm", "Ends all alarms, and prints them.")

        @OptionGroup(visibility: .hidden) var globals: Globals
        @Argument(help: .private) var operands: [String] = []

        func run(_ session: Session) async throws {
            try operands.require(0...0, "alarm disarm command accepts no arguments")
            let raised: Etcdserverpb_AlarmResponse = try await session.call(
                "Maintenance/Alarm", Etcdserverpb_AlarmRequest(), as: .retryable)
            var ended: Etcdserverpb_AlarmResponse = Etcdserverpb_AlarmResponse()
            for alarm in raised.alarms {
                let request: Etcdserverpb_AlarmRequest = .with {
                    $0.action = .deactivate
                    $0.memberID = alarm.memberID
                    $0.alarm = alarm.alarm
                }
                ended.alarms +=
                    (try await session.call("Maintenance/Alarm", request, as: .change) as Etcdserverpb_AlarmResponse)
                    .alarms
            }
            try show(ended, session)
        }
    }

    fileprivate static func show(_ response: Etcdserverpb_AlarmResponse, _ session: Session) throws {
        func name(_ alarm: Etcdserverpb_AlarmMember) -> String { "\(alarm.alarm)".uppercased() }
        try session.printer.show(
            response,
            fields: { output in
                output.fields(response.header)
                for alarm in response.alarms {
                    output.field("MemberID", member: alarm.memberID)
                    output.field("AlarmType", "\(name(alarm))\n")
                }
            }
        ) { output in for alarm in response.alarms { output.print("memberID:\(alarm.memberID) alarm:\(name(alarm))") } }
    }
}

struct DowngradeCommands: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "downgrade", abstract: "Takes the cluster back by a minor version.",
        subcommands: [Validate.self, Enable.self, Cancel.self])

    struct Validate: ClientCommand {
        static let configuration: CommandConfiguration = .init(
            "downgrade validate VERSION", "Checks whether the cluster can go back to a version, such as 3.6.")

        @OptionGroup(visibility: .hidden) var globals: Globals
        @Argument(help: .private) var operands: [String] = []

        func run(_ session: Session) async throws { try await send(.validate, operands, session) }
    }

    struct Enable: ClientCommand {
        static let configuration: CommandConfiguration = .init(
            "downgrade enable VERSION", "Begins it; the members are then replaced one by one.")

        @OptionGroup(visibility: .hidden) var globals: Globals
        @Argument(help: .private) var operands: [String] = []

        func run(_ session: Session) async throws { try await send(.enable, operands, session) }
    }

    struct Cancel: ClientCommand {
        static let configuration: CommandConfiguration = .init("downgrade cancel", "Gives it up.")

        @OptionGroup(visibility: .hidden) var globals: Globals

        func run(_ session: Session) async throws { try await send(.cancel, [""], session) }
    }

    fileprivate static func send(
        _ action: Etcdserverpb_DowngradeRequest.DowngradeAction, _ operands: [String], _ session: Session
    ) async throws {
        let version: String = try operands.only("one TARGET_VERSION must be provided")
        guard action == .cancel || !version.isEmpty else {
            throw CommandFailure(.arguments, "target version not provided")
        }
        let response: Etcdserverpb_DowngradeResponse = try await session.call(
            "Maintenance/Downgrade",
            Etcdserverpb_DowngradeRequest.with {
                $0.action = action
                $0.version = version
            },
            as: .change)
        try session.printer.confirm(
            response, nil, "Downgrade \(String(describing: action)) success, cluster version \(response.version)")
    }
}

struct SnapshotCommands: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "snapshot", abstract: "Backups.", subcommands: [Save.self, Status.self, Restore.self])

    struct Save: ClientCommand {
        static let configuration: CommandConfiguration = .init(
            "snapshot save FILE", "Stores a backup of one endpoint.",
            """
            The file gets its name when its checksum has been verified. With - the bytes go to standard output, and \
            only the exit code tells whether they are whole. There is no time limit but --command-timeout.
            """)

        @OptionGroup(visibility: .hidden) var globals: Globals
        @Argument(help: .private, completion: .file()) var operands: [String] = []

        func run(_ session: Session) async throws {
            let path: String = try operands.only("snapshot save expects one argument <filename>")
            let client: EtcdClient = try session.client
            guard case let endpoints = try session.settings.endpoints, endpoints.count == 1 else {
                throw CommandFailure(.interrupted, "snapshot must be requested to one selected node, not multiple")
            }
            guard path != "-" || !OutputFile.output.isTerminal else {
                throw CommandFailure(.arguments, "a snapshot is no text for a terminal; use a pipe")
            }
            let version = Shared("")
            let digest = Shared(SnapshotDigest())
            do {
                let file: SnapshotWriter? = path == "-" ? nil : try SnapshotWriter(path)
                defer { file?.discard() }
                let receive: @Sendable () async throws -> Void = {
                    try await client.call(
                        "Maintenance/Snapshot", Etcdserverpb_SnapshotRequest(), as: .local,
                        limit: session.hasCommandTimeout ? session.limits.timeout : nil
                    ) { (part: Etcdserverpb_SnapshotResponse) in
                        version.change { if $0.isEmpty { $0 = part.version } }
                        let bytes: [UInt8] = Array(part.blob)
                        if let file { return try file.append(bytes) }
                        digest.change { $0.update(bytes) }
                        Terminal.write(bytes)
                    }
                }
                // A write to a pipe that is not being read cannot be cancelled, so the timeout ends the whole process.
                // That is safe because there is no file to remove.
                if file == nil, session.hasCommandTimeout { endProcess(after: session.limits.timeout + .seconds(1)) }
                if file == nil { try await receive() } else { try await untilSignal(receive) }
                try file?.finish() ?? digest.value.verify()
            } catch {
                throw CommandFailure(.interrupted, error is CancellationError ? "interrupted" : "\(error)")
            }
            func say(_ line: String) { if path == "-" { Terminal.note(line) } else { Terminal.print(line) } }
            say("Snapshot saved \(path == "-" ? "to standard output" : "at \(path)")")
            if !version.value.isEmpty { say("Server version \(version.value)") }
        }
    }

    struct Status: ParsableCommand {
        static let configuration: CommandConfiguration = .init("snapshot status FILE", StatusOptions.abstract)

        @OptionGroup(visibility: .hidden) var globals: Globals
        @OptionGroup var options: StatusOptions

        func run() throws { try options.run(writeOut: globals.writeOut, lockTimeout: .seconds(10)) }
    }

    struct Restore: ParsableCommand {
        static let configuration: CommandConfiguration = .init(
            "snapshot restore FILE", RestoreOptions.abstract, RestoreOptions.discussion)

        @OptionGroup(visibility: .hidden) var globals: Globals
        @OptionGroup var options: RestoreOptions

        func run() throws { try options.run() }
    }
}
