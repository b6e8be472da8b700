package import Base
package import Platform
package import RaftCore

/// Snapshots for peers that are too far behind for the log (docs/internals/storage.md).
///
/// The snapshot that is sent is the state of the backend file after a commit, with index, term, configuration and
/// membership as of that commit, not the snapshot that raft requested: it is newer, and needs no file of its own.
package struct SnapshotSending {
    /// The maximum number of concurrent snapshots (etcd's value), one for each peer.
    package static let limit = 16
    /// The default time for which the log is kept for the receiver of a snapshot after its arrival, and again for each
    /// GiB while it has not caught up.
    package static let logRetention: Duration = .seconds(30)
    /// The pause after a failed snapshot; it doubles with each further failure, up to `longestPause`.
    package static let shortestPause: Duration = .milliseconds(500)
    package static let longestPause: Duration = .seconds(30)

    private struct Failure {
        var peer: MemberID
        var pause: Duration
        var until: Instant
    }

    /// Raft's requests that wait until the state of the file is known.
    private var waiting: [Message] = []
    /// The state of the file, now or after the commit under way, and the requests for which it is copied.
    private var fixed: (messages: [Message], snapshot: Snapshot)?
    private var inFlight: [MemberID] = []
    /// Peers to which the last snapshot failed.
    private var failures: [Failure] = []
    private var keepsLogUntil = Instant(nanoseconds: 0)
    /// Peers that may still be installing their snapshots, and when the log stops waiting for them.
    private var receivers: [(peer: MemberID, until: Instant, match: LogIndex)] = []
    private let retention: Duration

    /// - Parameter logRetention: how long the log is kept for the receiver of a snapshot after its arrival.
    package init(logRetention: Duration = Self.logRetention) { retention = logRetention }

    /// Whether requests wait for a known state of the file.
    package var isWaiting: Bool { !waiting.isEmpty && fixed == nil }

    /// - Returns: false when there are too many, when one is being sent to this peer, or when the last one to it has
    ///   failed recently.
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

    /// The file has this state once the backend thread has finished its current work.
    package mutating func fix(_ snapshot: Snapshot) {
        precondition(fixed == nil, "the requests for the state before would be lost")
        assert(!waiting.isEmpty, "the file is copied for no peer")
        fixed = (waiting, snapshot)
        waiting = []
    }

    /// The file has been copied.
    package mutating func copied() -> (messages: [Message], snapshot: Snapshot)? {
        defer {
            fixed = nil
            checkInvariants()
        }
        inFlight.append(contentsOf: fixed?.messages.map(\.to) ?? [])
        return fixed
    }

    /// The snapshot is not sent.
    package mutating func dropped(_ peer: MemberID) { inFlight.removeAll { $0 == peer } }

    /// The transfer of a snapshot to a peer has ended.
    /// - Parameter bytes: of the database.
    /// - Returns: after a failure, the pause before the next one to it.
    package mutating func ended(_ peer: MemberID, failed: Bool, bytes: Int = 0, at now: Instant) -> Duration? {
        dropped(peer)
        receivers.removeAll { $0.peer == peer || $0.until <= now }
        let former = failures.firstIndex { $0.peer == peer }
        guard failed else {
            if let former { failures.remove(at: former) }
            keepsLogUntil = now + retention
            // The receiver reads all of it. If the log moved on meanwhile, it would need the next one, without end.
            receivers.append((peer, keepsLogUntil + retention * (Double(bytes) / Double(1 << 30)), .zero))
            return nil
        }
        let pause = former.map { min(failures[$0].pause * 2, Self.longestPause) } ?? Self.shortestPause
        let failure = Failure(peer: peer, pause: pause, until: now + pause)
        if let former { failures[former] = failure } else { failures.append(failure) }
        checkInvariants()
        return pause
    }

    /// The log goes on waiting for a receiver that is behind and moves.
    /// - Parameter match: the last entry that a peer has; zero if it has caught up.
    package mutating func noteProgress(at now: Instant, match: (MemberID) -> LogIndex) {
        receivers = receivers.filter { now < $0.until }.map { peer, until, former in
            (peer, match(peer) > former ? max(until, now + retention) : until, match(peer))
        }
    }

    /// A peer was removed from the cluster.
    package mutating func forget(_ peer: MemberID) { failures.removeAll { $0.peer == peer } }

    /// Whether the log must not be truncated now.
    /// - Parameter isBehind: whether a peer needs entries that would be dropped.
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
