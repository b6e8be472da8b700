internal import Base
internal import RaftCore

/// Leaders' snapshots that are being installed: the WAL thread makes them durable, then the backend thread opens their
/// databases.
///
/// Meanwhile the same or another leader may send a newer one. It is opened after the one that is being opened; older
/// ones that have not been opened yet are skipped.
///
/// Invariants: (1) `opening` is older than `next`; (2) both were expected, and neither is installed.
struct SnapshotInstallation {
    /// The newest that was handed to the WAL thread.
    private var expected = LogIndex.zero
    /// The newest that is installed.
    private var installed = LogIndex.zero
    /// Its database is being opened.
    private var opening: Snapshot?
    /// The newest durable one whose database is to be opened next.
    private var next: Snapshot?

    /// Whether a snapshot is being installed, durable or not.
    var isExpected: Bool { expected > installed }
    /// Whether a durable one is about to replace the backend file, so that commits to that file are useless.
    /// A comparison of the snapshots themselves with nil would copy them, in each iteration.
    @inline(__always) var isInProgress: Bool { opening?.isEmpty != nil || next?.isEmpty != nil }

    /// The snapshot at `index` was handed to the WAL thread.
    mutating func expect(_ index: LogIndex) {
        precondition(index > expected, "raft took the snapshot at \(index) after the one at \(expected)")
        expected = index
        checkInvariants()
    }

    /// The WAL thread has made a snapshot durable.
    mutating func durable(_ snapshot: Snapshot) {
        precondition(snapshot.metadata.index <= expected, "nobody expected a snapshot at \(snapshot.metadata.index)")
        next = snapshot
        checkInvariants()
    }

    /// The snapshot that the backend thread is to open now; each is returned once.
    mutating func take() -> Snapshot? {
        guard opening == nil else { return nil }
        opening = next.take()
        checkInvariants()
        return opening
    }

    /// The backend thread has opened the snapshot at `index`.
    mutating func finish(_ index: LogIndex) -> Snapshot {
        guard let snapshot = opening.take(), snapshot.metadata.index == index else {
            preconditionFailure("no snapshot at \(index) is being installed")
        }
        precondition(index > installed, "the snapshot at \(index) is installed after the one at \(installed)")
        installed = index
        checkInvariants()
        return snapshot
    }

    private func checkInvariants() {
        precondition(installed <= expected, "the snapshot at \(installed) is installed, but was never in the log")
        precondition(opening.map { $0.metadata.index > installed } ?? true, "a snapshot is opened that is installed")
        precondition(
            next.map { $0.metadata.index > opening?.metadata.index ?? installed } ?? true,
            "an older snapshot would replace a newer one")
    }
}
