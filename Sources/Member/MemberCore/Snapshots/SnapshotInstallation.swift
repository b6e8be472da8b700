internal import Base
internal import RaftCore

/// Tracks the installation of snapshots from leaders: the WAL thread makes each one durable, and then the backend
/// thread opens its database.
///
/// Meanwhile the same or another leader may send a newer snapshot. Once the current snapshot is open, only the newest
/// waiting one is opened next.
///
/// Invariants: (1) `opening` is older than `next`; (2) both were handed to the WAL thread, and neither is installed.
struct SnapshotInstallation {
    /// The index of the newest snapshot that was handed to the WAL thread.
    private var expected = LogIndex.zero
    /// The index of the newest snapshot that is installed.
    private var installed = LogIndex.zero
    /// The snapshot whose database the backend thread is opening.
    private var opening: Snapshot?
    /// The newest durable snapshot, whose database is to be opened next.
    private var next: Snapshot?

    /// Whether a snapshot from a leader has arrived and is not installed yet. It need not be durable yet.
    var isExpected: Bool { expected > installed }
    /// Whether a durable snapshot is about to replace the backend file, so that commits to that file are useless. The
    /// code tests `isEmpty` because comparing the snapshots themselves with nil would copy them in each iteration.
    @inline(__always) var isInProgress: Bool { opening?.isEmpty != nil || next?.isEmpty != nil }

    /// Records that the snapshot at `index` was handed to the WAL thread.
    mutating func expect(_ index: LogIndex) {
        precondition(index > expected, "raft took the snapshot at \(index) after the one at \(expected)")
        expected = index
        checkInvariants()
    }

    /// Records that the WAL thread has made a snapshot durable.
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

    /// Records that the backend thread has opened the snapshot at `index`, and returns that snapshot.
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
