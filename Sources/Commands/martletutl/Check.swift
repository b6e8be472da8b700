internal import ArgumentParser
internal import MartletCommandSupport
internal import MartletMemberRuntime
internal import MartletOperations
internal import MartletPlatformLinux
internal import Platform

struct Check: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Checks a data directory or a snapshot from end to end.",
        discussion: """
            Reads every record of the write-ahead log (checksums chain from the first one), every raft snapshot, every
            page of the backend (each reachable once, keys in order) and every row, and sees whether they fit together:
            the backend must not be ahead of the log, nor behind its last snapshot. Nothing is changed, whoever wrote
            the directory: Martlet, or etcd 3.4 to 3.7. The server must be stopped.

              martletutl check default.etcd
              martletutl check backup.db

            Each line begins with `ok`, `warning` (a server mends it at its start) or `problem` (a server would not
            start, or serve something wrong). The exit code is 1 when there is a problem.
            """)

    @Argument(help: "The data directory, or a snapshot. (default: default.etcd)")
    var directory: String?

    @Option(help: "The data directory, with the name of the server's flag.")
    var dataDir: String?

    @Option(help: "The directory of the write-ahead log, if the server runs with --wal-dir.")
    var walDir: String?

    @OptionGroup var globals: Globals

    func validate() throws {
        guard directory == nil || dataDir == nil else {
            throw ValidationError("The data directory is given twice: as an argument and with --data-dir.")
        }
    }

    func run() throws {
        if let directory, (try? LinuxDisk().open(directory, .read)) != nil { return try check(snapshot: directory) }
        let check = DirectoryCheck(directory ?? dataDir ?? "default.etcd", walDirectory: walDir, on: LinuxDisk())
        for finding in check.findings { Terminal.print("\(finding.level.rawValue): \(finding.text)") }
        if check.hasProblems { throw CommandFailure(status: 1) }
    }

    private func check(snapshot path: String) throws {
        guard walDir == nil else {
            throw CommandFailure(.arguments, "--wal-dir goes with a data directory, and \(path) is a file")
        }
        let file: DatabaseFile = DatabaseFile(path, lockTimeout: globals.timeout.duration)
        do { try Terminal.withProgress("checking") { try file.check(progress: $0) }.forEach(Terminal.print) } catch {
            Terminal.print("problem: snapshot: \(error)")
            throw CommandFailure(status: 1)
        }
        if let warning = DatabaseFile.lagWarning(for: path) { Terminal.note(warning) }
    }
}
