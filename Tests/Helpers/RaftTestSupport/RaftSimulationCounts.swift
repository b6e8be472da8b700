/// Counts the events of a simulation. A test requires a minimum of each, to detect an event that no longer happens.
package struct RaftSimulationCounts: Sendable {
    package enum Event: Int, Sendable, CaseIterable {
        // Network events.
        case messageDelivered, messageLost, messageDuplicated, messageReordered, networkSplit
        // Disk and process events.
        case crash, restart
        /// Unfinished writes that were lost in a crash.
        case tailLost
        /// Unfinished writes that had reached the disk at a crash.
        case tailKept
        /// A write of which only the first entries, but not the hard state, had reached the disk at a crash.
        case writeTorn
        /// An unsynced commit index that was lost.
        case commitLost
        // Cluster events.
        case leaderElected, preVoteAsked, transferCompleted, leaderForgotten
        case entryProposed, proposalRefused, entryApplied
        case changedSimply, jointEntered, jointLeft, learnerAdded, memberRemoved
        case logCompacted, snapshotSent, snapshotRestored
        case readAsked, readAnswered, readForwarded
    }

    private var counts = [Int](repeating: 0, count: Event.allCases.count)
    /// Number of runs by number of initial voters.
    package private(set) var runsByVoters = [Int](repeating: 0, count: 8)
    /// Runs that ended in one of the two standstills that etcd's rules allow: see `heal`.
    package internal(set) var deadlocks = 0

    package init() {}

    package subscript(event: Event) -> Int {
        get { counts[event.rawValue] }
        set { counts[event.rawValue] = newValue }
    }

    mutating func started(voters: Int) { runsByVoters[voters] += 1 }

    package static func += (a: inout Self, b: Self) {
        for i in a.counts.indices { a.counts[i] += b.counts[i] }
        a.deadlocks += b.deadlocks
        for i in a.runsByVoters.indices { a.runsByVoters[i] += b.runsByVoters[i] }
    }

    /// One line for each event.
    package var summary: String {
        Event.allCases.map { "\($0): \(self[$0])" }.joined(separator: "\n")
    }
}
