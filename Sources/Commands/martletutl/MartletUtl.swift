internal import ArgumentParser
internal import MartletMemberCore
internal import MartletMemberRuntime
internal import MartletPlatformLinux

/// The operator's tool for data directories that no server is using.
@main
struct MartletUtl: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "martletutl",
        abstract: "Maintains data directories of Martlet and etcd while no server is using them.",
        subcommands: [Check.self])
}

extension MartletUtl {
    struct Check: ParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Checks a data directory from end to end.",
            discussion: """
                Reads every record of the write-ahead log (checksums chain from the first one), every raft snapshot, every
                page of the backend (each reachable once, keys in order) and every row, and sees whether they fit together:
                the backend must not be ahead of the log, nor behind its last snapshot. Nothing is changed, whoever wrote
                the directory: Martlet, or etcd 3.4 to 3.7. The server must be stopped.

                  martletutl check default.etcd

                Each line begins with `ok`, `warning` (a server mends it at its start) or `problem` (a server would not
                start, or serve something wrong). The exit code is 1 when there is a problem.
                """)

        @Argument(help: "The data directory. (default: default.etcd)")
        var directory: String?

        @Option(help: "The data directory, with the name of the server's flag.")
        var dataDir: String?

        @Option(help: "The directory of the write-ahead log, if the server runs with --wal-dir.")
        var walDir: String?

        func validate() throws {
            guard directory == nil || dataDir == nil else {
                throw ValidationError("The data directory is given twice: as an argument and with --data-dir.")
            }
        }

        func run() throws {
            let check = DirectoryCheck(directory ?? dataDir ?? "default.etcd", walDirectory: walDir, on: LinuxDisk())
            for finding in check.findings { print("\(finding.level.rawValue): \(finding.text)") }
            if check.hasProblems { throw ExitCode(1) }
        }
    }
}
