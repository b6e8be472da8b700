internal import ArgumentParser
internal import Base
internal import FoundationEssentials
internal import MartletBackupFormat
internal import MartletBackupRecording
internal import MartletBackupStores
internal import MartletClient
internal import MartletCommandSupport
internal import MartletPlatformLinux
internal import MartletStreams
internal import Platform

struct BackupCommands: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "backup", abstract: "Continuous backups; `martletutl backup restore` restores them.",
        subcommands: [Run.self, List.self, BackupGet.self, BackupPrune.self])

    struct Run: ClientCommand {
        static let configuration: CommandConfiguration = .init(
            "backup run LOCATION", "Stores snapshots, and every change between them, until it is stopped.",
            """
            Name all members in --endpoints. With authentication the user needs the role root. The location is a \
            directory, or s3://BUCKET/PREFIX with AWS's variables.

              martletctl backup run s3://backups/etcd --encrypt-to age1…
              martletctl backup run backups --keep 72h --listen-metrics-url http://127.0.0.1:2382
            """)

        @OptionGroup(visibility: .hidden) var globals: Globals
        @Argument(help: .private, completion: .directory) var operands: [String] = []
        @Option(help: "The time between snapshots; by default 1h, or ten times what one takes if that is more.")
        var snapshotInterval: Timeout?
        @Option(help: "How far back every state can be restored; it is remembered, and at first 24h.")
        var keep: Timeout?
        @Option(help: "How long changes are collected for one file.")
        var flushInterval: Timeout = Timeout(milliseconds: 500)
        @Option(help: "The time between trial restores; by default 30m, or ten times what one takes if that is more.")
        var verifyInterval: Timeout?
        @Option(help: "A recipient of age for whom the location's files are encrypted; may be repeated.")
        var encryptTo: CommaList?
        @Option(help: "Where the files are written, in clear, before they go to the location.", completion: .directory)
        var localDir: String?
        @Option(help: "Serves /metrics here, such as http://127.0.0.1:2382.") var listenMetricsUrl: String?

        func run(_ session: Session) async throws {
            let place: String = try operands.only("backup run takes one directory or URL")
            try PodRelease.requireOwnNamespace(toWrite: place)
            guard [snapshotInterval, verifyInterval].allSatisfy({ $0.map { $0.duration >= .seconds(1) } ?? true }),
                flushInterval.duration >= .milliseconds(10), keep?.duration ?? .zero >= .zero
            else {
                throw CommandFailure(
                    .arguments,
                    "the least values are --snapshot-interval 1s, --verify-interval 1s, --flush-interval 10ms and --keep 0s"
                )
            }
            let metrics: ServerURL? = try listenMetricsUrl.map { text in
                guard let url = try? ServerURL(text), url.scheme == "http" else {
                    throw CommandFailure(.arguments, "--listen-metrics-url must be such as http://127.0.0.1:2382")
                }
                return url
            }
            let status: BackupStatus = BackupStatus {
                Terminal.note("\(RFC3339.text(milliseconds: LinuxClock().unixMilliseconds())) \($0)")
            }
            let (directory, destination): (String, BackupDestination?) = try places(place, status: status)
            var limits: EtcdClient.Configuration = try session.settings
            if globals.maxRecvBytes <= 0 { limits.maxResponseBytes = ContinuousBackup.responseBytes }
            let client: EtcdClient = try session.start(limits)
            let settings: ContinuousBackup.Settings = ContinuousBackup.Settings(
                snapshotInterval: snapshotInterval?.duration, retention: keep?.duration,
                flushInterval: flushInterval.duration, verifyInterval: verifyInterval?.duration)
            let backup: ContinuousBackup = try ContinuousBackup(
                in: directory, copyingTo: destination, settings, status: status)
            if destination != nil { status.log("writing to \(directory), and copying to \(place)") }
            if let metrics {
                do { try await status.listen(host: metrics.host, port: metrics.port) } catch {
                    throw CommandFailure(.failed, "cannot listen on \(metrics): \(error)")
                }
            }
            try await untilSignal {
                try await backup.run(client, unlimited: session.client) { ServiceManager.notify(.ready) }
            }
        }

        /// Returns the local directory to which the backup is written. Also returns the destination to which its files
        /// are then copied, if there is one.
        private func places(_ place: String, status: BackupStatus) throws -> (String, BackupDestination?) {
            // Refuse empty values. Otherwise an unset shell variable in `--encrypt-to "$KEY"` would turn encryption
            // off.
            guard encryptTo?.values.isEmpty != true, localDir != "", !place.isEmpty else {
                throw CommandFailure(.arguments, "the location, --encrypt-to and --local-dir must not be empty")
            }
            let recipients: [AgeRecipient] = try (encryptTo?.values ?? []).map { text in
                do { return try AgeRecipient(text) } catch {
                    throw CommandFailure(.arguments, "--encrypt-to: \(error)")
                }
            }
            let bucket: (any FileStore)? = try IdentityOptions.bucket(at: place) { status.failed($0) }
            guard bucket != nil || !recipients.isEmpty || localDir != nil else {
                // Without --encrypt-to, this run would write unencrypted files next to the encrypted ones.
                guard
                    (try? DirectoryStore(place).list())?.contains(where: { $0.hasSuffix(BackupName.encrypted) }) != true
                else { throw CommandFailure(.arguments, "\(place) has encrypted files, and --encrypt-to is not set") }
                return (place, nil)
            }
            let target: String = bucket?.name ?? LinuxDisk().absolutePath(place)
            let directory: String = LinuxDisk().absolutePath(try localDir ?? Self.usualDirectory(for: target))
            guard !(directory + "/").hasPrefix(target + "/") else {
                throw CommandFailure(.arguments, "the files in clear would lie in \(place); name another --local-dir")
            }
            return (
                directory, BackupDestination(try bucket ?? DirectoryStore(creating: target), recipients: recipients)
            )
        }

        private static func usualDirectory(for target: String) throws -> String {
            if let own = StateDirectory.ofService { return own }
            guard let state = StateDirectory.ofUser else {
                throw CommandFailure(.arguments, "name a directory for the files that wait, with --local-dir")
            }
            return "\(state)/martlet-backup/\(Hexadecimal.padded(CRC32C.checksum(Array(target.utf8))))"
        }
    }

    struct List: ParsableCommand {
        static let configuration: CommandConfiguration = .init(
            "backup list LOCATION", BackupListOptions.abstract, BackupListOptions.discussion)

        @OptionGroup(visibility: .hidden) var globals: Globals
        @OptionGroup var options: BackupListOptions

        func run() throws { try options.run(writeOut: globals.writeOut) }
    }
}
