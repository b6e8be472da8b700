package import Base
package import Platform
package import RaftCore

/// Delays a leader's append messages that contain only a new commit index, because the next entries carry that index
/// too. Each such message wakes a follower, costs it an iteration, and wakes the leader with the response. With one put
/// at a time, they make up half of all messages between members.
///
/// The effect is that of a slow network, so only timing changes: a follower applies entries, and notifies its watchers,
/// at most `limit` later. A follower whose clients wait for the commit index gets it at once. All followers get it at
/// once while entries seldom follow within the limit, because the timer then costs more wake-ups than it saves.
///
/// Invariant: at most one message to each peer is held, and never one that a later message has superseded. See
/// docs/internals/consensus.md.
package struct CommitIndexCoalescer {
    /// The maximum delay of a commit index.
    package static let limit: Duration = .milliseconds(1)
    /// After a follower has forwarded a client's request, the leader sends it every commit index without delay for this
    /// long.
    package static let eagerPeriod: Duration = .milliseconds(100)

    private var held: [Message] = []
    private var eagerPeers: [(id: MemberID, last: Instant)] = []
    /// A counter from 0 to 3 that predicts whether it pays to delay messages that carry only a commit index. It rises
    /// when new entries follow such a message within `limit`, and falls when they come later.
    private var density: Int = 3
    /// The time of the first commit-only message since entries were last sent.
    private var firstCommit: Instant?
    /// The time at which the delayed commit-index messages must be sent, or nil if there are none.
    package private(set) var due: Instant?

    package init() {}

    /// Records that a peer has sent a proposal or a read index request, so its clients wait for the commit index.
    package mutating func asked(_ peer: MemberID, at now: Instant) {
        if let index = eagerPeers.firstIndex(where: { $0.id == peer }) {
            eagerPeers[index].last = now
        } else {
            eagerPeers.append((peer, now))
        }
    }

    /// Removes from `messages` the appends that carry only a commit index and can wait. Adds those that were delayed
    /// earlier and are now due.
    package mutating func filter(_ messages: inout [Message], at now: Instant) {
        if messages.isEmpty && held.isEmpty { return }
        eagerPeers.removeAll { now - $0.last >= Self.eagerPeriod }
        var kept = 0
        for index in messages.indices {
            let type = messages[index].type
            let peer = messages[index].to
            if type == .append || type == .snapshot {
                // This message supersedes any delayed commit-index message to the same peer.
                held.removeAll { $0.to == peer }
            }
            if type == .append { observe(hasEntries: !messages[index].entries.isEmpty, at: now) }
            if type == .append, messages[index].entries.isEmpty, density >= 2, !isEager(peer) {
                held.append(messages[index])
            } else {
                if kept < index { messages.swapAt(kept, index) }
                kept += 1
            }
        }
        messages.removeLast(messages.count - kept)
        if let due, due <= now {
            messages.append(contentsOf: held)
            held = []
        } else if !eagerPeers.isEmpty {
            let awaited = held.filter { isEager($0.to) }
            if !awaited.isEmpty {
                messages.append(contentsOf: awaited)
                held.removeAll { message in awaited.contains { $0.to == message.to } }
            }
        }
        due = held.isEmpty ? nil : due ?? now + Self.limit
        assert(due.map { $0 > now } ?? true, "a held message is due, and has not left")
        checkInvariants()
    }

    /// Discards the delayed commit-index messages, because the member is no longer the leader.
    package mutating func reset() {
        held = []
        eagerPeers = []
        due = nil
    }

    private mutating func observe(hasEntries: Bool, at now: Instant) {
        guard hasEntries else { return firstCommit = firstCommit ?? now }
        guard let since = firstCommit.take() else { return }
        density = now - since < Self.limit ? min(3, density + 1) : max(0, density - 1)
    }

    private func isEager(_ peer: MemberID) -> Bool { eagerPeers.contains { $0.id == peer } }

    private func checkInvariants() {
        assert((due == nil) == held.isEmpty, "a held message would never leave")
        assert(held.allSatisfy { $0.type == .append && $0.entries.isEmpty }, "more than a commit index is held")
        assert(Set(held.map(\.to)).count == held.count, "two messages to one peer are held")
    }
}
