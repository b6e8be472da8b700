internal import ArgumentParser
internal import Base
internal import MartletBackup
internal import MartletClient
internal import MartletCommandSupport
internal import MartletPlatformLinux
internal import Platform

struct BackupCommands: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "backup", abstract: "Continuous backups; `martletutl backup restore` restores them.",
        subcommands: [Run.self, List.self])

    struct Run: ClientCommand {
        static let configuration: CommandConfiguration = .init(
            "backup run DIRECTORY", "Stores snapshots, and every change between them, until it is stopped.",
            """
            Name all members in --endpoints. With authentication the user needs the role root.

              martletctl backup run backups --keep 72h --listen-metrics-url http://127.0.0.1:2382
            """)

        @OptionGroup(visibility: .hidden) var globals: Globals
        @Argument(help: .private, completion: .directory) var operands: [String] = []
        @Option(help: "The time between snapshots.") var snapshotInterval: Timeout = Timeout(seconds: 3600)
        @Option(help: "How far back every state can be restored.") var keep: Timeout = Timeout(seconds: 24 * 3600)
        @Option(help: "How long changes are collected for one file.")
        var flushInterval: Timeout = Timeout(milliseconds: 500)
        @Option(help: "Serves /metrics here, such as http://127.0.0.1:2382.") var listenMetricsUrl: String?

        func run(_ session: Session) async throws {
            let directory: String = try operands.only("backup run takes one directory")
            guard snapshotInterval.duration >= .seconds(1), flushInterval.duration >= .milliseconds(10),
                keep.duration >= .zero
            else {
                throw CommandFailure(
                    .arguments, "the least values are --snapshot-interval 1s, --flush-interval 10ms and --keep 0s")
            }
            let metrics: ServerURL? = try listenMetricsUrl.map { text in
                guard let url = try? ServerURL(text), url.scheme == "http" else {
                    throw CommandFailure(.arguments, "--listen-metrics-url must be such as http://127.0.0.1:2382")
                }
                return url
            }
            var limits: EtcdClient.Configuration = try session.settings
            if globals.maxRecvBytes <= 0 { limits.maxResponseBytes = ContinuousBackup.responseBytes }
            let client: EtcdClient = try session.start(limits)
            let status: BackupStatus = BackupStatus {
                Terminal.note("\(RFC3339.text(milliseconds: LinuxClock().unixMilliseconds())) \($0)")
            }
            let settings: ContinuousBackup.Settings = ContinuousBackup.Settings(
                snapshotInterval: snapshotInterval.duration, retention: keep.duration,
                flushInterval: flushInterval.duration)
            let backup: ContinuousBackup = try ContinuousBackup(in: directory, settings, status: status)
            if let metrics {
                do { try await status.listen(host: metrics.host, port: metrics.port) } catch {
                    throw CommandFailure(.failed, "cannot listen on \(metrics): \(error)")
                }
            }
            try await untilSignal { try await backup.run(client, unlimited: session.client) }
        }
    }

    struct List: ParsableCommand {
        static let configuration: CommandConfiguration = .init(
            "backup list DIRECTORY", BackupListOptions.abstract, BackupListOptions.discussion)

        @OptionGroup(visibility: .hidden) var globals: Globals
        @OptionGroup var options: BackupListOptions

        func run() throws { try options.run(writeOut: globals.writeOut) }
    }
}
