internal import Base
internal import Platform

/// Responses to physical compactions. They are sent only when the backend file no longer contains the compacted
/// history: before that, a crash would restore it, and so change the hash of the store that the client may have
/// requested.
package struct WaitingCompactions {
    package struct Answer: Sendable {
        package var address: RequestToken
        package var message: [UInt8]

        package init(address: RequestToken, message: [UInt8]) {
            self.address = address
            self.message = message
        }
    }

    /// Compactions whose history is still being removed.
    private var removing: [Answer] = []
    /// Compactions whose history has been removed from the store, with the number of the commit that removes it from
    /// the file; ascending.
    private var committing: [(commit: Int, answer: Answer)] = []

    /// When the current removal of history began.
    var begun: Instant?

    package init() {}

    package mutating func append(_ answer: Answer) { removing.append(answer) }

    /// The store has removed the history of all compactions so far; the commit with that number removes it from the
    /// file.
    package mutating func historyRemoved(before commit: Int) {
        assert(committing.last.map { $0.commit <= commit } ?? true, "the commits are not ascending")
        for answer in removing { committing.append((commit, answer)) }
        removing.removeAll()
        begun = nil
    }

    /// Whether any response waits for a commit.
    package var awaitCommit: Bool { !committing.isEmpty }

    /// Removes and returns the responses that may be sent after this number of commits.
    package mutating func takeCommitted(_ commits: Int) -> [Answer] {
        let count = committing.prefix { $0.commit <= commits }.count
        assert(
            committing.dropFirst(count).allSatisfy { $0.commit > commits },
            "a response waits for a commit that is done")
        defer { committing.removeFirst(count) }
        return committing.prefix(count).map(\.answer)
    }

    /// Removes and returns all responses.
    package mutating func removeAll() -> [Answer] {
        defer { self = WaitingCompactions() }
        return committing.map(\.answer) + removing
    }
}
