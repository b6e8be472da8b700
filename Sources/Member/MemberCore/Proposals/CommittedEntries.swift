internal import Base
internal import MartletAdmission
internal import MartletApply
internal import MartletMVCC
internal import Platform
internal import RaftCore

/// Committed entries that are being applied, in order. An entry that has to compare or to delete many keys
/// continues in the next iteration, and those behind it wait: meanwhile the member serves its peers and clients.
struct CommittedEntries {
    /// The units of ``ReadBudget`` that every entry may use, however much the entries before it have read.
    ///
    /// A read that is put off runs at a revision that the store has left behind, and pays for each key of its range that
    /// was created or deleted since. In a burst of waiters for one lock each would then delay the next ones further.
    private static let guaranteedUnits: Int = 64

    private var batches: [ApplyWork] = []
    /// Entries of the first batch that have been applied.
    private var applied = 0
    /// What may still be read for entries in this iteration.
    var budget = ReadBudget(units: 0)
    /// The units with which this iteration's budget began, and those that have been added to it since.
    private var sliceUnits: Int = 0
    private var refilledUnits: Int = 0
    /// No further entry is applied in this iteration. The backend can commit only between two, and would otherwise find
    /// one large deletion after the other.
    var yieldsToCommit: Bool = false
    /// Bytes of entries applied since the last snapshot was begun.
    var bytesSinceSnapshot = 0
    /// Bytes of entries applied since the log in memory was last trimmed.
    var bytesSinceTrim = 0
    /// Memory of the entries applied since the backend's last commit was begun.
    var bytesSinceFreeze = 0
    /// Memory of those that are not applied yet.
    private(set) var waitingBytes = 0
    /// When the latest entries passed each stage.
    var timeline = EntryTimeline()

    var isEmpty: Bool { batches.isEmpty }

    /// Whether the entries' guaranteed reads have used as much as the budget itself, so that applying must pause.
    var isSliceOver: Bool { refilledUnits > sliceUnits }

    /// Begins an iteration's applying with a new budget.
    mutating func beginSlice(units: Int) {
        budget = ReadBudget(units: units, window: ClientLimits.appliedWindow)
        budget.dividesWrites = true
        sliceUnits = units
        refilledUnits = 0
        yieldsToCommit = false
    }

    /// Lets the applying that follows run to its end without a pause.
    mutating func liftBudget() {
        budget = ReadBudget(units: .max)
        refilledUnits = 0
        yieldsToCommit = false
    }

    mutating func append(_ work: ApplyWork) {
        precondition(!work.entries.isEmpty, "a batch without entries")
        precondition(
            batches.last.map { $0.entries.last?.index.next() == work.entries.first?.index } ?? true,
            "the batch does not continue the one before")
        batches.append(work)
        for entry in work.entries { waitingBytes += entry.memoryBytes }
    }

    /// The entry that is applied next.
    var next: Entry? { batches.first?.entries[applied] }

    /// The next entry has been applied.
    /// - Returns: its batch, if it was the last one.
    mutating func advance() -> ApplyWork? {
        guard let work = batches.first else { preconditionFailure("no entry is being applied") }
        bytesSinceSnapshot += work.entries[applied].data.count
        bytesSinceTrim += work.entries[applied].data.count
        let bytes = work.entries[applied].memoryBytes
        bytesSinceFreeze += bytes
        waitingBytes -= bytes
        applied += 1
        refilledUnits += budget.refill(to: min(Self.guaranteedUnits, sliceUnits))
        guard applied == work.entries.count else { return nil }
        applied = 0
        return batches.removeFirst()
    }
}
