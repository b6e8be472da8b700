package import Base
internal import Platform
package import RaftCore

/// Work for the WAL thread, made durable in order.
package enum WALWork: Sendable {
    /// Appends the entries and the hard state of one `Ready`.
    case append(sequence: UInt64, hardState: HardState?, entries: [Entry], sync: Bool)
    /// Saves the member's own raft snapshot: first its file, then its record in the WAL.
    case snapshot(sequence: UInt64, Snapshot)
    /// Saves a leader's snapshot: first its file, then its record in the WAL, then the entries that follow it.
    case received(sequence: UInt64, Snapshot, hardState: HardState?, entries: [Entry])

    package var sequence: UInt64 {
        switch self {
        case .append(let sequence, _, _, _), .snapshot(let sequence, _), .received(let sequence, _, _, _): sequence
        }
    }
}

/// The WAL thread's report that all work up to and including `sequence` is durable.
package struct WALCompletion: Sendable {
    package var sequence: UInt64
    /// The path of the WAL segment that was written last.
    package var file = ""
    package var bytes = 0
    package var writeSeconds = 0.0
    /// The duration of the sync, or nil if no sync was needed.
    package var syncSeconds: Double?
    package var snapshot: SnapshotCompletion?
    /// A leader's snapshot that has become durable; its database is not in use yet.
    package var received: Snapshot?

    package struct SnapshotCompletion: Sendable {
        package var index: LogIndex
        package var totalSeconds: Double
        /// The part of `totalSeconds` that was spent on syncing the snapshot file.
        package var syncSeconds: Double

        package init(index: LogIndex, totalSeconds: Double, syncSeconds: Double) {
            self.index = index
            self.totalSeconds = totalSeconds
            self.syncSeconds = syncSeconds
        }
    }

    package init(sequence: UInt64) { self.sequence = sequence }
}

/// The appends of one batch of work, merged so that one write and one sync serve them all.
///
/// Merging preserves the result: consecutive entries are concatenated, the last hard state wins, and the merged append
/// is synced if any of its parts needs it. An append whose entries do not continue the previous ones (another leader
/// overwrote them) starts a new merge.
package struct MergedAppend {
    package private(set) var sequence: UInt64 = 0
    package private(set) var hardState: HardState?
    package private(set) var entries: [Entry] = []
    package private(set) var sync = false
    package private(set) var isEmpty = true

    package init() {}

    /// Adds an append. Returns false, without adding it, when it must be written separately.
    package mutating func merge(sequence: UInt64, hardState: HardState?, entries: [Entry], sync: Bool) -> Bool {
        if let last = self.entries.last, let first = entries.first, first.index != last.index.next() { return false }
        precondition(sequence > self.sequence, "work \(sequence) is merged behind \(self.sequence)")
        self.sequence = sequence
        if let hardState {
            precondition(hardState.term >= self.hardState?.term ?? .zero, "an older vote would replace a newer one")
            assert(hardState.commit >= self.hardState?.commit ?? .zero, "the commit index would fall")
            self.hardState = hardState
        }
        if self.entries.isEmpty { self.entries = entries } else { self.entries.append(contentsOf: entries) }
        self.sync = self.sync || sync
        isEmpty = false
        return true
    }
}
