internal import ArgumentParser
internal import MartletCommandSupport
internal import MartletMVCC
internal import MartletOperations

struct Snapshot: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        abstract: "Shows and restores snapshots.", subcommands: [Status.self, Restore.self])

    struct Status: ParsableCommand {
        static let configuration: CommandConfiguration = CommandConfiguration(abstract: StatusOptions.abstract)

        @OptionGroup var options: StatusOptions
        @OptionGroup var globals: Globals

        func run() throws { try options.run(writeOut: globals.writeOut, lockTimeout: globals.timeout.duration) }
    }

    struct Restore: ParsableCommand {
        static let configuration: CommandConfiguration = CommandConfiguration(
            abstract: RestoreOptions.abstract, discussion: RestoreOptions.discussion)

        @OptionGroup var options: RestoreOptions
        @OptionGroup(visibility: .hidden) var globals: Globals

        func run() throws { try options.run() }
    }
}

struct HashKV: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "hashkv", abstract: "Prints the hash of a file's keys, as a member with that file would.",
        discussion: "martletutl hashkv default.etcd/member/snap/db --rev 1000")

    @Argument(help: "A snapshot, or a member's database.", completion: .file()) var file: String
    @Option(help: "The last revision to include; 0 for the newest.") var rev: Int64 = 0
    @OptionGroup var globals: Globals

    func run() throws {
        let format: OutputFormat = try OutputFormat(named: globals.writeOut)
        let hash: KeyValueHash = try DatabaseFile(file, lockTimeout: globals.timeout.duration).hashKV(revision: rev)
        if let warning = DatabaseFile.lagWarning(for: file) { Terminal.note(warning) }
        try format.print([
            .init("hash", "hash", "Hash", hash.hash),
            .init("hash revision", "hashRevision", "Hash revision", hash.revision),
            .init("compact revision", "compactRevision", "Compact revision", hash.compactRevision),
        ])
    }
}
