internal import ArgumentParser
internal import Base
internal import FoundationEssentials
internal import MartletAdministration
internal import MartletClient
internal import MartletCommandSupport
internal import MartletEtcdProto
internal import MartletUsage

struct History: ClientCommand {
    static let configuration: CommandConfiguration = .init(
        "history KEY", "Prints the changes of a key since the last compaction, the newest first.",
        "Long values are cut; `get KEY --rev REVISION` and -w json have all of them.")
    /// Bytes.
    private static let shownValue: Int = 80

    @OptionGroup(visibility: .hidden) var globals: Globals
    @Argument(help: .private) var operands: [Bytes] = []
    @Option(help: "The most changes; 0 for all.") var limit: Int64 = 20

    func run(_ session: Session) async throws {
        let key: Bytes = try operands.only("history takes one key")
        guard limit >= 0 else { throw CommandFailure(.arguments, "--limit must not be negative") }
        let history: KeyHistory = try await KeyHistory(
            of: key.data, limit: limit == 0 ? .max : Int(limit), at: try session.client)
        let table: Table = Table(
            ["Revision", "Change", "Version", "Lease", "Value"],
            history.events.map { event in
                let row: Mvccpb_KeyValue = event.kv
                if event.type == .delete { return ["\(row.modRevision)", "delete", "-", "-", "-"] }
                let start: Data = row.value.prefix(Self.shownValue)
                return [
                    "\(row.modRevision)", row.version == 1 ? "create" : "put", "\(row.version)",
                    row.lease == 0 ? "-" : String(row.lease, radix: 16),
                    (globals.hex ? Hexadecimal.text(start) : SafeText.word(start))
                        + (start.count < row.value.count ? "… (\(Table.size(Int64(row.value.count))))" : ""),
                ]
            })
        try session.printer.show(
            nil,
            json: .fields([
                "events": .array(try history.events.map { try GoJSON.value(of: $0) }),
                "end": .string(history.end.rawValue),
            ]), table: table
        ) { if !table.rows.isEmpty { $0.bytes += table.columns.utf8 } }
        guard session.printer.format != .json else { return }
        switch history.end {
        case .complete: if history.events.isEmpty { Terminal.note("The key has never existed.") }
        case .compacted: Terminal.note("What came before is compacted.")
        case .limit: Terminal.note("There may be earlier changes; --limit 0 prints all.")
        }
    }
}

struct UndoRevision: ClientCommand {
    static let configuration: CommandConfiguration = .init(
        "undo REVISION", "Puts back what a revision has changed. Shows its plan, and asks.",
        """
        Keys that have changed since, or whose lease is gone, are named and left; the exit code is 1 then. Beyond the \
        size of one transaction it works in steps. After an interruption, run it again.
        """)
    /// Keys that the plan lists for each kind of change. All that are left are listed.
    private static let shownChanges: Int = 20

    @OptionGroup(visibility: .hidden) var globals: Globals
    @Argument(help: .private) var operands: [String] = []
    @Option(help: "Only the keys under this prefix.") var prefix: Bytes = Bytes([])
    @Flag(help: "Restores keys whose lease is gone, without a lease.") var withoutLease: Bool = false
    @Flag(help: "Shows the plan, and changes nothing.") var dryRun: Bool = false
    @Flag(help: "Does not ask.") var yes: Bool = false

    func run(_ session: Session) async throws {
        try session.requireFormat(.simple, .json)
        guard let revision = Int64(try operands.only("undo takes one revision; `history KEY` shows them")) else {
            throw CommandFailure(.arguments, "the revision must be a number; `history KEY` shows them")
        }
        let isJSON: Bool = session.printer.format == .json
        var undo: Undo = try await plan(revision, session)
        let planned: [Undo.Step] = undo.steps
        let asks: Bool = !dryRun && !yes && planned.contains { $0.action.isChange }
        if !isJSON || asks { (isJSON ? Terminal.note : Terminal.print)(describe(planned, revision)) }
        if asks { try await StandardInput.requireConsent("Undo revision \(revision)?") }
        do { if !dryRun { try await undo.apply() } } catch let error as ClientError {
            // The usual advice, a compaction, would remove the values that are to be put back.
            let problem: String =
                error.code == .noSpace
                ? "\(error)\nRaise --quota-backend-bytes, or compact at \(revision - 1) at most; then `alarm disarm`."
                : "\(CommandFailure(error))"
            throw CommandFailure(
                .failed,
                "\(problem)\n\(counted(undo.revisions.count, "transaction")) had been committed. Run the "
                    + "command again to continue.")
        }
        if isJSON {
            Terminal.print(GoJSON.text(json(undo, revision)))
        } else if !dryRun {
            let late: [Undo.Step] = zip(planned, undo.steps).filter { $0.action != $1.action }.map(\.1)
            for line in late.map(line) + [summary(undo)] { Terminal.print(line) }
        }
        let left: Int = undo.steps.count { $0.action.isLeft }
        if left > 0, !dryRun { throw CommandFailure(.failed, "\(counted(left, "key")) not put back") }
    }

    private func plan(_ revision: Int64, _ session: Session) async throws -> Undo {
        let undo: Undo
        do {
            undo = try await Undo(
                of: revision, in: .prefix(ByteString(bytes: prefix.bytes)), dropsLeases: withoutLease,
                at: try session.client)
        } catch let error as ClientError where error.code == .permissionDenied {
            throw CommandFailure(.failed, "\(error)\nName keys that you may read and write with --prefix.")
        }
        guard !undo.steps.isEmpty else {
            let scope: String = prefix.bytes.isEmpty ? "" : " under \(SafeText.word(prefix.bytes))"
            throw CommandFailure(.failed, "revision \(revision) has changed no key\(scope)")
        }
        return undo
    }

    private func describe(_ steps: [Undo.Step], _ revision: Int64) -> String {
        var lines: [String] = ["Revision \(revision) changed \(counted(steps.count, "key"))."]
        for action in Undo.Action.allCases {
            let own: [Undo.Step] = steps.filter { $0.action == action }
            let shown: ArraySlice<Undo.Step> = own.prefix(action.isLeft ? .max : Self.shownChanges)
            lines += shown.map(line)
            if shown.count < own.count { lines.append("           and \(own.count - shown.count) more") }
        }
        return lines.joined(separator: "\n")
    }

    private func line(_ step: Undo.Step) -> String {
        let key: String = SafeText.word(step.key)
        return switch step.action {
        case .restore: "  restore  \(key)"
        case .delete: "  delete   \(key)"
        case .unchanged: "  keep     \(key) (it is as before)"
        case .changedSince: "  leave    \(key) (it has changed since)"
        case .leaseGone: "  leave    \(key) (its lease is gone; see --without-lease)"
        case .tooLarge: "  leave    \(key) (too large for a transaction; use get --rev and put)"
        }
    }

    private func summary(_ undo: Undo) -> String {
        guard let first = undo.revisions.first, let last = undo.revisions.last else { return "Nothing was changed." }
        let keys: String = counted(undo.steps.count { $0.action.isChange }, "key")
        return first == last
            ? "Put back \(keys) at revision \(first)."
            : "Put back \(keys) in \(undo.revisions.count) transactions, from revision \(first) to \(last)."
    }

    private func json(_ undo: Undo, _ revision: Int64) -> JSON {
        .fields([
            "revision": .integer(revision), "dry_run": .bool(dryRun),
            "keys": .array(
                undo.steps.map { .fields(["key": .base64($0.key), "action": .string($0.action.rawValue)]) }),
            "new_revisions": .array(undo.revisions.map { .integer($0) }),
        ])
    }
}
