internal import ArgumentParser
internal import Base
internal import MartletBackupFormat
internal import MartletBackupRestoring
internal import MartletCommandSupport
internal import MartletOperations
internal import MartletPlatformLinux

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

                The revision is bumped beyond the backup's last and beyond that of any earlier restore, and marked as \
                compacted, so that clients read their keys anew. For several members it names the --bump-revision to \
                give; 0 turns that off.

                  martletutl backup restore backups --time 2026-03-01T14:29:59Z --data-dir restored

                With --tenant and --root-password-file the new cluster has only that tenant's keys, leases, users and \
                roles, and a new root; authentication is on. Give all members the same password. This needs space for \
                the whole cluster's database in TMPDIR.

                  martletutl backup restore backups --tenant shop --root-password-file root.txt --data-dir shop.etcd
                """)

        @OptionGroup var target: BackupTargetOptions
        @Option(help: "The time to live of leases whose own the backup does not know.")
        var leaseTtl: Timeout = Timeout(seconds: 60)
        @Flag(help: "Restores even if the backup lacks the latest users and roles. Deleted users may come back.")
        var acceptOlderUsers: Bool = false
        @Option(help: "Makes a cluster for this tenant alone; goes with --root-password-file.")
        var tenant: String?
        @Option(help: "A file with one line: the password of root in the tenant's cluster.", completion: .file())
        var rootPasswordFile: String?
        @OptionGroup var options: RestoreOptions
        @OptionGroup var globals: Globals

        func run() throws {
            try options.file.require(1...1, "backup restore takes one directory or URL")
            guard !options.skipHashCheck else {
                throw CommandFailure(.arguments, "--skip-hash-check is for snapshots: a backup is always verified")
            }
            let format: OutputFormat = try OutputFormat(named: globals.writeOut)
            guard format == .simple || format == .json else { throw format.refusal }
            var source: BackupRestore = try target.source(at: options.keys.location(options.file[0]))
            source.tenant = try extraction()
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
            if !point.unknownLeases.isEmpty {
                Terminal.note(
                    "warning: leases with an unknown time to live have got --lease-ttl: \(point.unknownLeases.count)")
            }
            if !point.inferredLeases.isEmpty {
                Terminal.note(
                    "warning: leases with an unknown time to live have got that of the next snapshot: "
                        + "\(point.inferredLeases.count)")
            }
            if point.tenant != nil {
                Terminal.note(
                    "Start the members with --auto-compaction-retention, such as 24h: only root may compact, so the "
                        + "tenant's clients cannot keep the history from filling the store.")
            }
            Terminal.print(
                format == .json ? json(point, newCluster).text : text(point, newCluster, settings.dataDirectory))
        }

        /// Returns what `--tenant` asks for, or nil without that flag. Reads the password before the long work begins.
        private func extraction() throws -> TenantExtraction? {
            switch (tenant, rootPasswordFile) {
            case (nil, nil): return nil
            case (_?, nil):
                throw CommandFailure(.arguments, "--tenant needs --root-password-file: the new cluster gets a new root")
            case (nil, _?):
                throw CommandFailure(
                    .arguments, "--root-password-file needs --tenant: a whole cluster is restored with its own root")
            case (let name?, let path?):
                guard !name.isEmpty else { throw CommandFailure(.arguments, "--tenant needs a tenant's name") }
                do throws(ValueError) {
                    return TenantExtraction(
                        of: name, rootPassword: try PasswordFile(path, flag: "--root-password-file"))
                } catch {
                    throw CommandFailure(.arguments, error.description)
                }
            }
        }

        private func text(
            _ point: BackupRestore.Point, _ newCluster: MartletOperations.Restore.NewCluster, _ directory: String
        ) -> String {
            """
            restored revision \(point.revision) of \(RFC3339.text(milliseconds: point.time)) into \(directory)
            from \(point.history): the snapshot at revision \(point.snapshot.revision), and \(point.changes) changes \
            of cluster \(String(point.clusterID, radix: 16))
            added member \(newCluster.member) to cluster \(newCluster.cluster)
            """ + (newCluster.revision.map { ", revision \($0)" } ?? "") + (point.tenant.map(line) ?? "")
        }

        private func line(about tenant: TenantExtraction.Summary) -> String {
            let users: String = (["root"] + tenant.users.map { SafeText.word($0) }).joined(separator: " ")
            return "\nkept only tenant \(tenant.name), without its limits: \(tenant.keys) keys under "
                + "\(SafeText.word(tenant.prefix)), \(tenant.leases.count) leases, and the users \(users)"
        }

        private func json(_ point: BackupRestore.Point, _ newCluster: MartletOperations.Restore.NewCluster) -> JSON {
            var members: [JSON.Member] = [
                .init("revision", .number("\(point.revision)")),
                .init("time", .string(RFC3339.text(milliseconds: point.time))),
                .init("history", .string(point.history)),
                .init("sourceClusterID", .string(String(point.clusterID, radix: 16))),
                .init("snapshotRevision", .number("\(point.snapshot.revision)")),
                .init("changes", .number("\(point.changes)")), .init("memberID", .string(newCluster.member)),
                .init("clusterID", .string(newCluster.cluster)),
                .init("startRevision", .number("\(newCluster.revision ?? point.revision)")),
            ]
            if let tenant = point.tenant { members.append(.init("tenant", json(tenant))) }
            return .object(members)
        }

        private func json(_ tenant: TenantExtraction.Summary) -> JSON {
            let users: [JSON] = tenant.users.map { .string(String(decoding: $0, as: UTF8.self)) }
            return .object([
                .init("name", .string(tenant.name)),
                .init("prefix", .string(String(decoding: tenant.prefix, as: UTF8.self))),
                .init("keys", .number("\(tenant.keys)")), .init("leases", .number("\(tenant.leases.count)")),
                .init("users", .array(users)),
            ])
        }
    }
}
