internal import ArgumentParser
internal import MartletCommandSupport
internal import MartletMembership
internal import MartletOperations

struct Defrag: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        abstract: "Rewrites a stopped member's database without its free pages.",
        discussion: "It needs room for a copy of the data. The file keeps its owner and permissions.")

    @Option(help: "The data directory.", completion: .directory) var dataDir: String
    @OptionGroup var globals: Globals

    func run() throws {
        let file: DatabaseFile = DatabaseFile(inDirectory: dataDir, lockTimeout: globals.timeout.duration)
        try Terminal.withProgress("defragmenting") { try file.defragment(progress: $0) }
        Terminal.note("finished defragmenting directory \(dataDir)")
    }
}

struct Migrate: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        abstract: "Sets the storage version of a stopped member.",
        discussion: "martletutl migrate --data-dir default.etcd --target-version 3.6")

    @Option(help: "The data directory.", completion: .directory) var dataDir: String
    @Option(help: "The directory of the write-ahead log, if it is kept apart.", completion: .directory)
    var walDir: String?
    @Option(help: "3.5, 3.6 or 3.7.") var targetVersion: String
    @Flag(help: "Sets it although that version may not read the directory.") var force: Bool = false
    @OptionGroup var globals: Globals

    func run() throws {
        guard targetVersion.count(where: { $0 == "." }) == 1,
            let target = try? SemanticVersion(parsing: targetVersion + ".0")
        else {
            throw CommandFailure(
                .arguments, "wrong target version format, expected \"X.Y\", got \(targetVersion.debugDescription)")
        }
        guard target >= SemanticVersion(major: 3, minor: 5) else {
            throw CommandFailure(.arguments, "target version \"\(targetVersion)\" not supported. Minimal \"3.5\"")
        }
        try DatabaseFile(inDirectory: dataDir, lockTimeout: globals.timeout.duration)
            .migrate(to: target, walDirectory: walDir ?? "\(dataDir)/member/wal", force: force).forEach(Terminal.note)
    }
}

struct CopyMember: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "copy",
        abstract: "Copies a stopped member into the directory of a new cluster of one, as etcdutl 3.5 does.",
        discussion: """
            The copy has new IDs, every request of the log, and the peer URL http://localhost:2380. Prefer `snapshot \
            save`, which works while the member serves.
            """)

    @Option(help: "The data directory.", completion: .directory) var dataDir: String
    @Option(help: "Its write-ahead log, if that is kept apart.", completion: .directory) var walDir: String?
    @Option(help: "The directory to make.", completion: .directory) var backupDir: String
    @Option(help: "Its write-ahead log, if that is kept apart.", completion: .directory) var backupWalDir: String?
    @Option(help: "Must be true: there are no other data.") var withV3: Switch = true
    @OptionGroup var globals: Globals

    func run() throws {
        guard withV3.isOn else {
            throw CommandFailure(.unsupported, "--with-v3=false would copy nothing: there is no v2 store")
        }
        try Terminal.withProgress("copying") {
            try DatabaseFile(inDirectory: dataDir, lockTimeout: globals.timeout.duration).clone(
                walDirectory: walDir ?? "\(dataDir)/member/wal", to: backupDir, newWALDirectory: backupWalDir,
                progress: $0)
        }
    }
}
