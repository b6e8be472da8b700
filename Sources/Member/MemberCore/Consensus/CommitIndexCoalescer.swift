package import Base
package import Platform
package import RaftCore

/// Delays a leader's append messages that contain only a new commit index, because the next entries carry it, too. Each
/// such message wakes a follower, costs it an iteration, and wakes the leader with the response; with one put at a time
/// they were half of all messages between members.
///
/// The effect is that of a slow network, so it changes only timing: a follower applies entries, and notifies its
/// watchers, at most `limit` later. A follower whose clients wait for the commit index gets it at once. So do all while
/// entries seldom follow within the limit, because the timer then costs more wake-ups than it saves.
///
/// Invariant: at most one message to each peer is held, and none that a later message to it has superseded. See
/// docs/internals/consensus.md.
package struct CommitIndexCoalescer {
    /// The maximum delay of a commit index.
    package static let limit: Duration = .milliseconds(1)
    /// How long a peer gets every commit index at once after it has forwarded a client's request.
    package static let eagerness: Duration = .milliseconds(100)

    private var held: [Message] = []
    private var eagerPeers: [(id: MemberID, last: Instant)] = []
    /// 0 to 3: raised by entries that follow a commit index within the limit, lowered by those that come later.
    private var density: Int = 3
    /// The first commit index since the last entries.
    private var firstCommit: Instant?
    /// When the held messages must be sent; nil when there are none.
    package private(set) var due: Instant?

    package init() {}

    /// A peer has sent a request that its clients wait for: a proposal or a read index.
    package mutating func asked(_ peer: MemberID, at now: Instant) {
        if let index = eagerPeers.firstIndex(where: { $0.id == peer }) {
            eagerPeers[index].last = now
        } else {
            eagerPeers.append((peer, now))
        }
    }

    /// Removes from `messages`, those of one iteration for all peers, the ones to hold, and adds the held ones that are
    /// due.
    package mutating func filter(_ messages: inout [Message], at now: Instant) {
        if messages.isEmpty && held.isEmpty { return }
        eagerPeers.removeAll { now - $0.last >= Self.eagerness }
        var kept = 0
        for index in messages.indices {
            let type = messages[index].type
            let peer = messages[index].to
            if type == .append || type == .snapshot {
                // This message supersedes the held one.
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

    /// The member is not the leader any longer: the held messages are void.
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
