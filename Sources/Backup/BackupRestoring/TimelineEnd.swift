package import MartletBackupFormat

/// A timeline up to a recovery target. Restores and expiry compare these values to decide which timeline replaces
/// which. The rules are in docs/formats/backup.md.
package struct TimelineEnd {
    /// Why one timeline replaces another as the source of a restore.
    enum Succession {
        /// The timeline has the other's last revision, and neither checksums nor revisions contradict that both are of
        /// one cluster.
        case extends
        /// The timeline began after the other's end, when the cluster was restored or the backup's host was reverted.
        case branches
        /// The timeline began after the other's end with the same cluster ID, and no revision, raft index or auth
        /// revision went back. The two have no revision in common.
        case resumes
    }

    /// The milliseconds by which the clocks of two hosts may differ.
    static let skew: Int64 = 500

    package let line: Timeline
    /// The position at the end of the whole timeline, or nil if neither a file nor a heartbeat can be read.
    package let position: BackupPosition?
    /// The target's moment if the target is a time, and otherwise nil.
    var moment: Timeline.Moment?
    var revision: Int64
    /// The last time up to the target at which the cluster is known to have had this state.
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
            // Files of Martlet 0.3.0 record no origin. The oldest snapshot is the best approximation of it.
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

    /// Whether a file is at or before the target.
    func includes(_ file: BackupName) -> Bool {
        file.revision <= revision && moment.map { line.had(file, at: $0) } ?? true
    }

    /// The index in the timeline's `chain` of the last file that holds a part of the target's state.
    var lastFile: Int? { line.chain.lastIndex { includes($0) || $0.holds(revision) } }

    /// Returns the timelines that no other timeline replaces. A restore needs exactly one.
    /// - Parameter now: the present time, if a backup with a fresh heartbeat is to count as running.
    package static func current(among ends: [TimelineEnd], now: Int64? = nil) throws -> [TimelineEnd] {
        try ends.filter { end in try !ends.reversed().contains { try $0.replaces(end, among: ends, now: now) } }
    }

    /// Whether this timeline's cluster replaces `other`. The comparison uses the history that `successor` returns.
    func replaces(_ other: TimelineEnd, among ends: [TimelineEnd], now: Int64? = nil) throws -> Bool {
        let successor = try successor(of: other, among: ends)
        if try successor.succession(of: other, now: now) != nil { return true }
        // An inherited origin survives the history that recorded it, and can show a restore that happened before the
        // successor began.
        guard origin.isRestored, origin.history < successor.origin.history, !successor.origin.isUnrelated,
            !successor.hasRecordedConflict(other)
        else { return false }
        return try [self, successor].allSatisfy {
            try $0.succession(of: other, now: now, isRestored: true) == .branches
        }
    }

    /// Returns the history of this timeline's cluster that has recorded a conflict with `other`, or else the first one
    /// after the end of `other`. Only that history saw in which state the cluster came back: by the time of a later
    /// history, the cluster may have overtaken the revision of `other`.
    func successor(of other: TimelineEnd, among ends: [TimelineEnd]) throws -> TimelineEnd {
        guard origin.history != other.origin.history else { return self }
        let next = ends.filter { other.line.lastContact < $0.line.start && $0.line.start < line.start }
        return try (ends.filter { $0.hasRecordedConflict(other) } + next).first(where: sharesCluster) ?? self
    }

    /// Whether this timeline continues the cluster of `other`, with an overlap (`extends`) or after a gap (`resumes`).
    func carriesOn(_ other: TimelineEnd) throws -> Bool { try succession(of: other) ?? .branches != .branches }

    func sharesCluster(with other: TimelineEnd) throws -> Bool {
        try other.position != nil && (other.line.isSame(as: line) || carriesOn(other) || other.carriesOn(self))
    }

    /// Whether this timeline's backup has recorded a conflict with `other`. The record is needed because the files that
    /// showed the conflict expire.
    private func hasRecordedConflict(_ other: TimelineEnd) -> Bool {
        let recorded = [position, line.heartbeats.last?.position].compactMap { $0?.conflicts }.filter {
            $0.upperBound > 0
        }
        return line.start != other.line.start && recorded.contains { $0.contains(other.line.lastContact) }
    }

    /// Returns why this timeline replaces `other`, or nil if it does not.
    /// - Parameter isRestored: whether an earlier origin of this cluster shows a restore.
    func succession(of other: TimelineEnd, now: Int64? = nil, isRestored: Bool = false) throws -> Succession? {
        if line.isSame(as: other.line) { return nil }
        if try forks(after: other) { return .branches }
        let agreement = try agrees(with: other)
        let isSame = isSameCluster(as: other)
        if agreement == true, isSame { return try !hasRecordedConflict(other) && extends(other) ? .extends : nil }
        guard line.start != other.line.start, let position else { return nil }
        // Compaction, expiry and encryption can leave no checksums to compare. The timelines then count as one
        // cluster's unless other evidence tells them apart.
        let mayBeSame =
            agreement == nil && isSame && !hasRecordedConflict(other) && !differsAtOrigin(from: other)
            && !other.differsAtOrigin(from: self)
        let overlaps = line.chain.first?.revisionBefore ?? .max <= other.line.lastRevision
        guard beganAfter(other) else {
            return try mayBeSame && overlaps && !other.beganAfter(self) && extends(other) ? .extends : nil
        }
        // If the other backup reached its cluster recently and still runs, its next heartbeat may show that this
        // cluster is alive. A backup that only retries without success is no such evidence.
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
        // This timeline is of a new cluster. If the old cluster was still alive after this timeline's start, the new
        // one may be only a test restore, and does not replace it.
        guard isNewer, !beats.contains(where: { [line.start, origin.history].contains($0.witnessed) }),
            !isSame || isAhead || agreement == false
        else { return nil }
        if isRestored || origin.isRestored { return .branches }
        return try agrees(with: other, at: origin.revision) == true ? .branches : nil
    }

    /// Whether both timelines are recordings of one cluster that have some revisions in common.
    package func isReplica(of other: TimelineEnd) throws -> Bool {
        if line.isSame(as: other.line) { return true }
        return try succession(of: other) == .extends || other.succession(of: self) == .extends
    }

    /// Whether this timeline's last change file is unreadable, and `other` received the same revision at about the same
    /// time.
    func endsUnread(like other: TimelineEnd) throws -> Bool {
        guard revision == other.revision, let ours = line.chain.file(holding: revision),
            let theirs = other.line.chain.file(holding: revision), abs(ours.time - theirs.time) < Heartbeat.timeout
        else { return false }
        return try line.header(ours) == nil
    }

    func hasPredecessor(_ other: TimelineEnd) -> Bool { position?.predecessor == other.line.fingerprint }

    /// Compares both timelines' checksums of the writes up to `revision`. Returns nil if one of them lacks the
    /// checksums.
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
        // An encrypted timeline shows only the checksum in its heartbeat. If that one is equal, later writes may still
        // differ, so only a mismatch counts.
        let known = min(position?.revision ?? last, other.position?.revision ?? last)
        return try known < last && agrees(with: other, at: known) == false ? false : nil
    }

    /// Whether this timeline's origin shows that `other` is of a different cluster: `other` had another revision when
    /// the origin was recorded, or the lineage check has found contradicting keys.
    private func differsAtOrigin(from other: TimelineEnd) -> Bool {
        guard origin == position?.origin, other.origin == other.position?.origin, origin.history != other.origin.history
        else { return false }
        if origin.isUnrelated { return other.origin.history < origin.history && !other.origin.isUnrelated }
        let before = origin.history - Heartbeat.timeout
        let after = origin.history + Heartbeat.timeout
        return other.line.chain.contains { $0.time < before && $0.revision > origin.revision }
            || (other.line.lastRevision < origin.revision && other.line.lastContact > after)
    }

    /// Whether both timelines have the same cluster ID, and no restore lies between their origins. A restore can keep
    /// the cluster ID, but it resets the raft index.
    private func isSameCluster(as other: TimelineEnd) -> Bool {
        guard let ours = position, let theirs = other.position else { return true }
        let wasReset = ours.origin.isRestored(since: theirs.origin) || theirs.origin.isRestored(since: ours.origin)
        return ours.clusterID == theirs.clusterID && !wasReset
    }

    private func beganAfter(_ other: TimelineEnd) -> Bool {
        guard line.isLinked || other.line.isLinked else { return line.start > other.line.start }
        return max(line.start, min(line.firstTime, time)) > other.line.lastContact
    }

    /// Whether this timeline is ahead of `other` in the same cluster. Revisions decide that, and times can only rule it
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

    /// Returns the timeline's position at its first mark file, or else at its end. Returns nil if that position has no
    /// auth revision.
    private func firstPosition() throws -> BackupPosition? {
        let first = try line.chain.first { $0.kind == .mark }.flatMap(line.header)?.position ?? position
        return first?.users.isKnown == true ? first : nil
    }

    /// Whether the position `later` cannot follow from this timeline's users. A cluster never lowers its auth revision,
    /// and has one set of users for each auth revision.
    func hasLostUsers(at later: BackupPosition) -> Bool {
        guard let position, later.users.isKnown else { return false }
        return later.users < position.users || position.contradictsUserNames(of: later)
    }

    func beginsWithOtherUsers(than other: TimelineEnd) throws -> Bool {
        try firstPosition().map(other.hasLostUsers) ?? false
    }

    /// Whether this timeline's cluster had a lower auth revision after the end of `other`. That reveals a revert of the
    /// cluster that undid only a change of users, and no write.
    private func hasOlderUsers(after other: TimelineEnd) throws -> Bool {
        guard let ours = position, let theirs = other.position?.users, ours.users.isKnown else { return false }
        if beganAfter(other), try min(ours.users, firstPosition()?.users ?? ours.users) < theirs { return true }
        let isLater = line.confirmedTime > other.line.confirmedTime + Heartbeat.timeout
        let hasNext = line.chain.file(holding: other.line.lastRevision + 1) != nil
        if ours.users < theirs { return (isLater || hasNext) && ours.usersCheck.hasAnswer }
        return try hasUndone(theirs, of: TimelineEnd(other.line))
    }

    /// Whether this timeline's writes after the revision of `other` were recorded with a lower auth revision than
    /// `theirs`, which `other` had reached by then.
    func hasUndone(_ theirs: UsersVersion, of other: TimelineEnd) throws -> Bool {
        guard let next = line.chain.file(holding: other.revision + 1) else { return false }
        // If the next change file is damaged, one of the two files before it must have reached the auth revision
        // `theirs`.
        guard let first = try line.header(next)?.position else {
            let before = try line.chain.prefix { $0 != next }.suffix(2).compactMap(line.header)
            return !before.contains { theirs <= $0.position.users }
        }
        guard first.usersCheck.hasAnswer, first.users.isKnown, first.users < theirs else { return false }
        let files = other.line.chain.filter(other.includes)
        if first.time > files.last?.time ?? other.line.endTime { return true }
        // A backup whose watch lags also records newer users at a lower revision, so only the users in a snapshot
        // count.
        let marked = try files.reversed().first { try other.line.state(in: $0) != nil }
        let taken = try other.line.snapshots.last(where: other.includes).flatMap(other.line.header)?.position.users
        return try [marked.flatMap(other.line.state(in:))?.users, taken].contains { first.users < $0 ?? first.users }
    }

    /// Whether this timeline is a fork of the same history as `other`, and all files that only this timeline has were
    /// written after the end of `other`.
    private func forks(after other: TimelineEnd) throws -> Bool {
        guard line.start == other.line.start else { return false }
        let shared = Set(other.line.chain)
        let own = line.chain.filter { !shared.contains($0) && includes($0) }
        let early = own.prefix { ($0.time, $0.revision) <= (other.time, other.revision) }
        guard early.count < own.count else { return false }
        // A backup on a reverted host may still be catching up with the writes that it has missed, so a heartbeat or a
        // snapshot must confirm its state. Releases up to 0.3.0, whose files have no origin, write no heartbeats and
        // are exempt.
        let isConfirmed = line.heartbeats.contains { line.has($0) && $0.confirmed >= own[0].time }
        let hasSnapshot = line.snapshots.contains { it in it.time > other.time && own.contains { $0.link == it.link } }
        if !isConfirmed, !hasSnapshot, position?.origin.history != 0 {
            if own.allSatisfy({ $0.kind == .step }) { return false }
            if revision < other.revision, try agrees(with: other, at: revision) != false { return false }
        }
        guard let last = early.last else {
            if hasPredecessor(other) { return true }
            // Once a clone's first files have expired, only the heartbeats show whether both backups ran at the same
            // time.
            let isClone = other.line.heartbeats.dropLast().contains { !line.has($0) && $0.time < own[0].time }
            return !isClone || own[0] != line.chain[0] || shared.contains { $0.link?.after == own[0].link?.before }
        }
        // The other timeline may have merged files that both had.
        return try last.kind == .changes && other.line.position(at: last.revision)?.chain == last.link?.after
    }
}
