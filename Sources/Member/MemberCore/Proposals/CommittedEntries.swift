internal import Base
internal import MartletAdmission
internal import MartletApply
internal import MartletMVCC
internal import Platform
internal import RaftCore

/// The queue of committed entries that wait to be applied, in order. An entry that compares or deletes many keys is
/// applied in several steps, so that the member can serve peers and clients in between. Later entries wait for it.
struct CommittedEntries {
    /// The keys and rows (``ReadBudget`` units) that every entry may read at once, however much earlier entries have
    /// read.
    ///
    /// A read that is put off runs at an old revision, and must step over each key in its range that was created or
    /// deleted since. Without this minimum, each client in a burst of requests for one lock would slow down the next.
    private static let guaranteedUnits: Int = 64

    private var batches: [ApplyWork] = []
    /// The number of entries of the first batch that have been applied.
    private var applied = 0
    /// How many more keys and rows the entries may read before applying yields to other work.
    var budget = ReadBudget(units: 0)
    /// The size of `budget` at the start of this iteration of the member's loop. `refilledUnits` counts what has been
    /// added since, to give each entry its minimum.
    private var sliceUnits: Int = 0
    private var refilledUnits: Int = 0
    /// Whether applying pauses until the next iteration of the member's loop. The backend can commit only between
    /// entries, so back-to-back large deletions would otherwise block every commit.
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

    /// Whether applying must pause. Each entry may read a little even when the budget is spent, and these extras now
    /// exceed the budget itself.
    var isSliceOver: Bool { refilledUnits > sliceUnits }

    /// Resets how many keys and rows the entries may read before applying yields to other work.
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
