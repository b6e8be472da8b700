internal import ArgumentParser
internal import Base
internal import MartletBackupFormat
internal import MartletBackupRestoring
internal import MartletCommandSupport
internal import MartletPlatformLinux
internal import Platform

struct BackupPrune: ClientCommand {
    static let configuration: CommandConfiguration = .init(
        "backup prune LOCATION", "Removes former histories, such as those of a host that is gone.",
        """
        A history is removed only if its backup has stopped cleanly, and another history continues it and \
        restores. The command shows its plan, and asks. It needs no cluster.

          martletctl backup prune s3://backups/etcd --keep 720h --dry-run
          martletctl backup prune s3://backups/etcd --history history-20260301T085353891Z
        """)

    @OptionGroup(visibility: .hidden) var globals: Globals
    @Argument(help: .private, completion: .directory) var operands: [String] = []
    @Option(help: "Removes the histories that no restore within this time needs.") var keep: Timeout?
    @Option(help: "Removes this history, as `backup list` names it; may be repeated.") var history: CommaList?
    @OptionGroup var keys: IdentityOptions
    @Flag(help: "Shows the plan, and changes nothing.") var dryRun: Bool = false
    @Flag(help: "Does not ask.") var yes: Bool = false
    @Flag(help: "With --history: removes it even if it may be the only copy of its data.") var force: Bool = false

    func run(_ session: Session) async throws {
        let location: BackupLocation = try keys.location(operands.only("backup prune takes one directory or URL"))
        try session.requireFormat(.simple)
        let plan: FormerHistories = try FormerHistories(selection(), at: location, now: LinuxClock().unixMilliseconds())
        if history != nil, !force, !plan.doubts.isEmpty {
            throw CommandFailure(
                .failed,
                plan.doubts.joined(separator: "; ") + ". Nothing was removed. `backup get --history` shows a "
                    + "history's keys; --force gives up data that may have no other copy")
        }
        for doubt in plan.doubts { Terminal.note("warning: \(doubt)\(force ? "" : "; it stays")") }
        let sizes = try location.store.sizes()
        for old in plan.histories {
            let bytes = old.paths.reduce(0) { $0 + (sizes[$1] ?? 0) }
            Terminal.print(
                "\(old.name): up to revision \(old.lastRevision) of \(RFC3339.text(milliseconds: old.endTime)), "
                    + "\(counted(old.paths.count, "file")), \(ByteCount.text(bytes))")
        }
        Terminal.print(
            "The newest state stays: revision \(plan.newest.revision) of "
                + "\(RFC3339.text(milliseconds: plan.newest.time)), in \(plan.newest.history).")
        let files: String = counted(plan.histories.reduce(0) { $0 + $1.paths.count }, "file")
        if plan.histories.isEmpty { return Terminal.print("There is nothing to remove.") }
        if dryRun { return Terminal.print("Would remove \(files).") }
        if !yes { try await StandardInput.requireConsent("Remove \(files)?") }
        try Terminal.withProgress("removing") { try plan.remove(progress: $0) }
        // If the backup is in a local directory, remove the subdirectories whose files were just pruned. A subdirectory
        // that still has other files stays.
        for old in plan.histories { try? LinuxDisk().remove("\(location.store.name)/\(old.name)") }
        Terminal.print("Removed \(files).")
    }

    private func selection() throws -> FormerHistories.Selection {
        guard !force || history != nil else { throw CommandFailure(.arguments, "--force needs --history") }
        switch (keep?.duration, history?.values) {
        case (let span?, nil) where span >= .zero:
            return .before(LinuxClock().unixMilliseconds() - Int64(span / .milliseconds(1)))
        case (nil, let names?) where !names.isEmpty: return .named(names, force: force)
        default: throw CommandFailure(.arguments, "give either --keep, of 0s or more, or --history")
        }
    }
}
