internal import Base
internal import MartletAdmission
internal import MartletApply
internal import MartletMVCC
internal import Platform
internal import RaftCore

/// The queue of committed entries that wait to be applied, in order. An entry that compares or deletes many keys
/// continues in the next iteration while later entries wait, so that the member can serve peers and clients meanwhile.
struct CommittedEntries {
    /// The units of ``ReadBudget`` that every entry may use, however much the entries before it have read.
    ///
    /// A deferred read runs at an old revision, and pays for each key in its range that was created or deleted since.
    /// Without this guarantee, each waiter in a burst for one lock would delay the next ones further.
    private static let guaranteedUnits: Int = 64

    private var batches: [ApplyWork] = []
    /// The number of entries of the first batch that have been applied.
    private var applied = 0
    /// The read budget that is left for applying entries in this iteration.
    var budget = ReadBudget(units: 0)
    /// The units with which this iteration's budget began; `refilledUnits` counts those added to it since.
    private var sliceUnits: Int = 0
    private var refilledUnits: Int = 0
    /// Whether no further entry may be applied in this iteration. The backend can commit only between entries, so
    /// back-to-back large deletions would otherwise block every commit.
    var yieldsToCommit: Bool = false
    /// The bytes of the entries applied since the last snapshot began.
    var bytesSinceSnapshot = 0
    /// The bytes of the entries applied since the log in memory was last trimmed.
    var bytesSinceTrim = 0
    /// The memory of the entries applied since the backend's last commit began.
    var bytesSinceFreeze = 0
    /// The memory of the committed entries that are not applied yet.
    private(set) var waitingBytes = 0
    /// The times at which the latest entries were appended, synced and committed.
    var timeline = EntryTimeline()

    var isEmpty: Bool { batches.isEmpty }

    /// Whether the entries' guaranteed reads have used as much as the budget itself, so that applying must pause.
    var isSliceOver: Bool { refilledUnits > sliceUnits }

    /// Sets a fresh read budget for the entries that this iteration applies.
    mutating func beginSlice(units: Int) {
        budget = ReadBudget(units: units, partSize: ClientLimits.applyPartBytes)
        budget.dividesWrites = true
        sliceUnits = units
        refilledUnits = 0
        yieldsToCommit = false
    }

    /// Removes the limit on reads, so that the following entries are applied without a pause.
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

    /// Moves past the entry that has just been applied.
    /// - Returns: The entry's batch, if the entry was the last one in it.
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
