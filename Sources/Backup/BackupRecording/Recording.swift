internal import Base
package import MartletBackupFormat
internal import MartletBackupRestoring

/// The in-memory state of the recording in progress: the position that is on disk, and the queue of files that wait to
/// be written. Callers `append` revisions, `seal` them into a queued file, and call `writeNext`.
package struct Recording: Sendable {
    struct Pending: Sendable {
        var batch: ChangeBatch
        /// The TTL in seconds of each lease in the batch; nil until they have been looked up.
        var timesToLive: [Int64: Int64]?
        var isAsked: Bool = false
    }

    package let history: Int64
    package private(set) var durable: BackupPosition
    package private(set) var hasFiles: Bool
    var sealed: [Pending] = []
    private var open: ChangeBatch
    private var detector: StepDetector
    /// Whether the auth revision or `usersCheck` has changed, and the empty file whose header records that change is
    /// still to be written.
    private var owesMark: Bool = false
    /// Whether the users are unknown until the next snapshot, because the cluster may have been reverted to an earlier
    /// state while the backup was disconnected.
    package private(set) var doubtsUsers: Bool = false

    package init(continuing end: BackupWriter.End) {
        history = end.history
        durable = end.position
        hasFiles = true
        open = ChangeBatch(after: end.position)
        detector = StepDetector(after: end.position.time)
    }

    /// Begins a new recording, whose first revision is the one after `revision`. `history` is its start time.
    package init(history: Int64, of head: ClusterHead, after revision: Int64, recipients: UInt32) {
        var position: BackupPosition = BackupPosition()
        position.clusterID = head.clusterID
        position.raftIndex = head.raftIndex
        position.revision = revision
        position.recipients = recipients
        position.origin = BackupOrigin(history: history, revision: head.revision, raftIndex: head.raftIndex)
        position.chain = ChainLink.extend(0, by: UInt64(history), head.clusterID, UInt64(revision))
        self.history = history
        durable = position
        hasFiles = false
        open = ChangeBatch(after: position)
        detector = StepDetector(after: 0)
    }

    /// How many times the wall clock has jumped during this recording.
    package var steps: Int { open.position.steps }
    var users: UsersVersion { open.position.users }
    var openBytes: Int { open.byteCount }

    /// Returns the time to record for data that arrives now. If the wall clock has jumped, a file that records the jump
    /// is queued first.
    package mutating func stamp(_ reading: BackupClock.Reading) -> (time: Int64, step: ClockStep?) {
        let (time, before): (Int64, Int64?) = detector.observe(reading)
        open.position.runTime = reading.runTime
        guard let before else { return (time, nil) }
        seal()
        let step: ChangeBatch = ChangeBatch(stepFrom: before, to: time, after: open.position)
        add(step)
        return (time, step.header(history: history, contentBytes: 0).name?.step)
    }

    /// Adds a revision to the next file.
    /// - Parameter time: the result of the last `stamp`.
    package mutating func append(_ changes: RevisionChanges, at time: Int64) { open.append(changes, at: time) }

    /// Queues the revisions collected so far as one file, unless there are none.
    package mutating func seal() { if !open.isEmpty { add(open) } }

    /// Queues the file that holds a snapshot's position, users and leases, after all changes received so far.
    /// - Parameter time: the result of the last `stamp`.
    package mutating func mark(_ snapshot: (tail: [UInt8], time: Int64), with state: MarkedState?, at time: Int64)
        -> ChainLink
    {
        seal()
        if let state {
            open.position.usersChecksum = state.usersChecksum
            if exchange(&doubtsUsers, with: false), open.position.usersCheck == .reconnected {
                open.position.usersCheck = .answered
            }
        }
        let mark: ChangeBatch = ChangeBatch(marking: snapshot, with: state, after: open.position, at: time)
        add(mark)
        return ChainLink(before: mark.chainBefore, after: mark.position.chain)
    }

    private mutating func add(_ batch: ChangeBatch) {
        sealed.append(Pending(batch: batch, timesToLive: batch.leases.isEmpty ? [:] : nil))
        open = ChangeBatch(after: batch.position)
    }

    package mutating func record(_ origin: BackupOrigin, isLineageChecked: Bool) {
        open.position.origin = origin
        open.position.isLineageChecked = isLineageChecked
    }

    package mutating func record(predecessor: UInt64) { open.position.predecessor = predecessor }

    package mutating func record(conflicts: ClosedRange<Int64>) {
        open.position.conflicts = conflicts
        durable.conflicts = conflicts
    }

    package mutating func observe(raftIndex: UInt64) {
        open.position.raftIndex = max(open.position.raftIndex, raftIndex)
        if open.isEmpty, sealed.isEmpty { durable.raftIndex = open.position.raftIndex }
    }

    /// Records a new auth revision at once, in the header of an empty file, since the snapshot with the new users may
    /// fail.
    /// - Parameter answer: the cluster's auth revision, or nil from an etcd 3.4 that has users or roles.
    package mutating func observe(_ answer: UsersVersion?, at time: Int64) {
        let hadUsers = open.position.usersCheck == .unsupported || users.revision > 1
        if let answer, users.isKnown, users < answer { owesMark = true }
        open.position.users = max(answer ?? users, users)
        let check: UsersCheck = doubtsUsers ? .reconnected : .answered
        record(answer.map { $0.isKnown || !hadUsers } == true ? check : .unsupported, at: time)
    }

    /// Records that a request for the auth revision has failed.
    package mutating func missUsers(isClusterUp: Bool, at time: Int64) {
        let check: UsersCheck = isClusterUp ? .overdue : .unanswered
        let last = open.position.usersCheck
        if check.rawValue > last.rawValue || (isClusterUp && last == .reconnected) { record(check, at: time) }
    }

    private mutating func record(_ check: UsersCheck, at time: Int64) {
        let before = exchange(&open.position.usersCheck, with: check)
        // An idle cluster causes no files, so an empty file must record when the users became unknown, and another when
        // they were known again.
        if check != before, max(check.rawValue, before.rawValue) >= UsersCheck.overdue.rawValue { owesMark = true }
        // Users may have changed at any time while the backup was disconnected. So the file that records the change
        // waits until all missed revisions have arrived.
        guard owesMark, open.position.revision >= open.position.outageRevision else { return }
        _ = mark((users.revision.bigEndianBytes, time), with: nil, at: time)
        owesMark = false
    }

    /// Drops the unwritten changes, which the next watch delivers again. Unwritten records of clock jumps are kept.
    /// - Parameter confirmed: the last time at which the backup was known to have all of the cluster's writes.
    package mutating func rewind(for head: ClusterHead, confirmed: Int64) {
        let steps: [ChangeBatch] = sealed.map(\.batch).filter { $0.kind == .step }
        sealed = []
        open = ChangeBatch(after: durable)
        let hasNewUsers = durable.users.isKnown && durable.users < (head.users ?? durable.users)
        // The cluster may have been rolled back while the backup was disconnected. If no write followed the last change
        // of users, the keys would not show that, and another change may have reused the auth revision.
        doubtsUsers =
            !hasNewUsers && durable.users.revision > 1 && (durable.endsWithMark || durable.usersCheck.isInDoubt)
        if hasNewUsers || doubtsUsers { open.position.usersCheck = .overdue }
        if hasFiles, head.revision > durable.revision || hasNewUsers || doubtsUsers {
            if durable.revision >= durable.outageRevision { open.position.outageTime = max(confirmed, durable.time) }
            open.position.outageRevision = head.revision
        }
        for step in steps {
            open.position.runTime = step.position.runTime
            add(ChangeBatch(stepFrom: step.steppedFrom, to: step.position.time, after: open.position))
        }
    }

    /// Writes the next queued file, unless it still waits for the TTLs of its leases.
    /// - Returns: the file's path, or nil if nothing was written.
    package mutating func writeNext(with writer: BackupWriter) throws -> String? {
        guard let next = sealed.first, let timesToLive = next.timesToLive else { return nil }
        let path: String = try writer.write(next.batch, timesToLive: timesToLive, history: history)
        sealed.removeFirst()
        durable = next.batch.position
        hasFiles = true
        return path
    }
}
