internal import ArgumentParser
internal import Base
internal import FoundationEssentials
package import MartletBackupFormat
package import MartletBackupRestoring
internal import MartletBackupStores
internal import MartletPlatformLinux
internal import MartletStreams
internal import Platform

/// The `--identity` option, which names the files with the age keys that decrypt backups and snapshots.
package struct IdentityOptions: ParsableArguments {
    private static let byteLimit: Int = 1 << 20

    @Option(help: "A file of `age-keygen` with the key of encrypted files; may be repeated.", completion: .file())
    var identity: CommaList?

    package init() {}

    func identities() throws -> [AgeIdentity] {
        try (identity?.values ?? []).flatMap { path -> [AgeIdentity] in
            // Refuse a secret key given in place of a path, because the error for a missing file would print it.
            guard !path.contains("AGE-SECRET-KEY-") else {
                throw CommandFailure(.arguments, "--identity takes the name of a file, not the key")
            }
            let text: [UInt8] = try BufferedSource(StreamSource(path)).take(Self.byteLimit)
            do { return try AgeIdentity.all(in: text) } catch {
                throw CommandFailure(.arguments, "--identity \(path): \(error)")
            }
        }
    }

    /// Opens a backup location with the keys of `--identity`.
    /// - Parameter place: a directory or an S3 URL.
    package func location(_ place: String) throws -> BackupLocation {
        BackupLocation(try Self.bucket(at: place) ?? DirectoryStore(place), identities: try identities())
    }

    /// Returns the S3 store that `place` names, or nil if `place` is a directory.
    /// - Parameter warn: receives the errors that the S3 client goes on to recover from.
    package static func bucket(
        at place: String, warn: @escaping @Sendable (String) -> Void = { Terminal.note("warning: \($0)") }
    ) throws -> (any FileStore)? {
        // A mistyped URL must not be taken for a local directory, or the backup would be lost together with its host.
        let isURL: Bool = place.prefix(while: { $0 != "/" }).hasSuffix(":") && place.contains("://")
        guard isURL || place.lowercased().hasPrefix("s3:") else { return nil }
        do {
            return try S3Store(S3Settings(place, environment: ProcessInfo.processInfo.environment), warn: warn)
        } catch {
            throw CommandFailure(.arguments, "\(error)")
        }
    }
}

/// The options that select which state of a backup to restore: a revision or a time, and a history.
package struct BackupTargetOptions: ParsableArguments {
    @Option(help: "The last revision to restore.") var revision: String?
    @Option(help: "Restores all that the backup had received at this time (RFC 3339).") var time: String?
    @Option(help: "The history or line, as `backup list` names it, if several have the state.") var history: String?

    package init() {}

    package func source(at location: BackupLocation) throws -> BackupRestore {
        var source: BackupRestore = BackupRestore(location)
        source.target = try target()
        source.history = history
        return source
    }

    /// Runs a restore with a progress line. If the restore is refused, the error lists a command line for each state
    /// that the operator could choose instead.
    package func run<Value>(_ activity: String, _ work: ((Int64, Int64) -> Void) throws -> Value) throws -> Value {
        do { return try Terminal.withProgress(activity, work) } catch let refusal as RestoreRefusal {
            let commands = refusal.candidates.map { "\n\n# \($0.summary)\n\(Self.command(with: $0.flags))" }
            let question = commands.isEmpty ? "" : "\nNothing was restored. Choose one of these:"
            throw CommandFailure(.failed, refusal.reason + question + commands.joined())
        }
    }

    /// Returns this process's command line without passwords, for suggesting another restore. The flags in `target`
    /// replace the original flags that chose the state to restore or the revision bump.
    private static func command(with target: String) -> String {
        var replaced: [String] = ["--user", "--password", "--auth-jwt-token"]
        if target.contains("--revision") { replaced += ["--history", "--revision", "--time"] }
        if target.contains("--bump-revision") { replaced.append("--bump-revision") }
        var words = [String]()
        var rest = CommandLine.arguments[...]
        while rest.first != "--", let word = rest.popFirst() {
            let flag = String(word.prefix { $0 != "=" })
            guard replaced.contains(flag) else {
                words.append(word)
                continue
            }
            let value = flag == word ? rest.popFirst() ?? "" : String(word.dropFirst(flag.count + 1))
            if flag == "--user" { words += [flag, String(value.prefix { $0 != ":" })] }
        }
        return (words.map(ShellWord.quote) + [target] + rest.map(ShellWord.quote)).joined(separator: " ")
    }

    private func target() throws -> BackupRestore.Target {
        switch (revision, time) {
        case (nil, nil): return .newest
        case (let text?, nil):
            guard let revision = Int64(text), revision > 0 else {
                throw CommandFailure(.arguments, "--revision must be a number above 0")
            }
            return .revision(revision)
        case (nil, let text?):
            // The parser turns an invalid date such as 30 February into a later one, so check that the text survives a
            // round trip.
            let local: String = String(text.prefix(19))
            guard let time = RFC3339.milliseconds(of: text), let plain = RFC3339.milliseconds(of: local + "Z"),
                plain >= 0, RFC3339.text(milliseconds: plain).hasPrefix(local)
            else {
                throw CommandFailure(
                    .arguments, "--time must be such as 2026-03-01T14:29:59Z or 2026-03-01T15:29:59.5+01:00")
            }
            guard time <= LinuxClock().unixMilliseconds() else {
                throw CommandFailure(.arguments, "--time \(text) is in the future; check its zone")
            }
            return .time(time)
        case (_?, _?): throw CommandFailure(.arguments, "give --revision or --time, not both")
        }
    }
}
