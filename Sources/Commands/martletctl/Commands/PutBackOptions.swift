internal import ArgumentParser
internal import Base
internal import FoundationEssentials
internal import MartletAdministration
internal import MartletClient
internal import MartletCommandSupport
internal import MartletUsage

/// The options that `undo` and `backup get --put-back` share, and the code with which both show their plan, ask for
/// confirmation and carry it out.
struct PutBackOptions: ParsableArguments {
    /// The maximum number of keys that the printed plan lists for each routine action, such as restoring a key or
    /// finding it unchanged. Keys with any other action, and keys whose value is overwritten or that an exact put-back
    /// deletes, are always listed.
    private static let shownChanges: Int = 20

    @Flag(help: "Restores keys whose lease has ended. They never expire then: use it for no lock.") var withoutLease:
        Bool = false
    @Flag(help: "Also changes the definitions of tenants.") var tenantDefinitions: Bool = false
    @Flag(help: "Confirms that keys which were another tenant's go to the present one.") var otherTenant: Bool = false
    @Flag(help: "Shows the plan, and changes nothing.") var dryRun: Bool = false
    @Flag(help: "Does not ask.") var yes: Bool = false

    var isAnySet: Bool { withoutLease || tenantDefinitions || otherTenant || dryRun || yes }

    /// Shows the plan, asks for confirmation, applies it and prints the result.
    /// - Parameter whenFull: the advice to print if the store is full, besides raising its quota.
    func carryOut(
        _ plan: Undo, of revision: Int64, title: String, question: String, whenFull: String, _ session: Session
    ) async throws {
        let isJSON: Bool = session.printer.format == .json
        var undo: Undo = plan
        let asks: Bool = !dryRun && !yes && plan.steps.contains { $0.action.isChange }
        if !isJSON || asks { (isJSON ? Terminal.note : Terminal.print)(describe(plan, title)) }
        if asks { try await StandardInput.requireConsent(question) }
        defer { UndoJournal().add(undo.deletions) }
        let hasWaited: Shared<Bool> = Shared(false)
        let noteWait: @Sendable () -> Void = {
            if !hasWaited.value {
                Terminal.note("Waiting: the cluster answers, but delays the writes, as for a tenant's rate.")
            }
            hasWaited.change { $0 = true }
        }
        do { if !dryRun { try await undo.apply(isWaiting: noteWait) } } catch let error as ClientError {
            let problem: String =
                error.code == .noSpace
                ? "\(error)\nRaise --quota-backend-bytes, or \(whenFull); then `alarm disarm`. "
                    + "For a tenant at its limit, raise that with `tenant update --max-bytes`."
                : "\(CommandFailure(error))"
            throw CommandFailure(
                .failed,
                "\(problem)\n\(counted(undo.revisions.count, "transaction")) had been committed. Run the "
                    + "command again to continue.")
        }
        if isJSON {
            Terminal.print(GoJSON.text(json(undo, revision)))
        } else if !dryRun {
            var late: [Undo.Step] = zip(plan.steps, undo.steps).filter { $0.action != $1.action }.map(\.1)
            late += undo.steps.dropFirst(plan.steps.count)
            for line in late.map(line) + [summary(undo)] { Terminal.print(line) }
        }
        let left: Int = undo.steps.count { $0.action.isFailure }
        if left > 0, !dryRun { throw CommandFailure(.failed, "\(counted(left, "key")) not put back") }
    }

    private func describe(_ plan: Undo, _ title: String) -> String {
        let steps: [Undo.Step] = plan.steps
        var lines: [String] = [title]
        let overwritten = steps.filter(\.overwrites)
        let others = steps.filter { !$0.overwrites }
        for action in Undo.Action.allCases {
            let own: [Undo.Step] = others.filter { $0.action == action }
            let isHarmless: Bool = action == .restore || action == .unchanged || action == .delete && !plan.isExact
            let shown: ArraySlice<Undo.Step> = own.prefix(isHarmless ? Self.shownChanges : .max)
            lines += shown.map(line)
            if shown.count < own.count { lines.append("           and \(own.count - shown.count) more") }
            if action == .restore { lines += overwritten.map(line) }
        }
        if !overwritten.isEmpty { lines.append("This overwrites \(counted(overwritten.count, "present value")).") }
        if plan.isExact, case let later = steps.count(where: { $0.action == .delete }), later > 0 {
            lines.append("This deletes \(counted(later, "key")) that came later.")
        }
        if case let later = steps.count(where: { $0.action == .notInBackup }), later > 0 {
            lines.append("This leaves \(counted(later, "key")) that the backup's state does not have.")
        }
        return lines.joined(separator: "\n")
    }

    private func line(_ step: Undo.Step) -> String {
        let key: String = SafeText.word(step.key)
        return switch step.action {
        case .restore: "  restore  \(key)" + (step.exists ? " (over its present value)" : "")
        case .delete: "  delete   \(key)"
        case .unchanged: "  keep     \(key) (it is as before)"
        case .changedSince: "  leave    \(key) (it has changed since)"
        case .deletedAgain: "  leave    \(key) (it was deleted again; to restore it anyway, add --deleted-again)"
        case .leaseGone: "  leave    \(key) (its lease has ended)"
        case .foreignLease: "  leave    \(key) (its lease now holds keys of another tenant; see --without-lease)"
        case .notInBackup: "  leave    \(key) (it is not in the backup)"
        case .tenantDefinition: "  leave    \(key) (it defines a tenant; to change it, add --tenant-definitions)"
        case .peerRestriction: "  leave    \(key) (it restricts the peer ports)"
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
                undo.steps.map { step in
                    .fields([
                        "key": .base64(step.key), "action": .string(step.action.rawValue),
                        "overwrites": .bool(step.overwrites),
                    ])
                }),
            "new_revisions": .array(undo.revisions.map { .integer($0) }),
        ])
    }
}
