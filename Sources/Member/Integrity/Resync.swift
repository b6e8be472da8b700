package import Base
package import Platform

/// A database of another member that is to replace this one's.
package struct FetchedDatabase: Sendable, Equatable {
    package var path: String
    /// The log here begins behind this entry: an older database cannot be brought up to date.
    package var oldest: LogIndex
    /// What has been applied here: a newer one has to wait until its entries are in the log.
    package var newest: LogIndex

    package init(path: String, oldest: LogIndex, newest: LogIndex) {
        assert(oldest <= newest, "no database could be used: the log begins behind \(oldest), applied are \(newest)")
        self.path = path
        self.oldest = oldest
        self.newest = newest
    }
}

/// The state of the resynchronisation of a member in quarantine.
package enum Resync: Sendable, Equatable {
    case idle(until: Instant)
    case fetching
    /// The database is on the disk, and waits for the entry to be applied here.
    case fetched(path: String, waitsFor: LogIndex)
    /// The backend thread puts it into use.
    case replacing(path: String)

    /// Whether the log and the file have to stay as they are for the database that is being fetched.
    package var holdsLog: Bool {
        if case .idle = self { false } else { true }
    }

    /// Whether the file is being replaced: a commit would go to the former one.
    package var isReplacingDatabase: Bool {
        if case .replacing = self { true } else { false }
    }
}

/// What else needs the log and the backend file of a member in quarantine.
package struct FileUse: Sendable {
    package var isReceivingSnapshot: Bool
    package var isTakingSnapshot: Bool
    package var isCommitting: Bool
    /// The log on disk and the log in memory both hold all entries behind this one.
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

// A member whose data are proven to differ fetches the database of a member with the right data, and brings it up to
// date from its own log. Raft is not involved: docs/internals/member.md.
extension DataIntegrity {
    /// Between two attempts.
    private static let resyncInterval: Duration = .seconds(10)

    /// Takes the next step for a member in quarantine.
    package mutating func resynchronise(_ files: FileUse, _ step: inout IntegrityStep) {
        guard configuration.resynchronises, let quarantine = step.quarantine else { return }
        switch resync {
        case .idle(let until):
            guard step.now >= until, !files.isReceivingSnapshot, !files.isTakingSnapshot, step.hasLeader else { return }
            resync = .idle(until: step.now + Self.resyncInterval)
            // After a restart it is not known which members are right.
            guard let healthy = quarantine.healthy else { return suspectSelf(step) }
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

    /// No database of another member is needed now: one that has been fetched is removed, and one that is still being
    /// fetched when it arrives. A replacement that has begun cannot be stopped.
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

    /// The fetched database is in use.
    package mutating func databaseReplaced(_ step: IntegrityStep) {
        precondition(resync.isReplacingDatabase, "no database is being replaced")
        resync = .idle(until: step.now + Self.resyncInterval)
    }

    /// The fetched database holds the state of an entry that has not been applied here yet.
    package mutating func databaseIsEarly(_ index: LogIndex, _ step: inout IntegrityStep) {
        guard case .replacing(let path) = resync else { preconditionFailure("no database is being replaced") }
        resync = .fetched(path: path, waitsFor: index)
        // Quarantine may have ended meanwhile.
        if step.quarantine == nil { abandonResync(&step) }
    }

    /// The fetched database cannot be used, and nothing has been changed.
    package mutating func databaseRefused(_ reason: String, _ step: inout IntegrityStep) {
        precondition(resync.isReplacingDatabase, "no database is being replaced")
        giveUpResync(reason, &step)
    }

    /// The member has another one's data, brought up to date. Quarantine ends when its peers confirm them.
    package mutating func resynchronised(_ step: inout IntegrityStep) {
        assert(!resync.holdsLog, "the fetched database is not in use yet")
        step.quarantine?.evidence = .rows
        if let quarantine = step.quarantine { step.decide(.storeQuarantine(quarantine)) }
        // If the copy is not confirmed, another one needs a new proof of who is right.
        step.quarantine?.healthy = nil
        hasResynchronised = true
        suspectSelf(step)
    }
}
