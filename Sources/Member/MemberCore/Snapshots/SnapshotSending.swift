package import Base
package import Platform
package import RaftCore

/// Tracks the snapshots that a leader sends to peers that are too far behind for the log (docs/internals/storage.md).
///
/// The leader does not send the snapshot that raft requested. It sends the backend file after a commit, with the index,
/// term, configuration and membership as of that commit. That state is newer, and needs no file of its own.
package struct SnapshotSending {
    /// The maximum number of concurrent snapshots (etcd's value), one for each peer.
    package static let limit = 16
    /// The default time for which the log is kept for a follower after a snapshot has arrived there. For a follower
    /// that has not caught up by then, it is kept that long again for each GiB of the snapshot.
    package static let logRetention: Duration = .seconds(30)
    /// The pause after a failed snapshot; it doubles with each further failure, up to `longestPause`.
    package static let shortestPause: Duration = .milliseconds(500)
    package static let longestPause: Duration = .seconds(30)

    private struct Failure {
        var peer: MemberID
        var pause: Duration
        var until: Instant
    }

    /// Raft's requests to send a snapshot. They wait until it is known up to which entry the backend file will hold the
    /// state.
    private var waiting: [Message] = []
    /// The snapshot messages for which the backend file is being copied. `snapshot` describes what the file holds once
    /// any running commit has ended.
    private var fixed: (messages: [Message], snapshot: Snapshot)?
    private var inFlight: [MemberID] = []
    /// The peers whose last snapshot transfer failed, each with its backoff.
    private var failures: [Failure] = []
    private var keepsLogUntil = Instant(nanoseconds: 0)
    /// The peers that may still be installing their snapshots, and the time until which the log is kept for each.
    private var receivers: [(peer: MemberID, until: Instant, match: LogIndex)] = []
    private let retention: Duration

    /// Creates a tracker with no snapshots in flight.
    /// - Parameter logRetention: How long the log is kept for a follower after a snapshot has arrived there.
    package init(logRetention: Duration = Self.logRetention) { retention = logRetention }

    /// Whether requests to send a snapshot wait until it is known up to which entry the backend file will hold the
    /// state.
    package var isWaiting: Bool { !waiting.isEmpty && fixed == nil }

    /// Queues raft's request to send a snapshot to a peer.
    /// - Returns: False if too many snapshots are in flight, if this peer is already getting one, or if the last one to
    ///   it failed recently.
    package mutating func request(_ message: Message, at now: Instant) -> Bool {
        assert(message.type == .snapshot, "\(message.type.name) needs no copy of the database")
        let peer = message.to
        guard inFlight.count + waiting.count + (fixed?.messages.count ?? 0) < Self.limit,
            !inFlight.contains(peer), !waiting.contains(where: { $0.to == peer }),
            fixed?.messages.contains(where: { $0.to == peer }) != true,
            !failures.contains(where: { $0.peer == peer && now < $0.until })
        else { return false }
        waiting.append(message)
        checkInvariants()
        return true
    }

    /// Sets the snapshot that the waiting peers will get. `snapshot` describes the backend file as it will be when the
    /// backend thread has finished its current work.
    package mutating func fix(_ snapshot: Snapshot) {
        precondition(fixed == nil, "the requests for the state before would be lost")
        assert(!waiting.isEmpty, "the file is copied for no peer")
        fixed = (waiting, snapshot)
        waiting = []
    }

    /// Marks the waiting snapshot messages as in flight once the backend file has been copied, and returns them with
    /// the snapshot's metadata.
    package mutating func copied() -> (messages: [Message], snapshot: Snapshot)? {
        defer {
            fixed = nil
            checkInvariants()
        }
        inFlight.append(contentsOf: fixed?.messages.map(\.to) ?? [])
        return fixed
    }

    /// Records that no snapshot is in flight to `peer` any longer.
    package mutating func dropped(_ peer: MemberID) { inFlight.removeAll { $0 == peer } }

    /// Records that the transfer of a snapshot to a peer has ended.
    /// - Parameter bytes: The size of the database.
    /// - Returns: After a failure, the pause before the next snapshot to this peer.
    package mutating func ended(_ peer: MemberID, failed: Bool, bytes: Int = 0, at now: Instant) -> Duration? {
        dropped(peer)
        receivers.removeAll { $0.peer == peer || $0.until <= now }
        let former = failures.firstIndex { $0.peer == peer }
        guard failed else {
            if let former { failures.remove(at: former) }
            keepsLogUntil = now + retention
            // Keep the log longer for a large database, because the follower reads all of it before it continues. If
            // the log were compacted meanwhile, the follower would need another snapshot, again and again.
            receivers.append((peer, keepsLogUntil + retention * (Double(bytes) / Double(1 << 30)), .zero))
            return nil
        }
        let pause = former.map { min(failures[$0].pause * 2, Self.longestPause) } ?? Self.shortestPause
        let failure = Failure(peer: peer, pause: pause, until: now + pause)
        if let former { failures[former] = failure } else { failures.append(failure) }
        checkInvariants()
        return pause
    }

    /// Keeps the log longer for each follower that has received a snapshot and is still behind, but is making progress.
    /// - Parameter match: Returns the last index that a peer has, or zero if the peer has caught up.
    package mutating func noteProgress(at now: Instant, match: (MemberID) -> LogIndex) {
        receivers = receivers.filter { now < $0.until }.map { peer, until, former in
            (peer, match(peer) > former ? max(until, now + retention) : until, match(peer))
        }
    }

    /// Forgets the failed snapshot transfers to a peer that was removed from the cluster.
    package mutating func forget(_ peer: MemberID) { failures.removeAll { $0.peer == peer } }

    /// Returns whether the log must be kept for peers that are getting a snapshot, or have just got one.
    /// - Parameter isBehind: Returns whether a peer needs entries that would be dropped.
    package func keepsLog(at now: Instant, isBehind: (MemberID) -> Bool = { _ in true }) -> Bool {
        !inFlight.isEmpty || !waiting.isEmpty || fixed != nil || now < keepsLogUntil
            || receivers.contains { now < $0.until && isBehind($0.peer) }
    }

    private func checkInvariants() {
        let count = inFlight.count + waiting.count + (fixed?.messages.count ?? 0)
        precondition(count <= Self.limit, "\(count) snapshots at once")
        assert(
            Set(inFlight + (waiting + (fixed?.messages ?? [])).map(\.to)).count == count, "a peer gets two snapshots")
        assert(Set(failures.map(\.peer)).count == failures.count, "a peer has two pauses")
    }
}
