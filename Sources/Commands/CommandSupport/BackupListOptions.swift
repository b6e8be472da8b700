internal import ArgumentParser
internal import Base
internal import MartletBackupFormat
internal import MartletBackupRestoring

/// The options and the implementation of `backup list`, which `martletctl` and `martletutl` share.
package struct BackupListOptions: ParsableArguments {
    package static let abstract: String = "Shows the revisions and times that a continuous backup can restore."
    package static let discussion: String = """
        A line for each unbroken range, oldest first: history, cluster ID, first and last revision, their times, and \
        the number of snapshots. The exit code is 1 if a file is damaged or missing, or nothing can be restored.
        """

    @Flag(help: "Reads every file, and checks that the newest state restores.") var verify: Bool = false
    @OptionGroup var keys: IdentityOptions
    @Argument(help: "The directory of `martletctl backup run`, a copy, or s3://BUCKET/PREFIX.", completion: .directory)
    var directory: [String] = []

    package init() {}

    package func run(writeOut: String) throws {
        try directory.require(1...1, "backup list takes one directory or URL")
        let format: OutputFormat = try OutputFormat(named: writeOut)
        let location = try keys.location(directory[0])
        let listing: BackupListing = try BackupListing(of: location, verifying: verify)
        try format.print(
            columns: [
                "history", "cluster ID", "first revision", "last revision", "first time", "last time", "snapshots",
            ],
            rows: listing.stretches.map {
                [
                    .string($0.history), .string(String($0.clusterID, radix: 16)), .number("\($0.first.revision)"),
                    .number("\($0.last.revision)"), .string(RFC3339.text(milliseconds: $0.first.time)),
                    .string(RFC3339.text(milliseconds: $0.last.time)), .number("\($0.snapshots)"),
                ]
            })
        for name in listing.withoutSnapshot { Terminal.note("warning: \(name) has no snapshot, or not yet") }
        for step in listing.steps { Terminal.note("warning: \(step)") }
        for problem in listing.problems { Terminal.note("problem: \(problem)") }
        if listing.stretches.isEmpty { throw CommandFailure(.failed, "nothing can be restored from \(directory[0])") }
        if !listing.problems.isEmpty { throw CommandFailure(status: 1) }
    }
}

extension OutputFormat {
    /// Prints rows in this format. JSON keys are the column names in camel case, so `first time` becomes `firstTime`.
    fileprivate func print(columns: [String], rows: [[JSON]]) throws {
        let keys: [String] = columns.map { column in
            column.split(separator: " ").reduce("") {
                $0 + ($0.isEmpty ? String($1) : $1.prefix(1).uppercased() + $1.dropFirst())
            }
        }
        let table: Table = Table(columns, rows.map { $0.map { $0.string ?? $0.text } })
        let text: String =
            switch self {
            case .simple: table.simple
            case .table: table.framed
            case .json: JSON.array(rows.map { .object(zip(keys, $0).map { JSON.Member($0, $1) }) }).text + "\n"
            case .fields, .protobuf: throw refusal
            }
        Terminal.write(Array(text.utf8))
    }
}
