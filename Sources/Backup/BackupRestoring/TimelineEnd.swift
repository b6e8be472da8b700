package import MartletBackupFormat

/// A gapless sequence of backup files (a timeline), cut off at the revision or time to restore. Restores and expiry
/// compare these values to decide which timeline supersedes which. The rules are in docs/formats/backup.md.
package struct TimelineEnd {
    /// Why one sequence of backup files supersedes another as the source of a restore.
    enum Succession {
        /// The later recording contains the last revision of the earlier one. Neither checksums nor revisions suggest
        /// that they are of different clusters.
        case extends
        /// The later recording began after the earlier one ended, when the cluster was restored or the backup's host
        /// was rolled back.
        case branches
        /// The later recording began after a gap, so the two share no revision. The cluster ID is the same, and no
        /// revision, raft index or auth revision went back.
        case resumes
    }

    /// The milliseconds by which the clocks of two hosts may differ.
    static let skew: Int64 = 500

    package let line: Timeline
    /// The position after the last file of `line`, even if the restore target is earlier. It is nil if neither a file's
    /// header nor the backup's heartbeat file can be read.
    package let position: BackupPosition?
    /// The moment to restore, or nil unless the restore is to a time.
    var moment: Timeline.Moment?
    var revision: Int64
    /// The last time at which the cluster is known to have had this state. It is never after the time to restore.
    var time: Int64
    let origin: BackupOrigin

    package init(_ line: Timeline) throws {
        let end = try line.lastPosition()
        self.line = line
        position = end
        revision = line.lastRevision
        time = line.confirmedTime
        if let end, end.origin.history > 0 {
            origin = end.origin
        } else {
            // Files of Martlet 0.3.0 do not record the state in which the backup first saw the cluster. The oldest
            // snapshot is the best approximation.
            let first = line.snapshots.first ?? line.chain.first
            let index = try first.flatMap(line.header)?.position.raftIndex
            origin = BackupOrigin(history: line.start, revision: first?.revision ?? 0, raftIndex: index ?? .max)
        }
    }

    func upTo(_ target: Int64) -> TimelineEnd {
        var end = self
        end.revision = min(target, line.lastRevision)
        return end
    }

    /// Whether `file` was recorded at or before the revision or time to restore.
    func includes(_ file: BackupName) -> Bool {
        file.revision <= revision && moment.map { line.had(file, at: $0) } ?? true
    }

    /// The index in `line.chain` of the last file that holds a part of the state to restore.
    var lastFile: Int? { line.chain.lastIndex { includes($0) || $0.holds(revision) } }

    /// Returns the elements of `ends` that no other supersedes. A restore needs exactly one.
    /// - Parameter now: the present time, if a backup that has recently renewed its heartbeat file is to count as
    ///   running.
    package static func current(among ends: [TimelineEnd], now: Int64? = nil) throws -> [TimelineEnd] {
        try ends.filter { end in try !ends.reversed().contains { try $0.replaces(end, among: ends, now: now) } }
    }

    /// Whether this recording's cluster supersedes `other` as the source of a restore. The answer may come from an
    /// earlier recording of this cluster; see `successor`.
    func replaces(_ other: TimelineEnd, among ends: [TimelineEnd], now: Int64? = nil) throws -> Bool {
        let successor = try successor(of: other, among: ends)
        if try successor.succession(of: other, now: now) != nil { return true }
        // `origin` is the state in which a backup first saw this cluster. It outlives the recording that saved it, and
        // so can show a restore from before `successor` began.
        guard origin.isRestored, origin.history < successor.origin.history, !successor.origin.isUnrelated,
            !successor.hasRecordedConflict(other)
        else { return false }
        return try [self, successor].allSatisfy {
            try $0.succession(of: other, now: now, isRestored: true) == .branches
        }
    }

    /// Returns the recording of this cluster to compare with `other`: one that has noted a conflict with `other`, or
    /// else the first one after `other` ended. Only that recording saw in which state the cluster came back. Later, the
    /// cluster may have overtaken the revision of `other`.
    func successor(of other: TimelineEnd, among ends: [TimelineEnd]) throws -> TimelineEnd {
        guard origin.history != other.origin.history else { return self }
        let next = ends.filter { other.line.lastContact < $0.line.start && $0.line.start < line.start }
        return try (ends.filter { $0.hasRecordedConflict(other) } + next).first(where: sharesCluster) ?? self
    }

    /// Whether this recording continues the cluster of `other`, with an overlap (`extends`) or after a gap (`resumes`).
    func carriesOn(_ other: TimelineEnd) throws -> Bool { try succession(of: other) ?? .branches != .branches }

    func sharesCluster(with other: TimelineEnd) throws -> Bool {
        try other.position != nil && (other.line.isSame(as: line) || carriesOn(other) || other.carriesOn(self))
    }

    /// Whether this recording's backup has noted a conflict with `other`. The note is needed because the files that
    /// showed the conflict expire.
    private func hasRecordedConflict(_ other: TimelineEnd) -> Bool {
        let recorded = [position, line.heartbeats.last?.position].compactMap { $0?.conflicts }.filter {
            $0.upperBound > 0
        }
        return line.start != other.line.start && recorded.contains { $0.contains(other.line.lastContact) }
    }

    /// Returns why this recording supersedes `other` as the source of a restore, or nil if it does not.
    /// - Parameter isRestored: whether an earlier recording shows that this cluster was restored from a snapshot.
    func succession(of other: TimelineEnd, now: Int64? = nil, isRestored: Bool = false) throws -> Succession? {
        if line.isSame(as: other.line) { return nil }
        if try forks(after: other) { return .branches }
        let agreement = try agrees(with: other)
        let isSame = isSameCluster(as: other)
        if agreement == true, isSame { return try !hasRecordedConflict(other) && extends(other) ? .extends : nil }
        guard line.start != other.line.start, let position else { return nil }
        // Compaction, expiry and encryption can leave no checksums to compare. The two recordings then count as being
        // of one cluster, unless other evidence tells them apart.
        let mayBeSame =
            agreement == nil && isSame && !hasRecordedConflict(other) && !differsAtOrigin(from: other)
            && !other.differsAtOrigin(from: self)
        let overlaps = line.chain.first?.revisionBefore ?? .max <= other.line.lastRevision
        guard beganAfter(other) else {
            return try mayBeSame && overlaps && !other.beganAfter(self) && extends(other) ? .extends : nil
        }
        // If the other backup still runs and has reached its cluster recently, it may soon show that its cluster is
        // still alive. A backup that only retries without success is no such evidence.
        let beats = other.line.heartbeats
        if let now, now - other.line.lastContact < Heartbeat.timeout, beats.contains(where: { $0.isFresh(at: now) }) {
            guard mayBeSame, revision == other.revision else { return nil }
        }
        let isNewer = origin.history > other.line.lastContact || (!other.line.isLinked && line.start > other.line.start)
        let (first, index) = isNewer ? (origin.revision, origin.raftIndex) : (position.revision, position.raftIndex)
        let isAhead = first >= other.line.lastRevision
        if mayBeSame, isAhead, index >= other.position?.raftIndex ?? 0,
            !isNewer || origin.restoredRevision < other.line.lastRevision, try !beginsWithOtherUsers(than: other)
        {
            return overlaps ? .extends : .resumes
        }
        // This recording is of a new cluster. If the old cluster was still alive after this recording began, the new
        // cluster may be only a test restore, and does not replace the old one.
        guard isNewer, !beats.contains(where: { [line.start, origin.history].contains($0.witnessed) }),
            !isSame || isAhead || agreement == false
        else { return nil }
        if isRestored || origin.isRestored { return .branches }
        return try agrees(with: other, at: origin.revision) == true ? .branches : nil
    }

    /// Whether this and `other` are recordings of one cluster that have some revisions in common.
    package func isReplica(of other: TimelineEnd) throws -> Bool {
        if line.isSame(as: other.line) { return true }
        return try succession(of: other) == .extends || other.succession(of: self) == .extends
    }

    /// Whether this recording's last file of writes is unreadable, and `other` received the same revision at about the
    /// same time.
    func endsUnread(like other: TimelineEnd) throws -> Bool {
        guard revision == other.revision, let ours = line.chain.file(holding: revision),
            let theirs = other.line.chain.file(holding: revision), abs(ours.time - theirs.time) < Heartbeat.timeout
        else { return false }
        return try line.header(ours) == nil
    }

    func hasPredecessor(_ other: TimelineEnd) -> Bool { position?.predecessor == other.line.fingerprint }

    /// Compares the checksums of the writes up to `revision` in this recording and in `other`. Returns nil if either
    /// recording lacks the checksums.
    func agrees(with other: TimelineEnd, at revision: Int64) throws -> Bool? {
        guard [line, other.line].allSatisfy({ $0.chain.first?.revisionBefore ?? .max <= revision }) else { return nil }
        let ours = try line.checksums(upTo: revision)
        let theirs = ours.isEmpty ? [] : try other.line.checksums(upTo: revision)
        return theirs.isEmpty ? nil : zip(ours.reversed(), theirs.reversed()).allSatisfy { $0 == $1 }
    }

    func agrees(with other: TimelineEnd) throws -> Bool? {
        let shared = min(revision, other.revision)
        let last = min(line.lastRevision, other.line.lastRevision)
        if let answer = try agrees(with: other, at: shared) ?? agrees(with: other, at: last) { return answer }
        // An encrypted recording shows only one checksum, in the name of its heartbeat file. If that checksum matches,
        // later writes may still differ, so only a mismatch counts.
        let known = min(position?.revision ?? last, other.position?.revision ?? last)
        return try known < last && agrees(with: other, at: known) == false ? false : nil
    }

    /// Whether `other` is of a different cluster, judging by the state in which this backup first saw its own
    /// (`origin`). Either `other` had another revision at that time, or the backup has found contradicting keys.
    private func differsAtOrigin(from other: TimelineEnd) -> Bool {
        guard origin == position?.origin, other.origin == other.position?.origin, origin.history != other.origin.history
        else { return false }
        if origin.isUnrelated { return other.origin.history < origin.history && !other.origin.isUnrelated }
        let before = origin.history - Heartbeat.timeout
        let after = origin.history + Heartbeat.timeout
        return other.line.chain.contains { $0.time < before && $0.revision > origin.revision }
            || (other.line.lastRevision < origin.revision && other.line.lastContact > after)
    }

    /// Whether both recordings have the same cluster ID, and the cluster was not restored between their starts. A
    /// restore can keep the cluster ID, but it resets the raft index.
    private func isSameCluster(as other: TimelineEnd) -> Bool {
        guard let ours = position, let theirs = other.position else { return true }
        let wasReset = ours.origin.isRestored(since: theirs.origin) || theirs.origin.isRestored(since: ours.origin)
        return ours.clusterID == theirs.clusterID && !wasReset
    }

    private func beganAfter(_ other: TimelineEnd) -> Bool {
        guard line.isLinked || other.line.isLinked else { return line.start > other.line.start }
        return max(line.start, min(line.firstTime, time)) > other.line.lastContact
    }

    /// Whether this recording is ahead of `other` in the same cluster. Revisions decide that. Times can only rule it
    /// out: a cluster that had the lower revision at the later time has gone back.
    private func extends(_ other: TimelineEnd) throws -> Bool {
        let links = [line, other.line].map { $0.chain.last?.link?.after ?? 0 }
        guard (revision, time, line.start, links[0]) > (other.revision, other.time, other.line.start, links[1]),
            try !other.forks(after: self), try !hasOlderUsers(after: other)
        else { return false }
        guard revision > other.revision, line.isLinked else { return true }
        let next = line.chain.file(holding: other.revision + 1)?.time ?? time
        return other.time <= max(line.start, min(time + Self.skew, next + Heartbeat.timeout))
    }

    /// Returns the position in the first file that marks a snapshot or a change of users, or else the last position.
    /// Returns nil if that position has no auth revision.
    private func firstPosition() throws -> BackupPosition? {
        let first = try line.chain.first { $0.kind == .mark }.flatMap(line.header)?.position ?? position
        return first?.users.isKnown == true ? first : nil
    }

    /// Whether the users at the position `later` cannot follow from the users in this recording. A cluster never lowers
    /// its auth revision, and has one set of users for each auth revision.
    func hasLostUsers(at later: BackupPosition) -> Bool {
        guard let position, later.users.isKnown else { return false }
        return later.users < position.users || position.contradictsUserNames(of: later)
    }

    func beginsWithOtherUsers(than other: TimelineEnd) throws -> Bool {
        try firstPosition().map(other.hasLostUsers) ?? false
    }

    /// Whether this recording has a lower auth revision than `other` at a later time. That reveals a rollback of the
    /// cluster that undid only a change of users, and no write.
    private func hasOlderUsers(after other: TimelineEnd) throws -> Bool {
        guard let ours = position, let theirs = other.position?.users, ours.users.isKnown else { return false }
        if beganAfter(other), try min(ours.users, firstPosition()?.users ?? ours.users) < theirs { return true }
        let isLater = line.confirmedTime > other.line.confirmedTime + Heartbeat.timeout
        let hasNext = line.chain.file(holding: other.line.lastRevision + 1) != nil
        if ours.users < theirs { return (isLater || hasNext) && ours.usersCheck.hasAnswer }
        return try hasUndone(theirs, of: TimelineEnd(other.line))
    }

    /// Whether a change of users in `other` was rolled back. That is so if `other` had reached the auth revision
    /// `theirs`, but this recording has later writes with a lower auth revision.
    func hasUndone(_ theirs: UsersVersion, of other: TimelineEnd) throws -> Bool {
        guard let next = line.chain.file(holding: other.revision + 1) else { return false }
        // If the file `next` is damaged, the change of users counts as undone, unless one of the two files before it
        // has reached the auth revision `theirs`.
        guard let first = try line.header(next)?.position else {
            let before = try line.chain.prefix { $0 != next }.suffix(2).compactMap(line.header)
            return !before.contains { theirs <= $0.position.users }
        }
        guard first.usersCheck.hasAnswer, first.users.isKnown, first.users < theirs else { return false }
        let files = other.line.chain.filter(other.includes)
        if first.time > files.last?.time ?? other.line.endTime { return true }
        // If the other backup's watch lagged, its headers show newer users too early. So only the users in its
        // snapshots count.
        let marked = try files.reversed().first { try other.line.state(in: $0) != nil }
        let taken = try other.line.snapshots.last(where: other.includes).flatMap(other.line.header)?.position.users
        return try [marked.flatMap(other.line.state(in:))?.users, taken].contains { first.users < $0 ?? first.users }
    }

    /// Whether this sequence of files has forked from the same recording as `other`, and all its unshared files were
    /// written after `other` ended.
    private func forks(after other: TimelineEnd) throws -> Bool {
        guard line.start == other.line.start else { return false }
        let shared = Set(other.line.chain)
        let own = line.chain.filter { !shared.contains($0) && includes($0) }
        let early = own.prefix { ($0.time, $0.revision) <= (other.time, other.revision) }
        guard early.count < own.count else { return false }
        // A backup on a rolled-back host may still be catching up with missed writes, so a heartbeat file or a snapshot
        // must confirm its state. Releases up to 0.3.0 (whose `origin.history` is 0) write no heartbeats, and are
        // exempt.
        let isConfirmed = line.heartbeats.contains { line.has($0) && $0.confirmed >= own[0].time }
        let hasSnapshot = line.snapshots.contains { it in it.time > other.time && own.contains { $0.link == it.link } }
        if !isConfirmed, !hasSnapshot, position?.origin.history != 0 {
            if own.allSatisfy({ $0.kind == .step }) { return false }
            if revision < other.revision, try agrees(with: other, at: revision) != false { return false }
        }
        guard let last = early.last else {
            if hasPredecessor(other) { return true }
            // A clone of the backup host runs alongside the original, and so does not supersede it. Once the clone's
            // first files have expired, only the heartbeat files show that both ran at the same time.
            let isClone = other.line.heartbeats.dropLast().contains { !line.has($0) && $0.time < own[0].time }
            return !isClone || own[0] != line.chain[0] || shared.contains { $0.link?.after == own[0].link?.before }
        }
        // Files that seem to be only ours may be shared after all, if `other` has merged them into a larger file.
        return try last.kind == .changes && other.line.position(at: last.revision)?.chain == last.link?.after
    }
}
