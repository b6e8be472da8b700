package import Base
package import Platform

/// A database of another member that is to replace this one's.
package struct FetchedDatabase: Sendable, Equatable {
    package var path: String
    /// The index after which this member's log begins. A database older than this cannot be brought up to date.
    package var oldest: LogIndex
    /// The last index that this member has applied. A fetched database that is ahead of it must wait until the member's
    /// log has caught up.
    package var newest: LogIndex

    package init(path: String, oldest: LogIndex, newest: LogIndex) {
        assert(oldest <= newest, "no database could be used: the log begins behind \(oldest), applied are \(newest)")
        self.path = path
        self.oldest = oldest
        self.newest = newest
    }
}

/// The progress of replacing a member's wrong or damaged database with one fetched from a peer.
package enum Resync: Sendable, Equatable {
    case idle(until: Instant)
    case fetching
    /// The fetched database is on disk, and waits until this member has applied the entry at `waitsFor`.
    case fetched(path: String, waitsFor: LogIndex)
    /// The backend thread is replacing the member's database with the fetched one.
    case replacing(path: String)

    /// Whether this member's log and backend file must stay as they are, because a peer's database is being fetched or
    /// installed.
    package var holdsLog: Bool {
        if case .idle = self { false } else { true }
    }

    /// Whether the backend file is being replaced. A commit during that time would go to the former file.
    package var isReplacingDatabase: Bool {
        if case .replacing = self { true } else { false }
    }
}

/// The member's ongoing work on its log and backend file. Replacing its database with a peer's must wait for that work.
package struct FileUse: Sendable {
    package var isReceivingSnapshot: Bool
    package var isTakingSnapshot: Bool
    package var isCommitting: Bool
    /// The index of the last snapshot. The log on disk and the log in memory both hold all entries after it.
    package var snapshotIndex: LogIndex

    package init(
        isReceivingSnapshot: Bool, isTakingSnapshot: Bool, isCommitting: Bool, snapshotIndex: LogIndex
    ) {
        self.isReceivingSnapshot = isReceivingSnapshot
        self.isTakingSnapshot = isTakingSnapshot
        self.isCommitting = isCommitting
        self.snapshotIndex = snapshotIndex
    }
}

// Repairs a member whose data are proven to differ. The member fetches a healthy peer's database, and applies the newer
// entries from its own log to it. Raft is not involved. See docs/internals/member.md.
extension DataIntegrity {
    /// The pause between two attempts to resynchronise.
    private static let resyncInterval: Duration = .seconds(10)

    /// Takes the next step towards replacing this member's wrong or damaged database with a peer's.
    package mutating func resynchronise(_ files: FileUse, _ step: inout IntegrityStep) {
        guard configuration.resynchronises, let quarantine = step.quarantine else { return }
        switch resync {
        case .idle(let until):
            guard step.now >= until, !files.isReceivingSnapshot, !files.isTakingSnapshot, step.hasLeader else { return }
            resync = .idle(until: step.now + Self.resyncInterval)
            // If it is unknown which peers have correct data, as after a restart, compare hashes with them first.
            guard let healthy = quarantine.healthy else { return scheduleSelfCheck(step) }
            guard !healthy.isEmpty else {
                return giveUpResync("none of the members that are right can give its database", &step)
            }
            assert(!healthy.contains(step.localID), "a member in quarantine would fetch its own database")
            resync = .fetching
            step.decide(.log(.fetchesDatabase(from: healthy)))
            step.decide(.send(.fetchDatabase(from: healthy)))
        case .fetching, .replacing: break
        case .fetched(let path, let index):
            guard step.applied >= index, !files.isCommitting, !files.isReceivingSnapshot else { return }
            resync = .replacing(path: path)
            step.decide(
                .replaceDatabase(FetchedDatabase(path: path, oldest: files.snapshotIndex, newest: step.applied)))
        }
    }

    mutating func databaseFetched(_ result: Result<String, CorruptionReport.Failure>, _ step: inout IntegrityStep) {
        guard case .fetching = resync else {
            if case .success(let path) = result { step.decide(.removeDatabase(path: path)) }
            return
        }
        switch result {
        case .success(let path): resync = .fetched(path: path, waitsFor: .zero)
        case .failure(let error): giveUpResync("no database: \(error)", &step)
        }
    }

    /// Gives up replacing this member's database with a peer's. A completed download is removed now, and a running one
    /// when it ends. An installation that has begun cannot be stopped.
    package mutating func abandonResync(_ step: inout IntegrityStep) {
        assert(step.quarantine == nil, "a member in quarantine still needs another one's database")
        switch resync {
        case .idle, .replacing: return
        case .fetching: break
        case .fetched(let path, _): step.decide(.removeDatabase(path: path))
        }
        resync = .idle(until: step.now)
    }

    private mutating func giveUpResync(_ reason: String, _ step: inout IntegrityStep) {
        resync = .idle(until: step.now + Self.resyncInterval)
        step.decide(.log(.cannotResynchronise(reason: reason)))
    }

    /// Records that the fetched database has replaced this member's own.
    package mutating func databaseReplaced(_ step: IntegrityStep) {
        precondition(resync.isReplacingDatabase, "no database is being replaced")
        resync = .idle(until: step.now + Self.resyncInterval)
    }

    /// Postpones the replacement, because the fetched database holds the state at an index that this member has not
    /// applied yet.
    package mutating func databaseIsEarly(_ index: LogIndex, _ step: inout IntegrityStep) {
        guard case .replacing(let path) = resync else { preconditionFailure("no database is being replaced") }
        resync = .fetched(path: path, waitsFor: index)
        // The member may have resumed serving meanwhile. It then no longer needs the fetched database.
        if step.quarantine == nil { abandonResync(&step) }
    }

    /// Handles a database from a peer that cannot be used, and schedules another attempt. The member's own database is
    /// unchanged.
    package mutating func databaseRefused(_ reason: String, _ step: inout IntegrityStep) {
        precondition(resync.isReplacingDatabase, "no database is being replaced")
        giveUpResync(reason, &step)
    }

    /// Records that a peer's database has been installed and brought up to date from the log. The member serves clients
    /// again once its peers confirm the data.
    package mutating func resynchronised(_ step: inout IntegrityStep) {
        assert(!resync.holdsLog, "the fetched database is not in use yet")
        step.quarantine?.evidence = .rows
        if let quarantine = step.quarantine { step.decide(.storeQuarantine(quarantine)) }
        // Forget which peers have correct data. If the installed database is not confirmed, the member must find that
        // out again before it fetches another.
        step.quarantine?.healthy = nil
        hasResynchronised = true
        scheduleSelfCheck(step)
    }
}
