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
    /// The maximum number of bytes of a value that the table shows.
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
                        + (start.count < row.value.count ? "… (\(ByteCount.text(Int64(row.value.count))))" : ""),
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
        Keys that have changed since are named and left; the exit code is 1 then. Keys whose lease has ended are named \
        and left, too. Beyond the size of one transaction it works in steps. After an interruption, run it again.
        """)

    @OptionGroup(visibility: .hidden) var globals: Globals
    @Argument(help: .private) var operands: [String] = []
    @Option(help: "Only the keys under this prefix.") var prefix: Bytes = Bytes([])
    @Flag(help: "Also restores keys that were made anew and deleted again, as by an undo on another host.")
    var deletedAgain: Bool = false
    @OptionGroup var options: PutBackOptions

    func run(_ session: Session) async throws {
        try session.requireFormat(.simple, .json)
        guard let revision = Int64(try operands.only("undo takes one revision; `history KEY` shows them")) else {
            throw CommandFailure(.arguments, "the revision must be a number; `history KEY` shows them")
        }
        let undo: Undo = try await plan(revision, session)
        // If the store is full, the usual advice is to compact, but that would remove the old values that `undo`
        // restores. So the advice names the highest revision that is safe to compact at.
        try await options.carryOut(
            undo, of: revision, title: "Revision \(revision) changed \(counted(undo.steps.count, "key")).",
            question: "Undo revision \(revision)?", whenFull: "compact at \(revision - 1) at most", session)
    }

    private func plan(_ revision: Int64, _ session: Session) async throws -> Undo {
        let undo: Undo
        do {
            undo = try await Undo(
                of: revision, in: .prefix(ByteString(bytes: prefix.bytes)), dropsLeases: options.withoutLease,
                restoresDeletedAgain: deletedAgain, changesTenants: options.tenantDefinitions,
                crossesTenants: options.otherTenant, earlierDeletions: UndoJournal().deletions, at: try session.client)
        } catch let error as ClientError where error.code == .permissionDenied {
            throw CommandFailure(.failed, "\(error)\nName keys that you may read and write with --prefix.")
        }
        guard !undo.steps.isEmpty else {
            let scope: String = prefix.bytes.isEmpty ? "" : " under \(SafeText.word(prefix.bytes))"
            throw CommandFailure(.failed, "revision \(revision) has changed no key\(scope)")
        }
        return undo
    }
}
