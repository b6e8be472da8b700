internal import ArgumentParser
internal import Base
internal import MartletBackupFormat
internal import MartletBackupRestoring
internal import MartletCommandSupport
internal import MartletOperations

struct Backup: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        abstract: "Restores what `martletctl backup run` has stored, or copies a stopped member.",
        // Without a subcommand, `backup` copies a stopped member, as `etcdutl backup` does in 3.5.
        subcommands: [Restore.self, List.self, CopyMember.self], defaultSubcommand: CopyMember.self)

    struct List: ParsableCommand {
        static let configuration: CommandConfiguration = CommandConfiguration(
            abstract: BackupListOptions.abstract, discussion: BackupListOptions.discussion)

        @OptionGroup var options: BackupListOptions
        @OptionGroup var globals: Globals

        func run() throws { try options.run(writeOut: globals.writeOut) }
    }

    struct Restore: ParsableCommand {
        static let configuration: CommandConfiguration = CommandConfiguration(
            abstract: "Makes the data directory of a new cluster's member from a continuous backup.",
            usage: "martletutl backup restore LOCATION [--revision N | --time T] --data-dir D [FLAGS]",
            discussion: """
                The location is a directory or s3://BUCKET/PREFIX. Without --revision and --time it restores the \
                newest state of a cluster of one, and names the flags for a larger one. The other flags are those of \
                `snapshot restore`. Give all members the same files, target, list, token and bump.

                The revision is bumped to a billion above the backup's last, and marked as compacted, so that clients \
                read their keys anew. For several members it names the --bump-revision to give; 0 turns that off.

                  martletutl backup restore backups --time 2026-03-01T14:29:59Z --data-dir restored
                """)

        @OptionGroup var target: BackupTargetOptions
        @Option(help: "The time to live of leases whose own the backup does not know.")
        var leaseTtl: Timeout = Timeout(seconds: 60)
        @Flag(help: "Restores even if the backup lacks the latest users and roles. Deleted users may come back.")
        var acceptOlderUsers: Bool = false
        @OptionGroup var options: RestoreOptions
        @OptionGroup var globals: Globals

        func run() throws {
            guard options.file.count == 1 else {
                throw CommandFailure(.arguments, "backup restore takes one directory or URL")
            }
            guard !options.skipHashCheck else {
                throw CommandFailure(.arguments, "--skip-hash-check is for snapshots: a backup is always verified")
            }
            let format: OutputFormat = try OutputFormat(named: globals.writeOut)
            guard format == .simple || format == .json else { throw format.refusal }
            var source: BackupRestore = try target.source(at: options.keys.location(options.file[0]))
            source.acceptsOlderUsers = acceptOlderUsers
            source.fallbackLeaseSeconds = leaseTtl.duration.components.seconds
            guard (1...StoredChanges.longestLease).contains(source.fallbackLeaseSeconds) else {
                throw CommandFailure(.arguments, "--lease-ttl must be between a second and 285 years")
            }
            source.choosesBump = options.bumpRevision == nil
            let settings: MartletOperations.Restore = try options.settings(impliesMark: true)
            let (point, newCluster): (BackupRestore.Point, MartletOperations.Restore.NewCluster) =
                try target.run("restoring") {
                    try source.run(settings, warn: { Terminal.note("warning: \($0)") }, progress: $0)
                }
            if point.unknownLeases > 0 {
                Terminal.note(
                    "warning: leases with an unknown time to live have got --lease-ttl: \(point.unknownLeases)")
            }
            if point.inferredLeases > 0 {
                Terminal.note(
                    "warning: leases with an unknown time to live have got that of the next snapshot: "
                        + "\(point.inferredLeases)")
            }
            Terminal.print(
                format == .json ? json(point, newCluster).text : text(point, newCluster, settings.dataDirectory))
        }

        private func text(
            _ point: BackupRestore.Point, _ newCluster: MartletOperations.Restore.NewCluster, _ directory: String
        ) -> String {
            """
            restored revision \(point.revision) of \(RFC3339.text(milliseconds: point.time)) into \(directory)
            from \(point.history): the snapshot at revision \(point.snapshot.revision), and \(point.changes) changes \
            of cluster \(String(point.clusterID, radix: 16))
            added member \(newCluster.member) to cluster \(newCluster.cluster)
            """ + (newCluster.revision.map { ", revision \($0)" } ?? "")
        }

        private func json(_ point: BackupRestore.Point, _ newCluster: MartletOperations.Restore.NewCluster) -> JSON {
            .object([
                .init("revision", .number("\(point.revision)")),
                .init("time", .string(RFC3339.text(milliseconds: point.time))),
                .init("history", .string(point.history)),
                .init("sourceClusterID", .string(String(point.clusterID, radix: 16))),
                .init("snapshotRevision", .number("\(point.snapshot.revision)")),
                .init("changes", .number("\(point.changes)")), .init("memberID", .string(newCluster.member)),
                .init("clusterID", .string(newCluster.cluster)),
                .init("startRevision", .number("\(newCluster.revision ?? point.revision)")),
            ])
        }
    }
}
