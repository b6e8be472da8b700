internal import ArgumentParser
internal import Base
internal import MartletCommandSupport
internal import MartletOperations
internal import MartletPlatformLinux
internal import Platform

struct SalvageCommand: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "salvage", abstract: "Writes a snapshot of all that can be read in a damaged database.",
        discussion: """
            For a member without a healthy peer and without a good backup. The server must be stopped, and its files \
            are not changed. The changes in the log behind the database are applied, too.

              martletutl salvage default.etcd salvaged.db
              martletutl snapshot restore salvaged.db --data-dir new.etcd

            It lists what is lost. The snapshot's revision is bumped and marked as compacted, so that clients read \
            their keys anew.
            """)

    @Argument(help: "The data directory, or a database or snapshot.", completion: .file()) var source: String
    @Argument(help: "The snapshot to write.", completion: .file()) var snapshot: String
    @Option(help: "The directory of the write-ahead log, if it is kept apart.", completion: .directory)
    var walDir: String?
    @OptionGroup var globals: Globals

    func run() throws {
        let isDirectory: Bool = (try? LinuxDisk().list(source)) != nil
        let path: String = isDirectory ? "\(source)/member/snap/db" : source
        let report: SalvageReport = try Salvage(
            DatabaseFile(path, lockTimeout: globals.timeout.duration),
            walDirectory: walDir ?? DatabaseFile.logDirectory(beside: path), to: snapshot
        ).run()
        (report.losses.flatMap(Self.lines) + Self.consequences(of: report)).forEach(Terminal.print)
        Terminal.print(
            "wrote \(SafeText.line(snapshot)): \(report.keys) keys, with \(report.replayedEntries) entries of the log; "
                + "its revision has a bump to \(report.revision)")
        Terminal.print("restore it with: martletutl snapshot restore \(ShellWord.quote(snapshot)) [FLAGS]")
    }

    private static func lines(of loss: SalvageReport.Loss) -> [String] {
        let what: String =
            switch loss.bucket {
            case "key":
                "the changes from \(loss.revisions.first.map { "revision \($0)" } ?? "the first revision") to "
                    + (loss.revisions.last.map { "revision \($0)" } ?? "the database's last")
            case "authUsers": "users"
            case "authRoles": "roles"
            case "lease": "leases"
            default: "records of the bucket \(loss.bucket)"
            }
        let place: String = loss.page == 0 ? "" : " (page \(loss.page))"
        let verdict: String = loss.wasSearched ? "lost, unless a search of the whole file has found them" : "lost"
        return ["\(verdict): \(what)\(place)"] + loss.names.map { "  the damaged page names \(SafeText.word($0))" }
    }

    private static func consequences(of report: SalvageReport) -> [String] {
        var lines: [String] = []
        if report.hasMixedPages {
            lines.append("lost: unknown changes, because the pages of the file do not belong together")
        }
        if report.hasMixedPages || report.losses.contains(where: { $0.bucket == "key" }) {
            lines.append(
                "a key whose last change is lost is missing, or has an older value again; a deleted key may be back")
        }
        if !report.doubtfulKeys.isEmpty {
            lines.append("transactions in the log may have had another outcome, because they follow the lost changes")
            lines += report.doubtfulKeys.map { "  they change \(SafeText.word($0))" }
        }
        if let problem = report.logProblem {
            let commit: String = report.lacksLastCommit ? "last but one" : "last"
            lines.append("changes behind the database's \(commit) commit may be missing: \(SafeText.line(problem))")
        } else if report.losses.isEmpty, !report.hasMixedPages {
            lines.append("nothing is lost")
        }
        if report.renewedLeases > 0 {
            lines.append("\(report.renewedLeases) leases that were lost end after \(Salvage.leaseSeconds) s")
        }
        if report.enabledAuthentication {
            lines.append("authentication is on, because its record is unreadable; root can turn it off")
        }
        if let file = report.passwordFile { lines.append("root's new password is in \(SafeText.line(file))") }
        return lines
    }
}
