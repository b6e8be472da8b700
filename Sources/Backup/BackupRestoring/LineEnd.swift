package import MartletBackupFormat

/// A timeline up to a recovery target, and its relation to other timelines. The rules are in docs/formats/backup.md.
package struct LineEnd {
    /// Why one timeline replaces another as the source of a restore.
    enum Succession {
        /// It has the other's last revision, and neither checksums nor revisions contradict that they are one cluster.
        case extends
        /// It began after the other's end, when the cluster was restored or the backup's host was reverted.
        case branches
        /// It began after the other's end with the same cluster ID, and nothing went back. No revision is in both.
        case resumes
    }

    /// Milliseconds by which the clocks of two hosts may differ.
    static let skew: Int64 = 500

    package let line: BackupLine
    /// The end of the whole timeline. Nil if neither a file nor a heartbeat can be read.
    package let position: BackupPosition?
    /// Set if the target is a time.
    var moment: BackupLine.Moment?
    var revision: Int64
    /// The last time up to the target at which the cluster is known to have had this state.
    var time: Int64
    let origin: BackupOrigin

    package init(_ line: BackupLine) throws {
        let end = try line.lastPosition()
        self.line = line
        position = end
        revision = line.lastRevision
        time = line.confirmedTime
        if let end, end.origin.history > 0 {
            origin = end.origin
        } else {
            // Files of 0.3.0 record no origin. Their oldest snapshot is the nearest to it.
            let first = line.snapshots.first ?? line.chain.first
            let index = try first.flatMap(line.header)?.position.raftIndex
            origin = BackupOrigin(history: line.start, revision: first?.revision ?? 0, raftIndex: index ?? .max)
        }
    }

    func upTo(_ target: Int64) -> LineEnd {
        var end = self
        end.revision = min(target, line.lastRevision)
        return end
    }

    /// Whether a file is at or before the target.
    func includes(_ file: BackupName) -> Bool {
        file.revision <= revision && moment.map { line.had(file, at: $0) } ?? true
    }

    /// The index in the chain of the last file that has a part of the target's state.
    var lastFile: Int? { line.chain.lastIndex { includes($0) || $0.holds(revision) } }

    /// The timelines that no other replaces. A restore needs exactly one.
    /// - Parameter now: the present time, if a backup with a fresh heartbeat is to count as running.
    package static func current(among ends: [LineEnd], now: Int64? = nil) throws -> [LineEnd] {
        try ends.filter { end in try !ends.reversed().contains { try $0.replaces(end, among: ends, now: now) } }
    }

    /// Whether this timeline's cluster replaces the other, as its heir sees that.
    func replaces(_ other: LineEnd, among ends: [LineEnd], now: Int64? = nil) throws -> Bool {
        let successor = try successor(of: other, among: ends)
        if try successor.succession(of: other, now: now) != nil { return true }
        // An inherited origin outlasts its history, and shows a restore that the heir came too late to see.
        guard origin.isRestored, origin.history < successor.origin.history, !successor.origin.isUnrelated,
            !successor.hasRecordedConflict(other)
        else { return false }
        return try [self, successor].allSatisfy {
            try $0.succession(of: other, now: now, isRestored: true) == .branches
        }
    }

    /// The history of this timeline's cluster that has found the other in conflict, or else the first after the other's
    /// end. Only that one saw how the cluster came back: by the time of a later one, it may have overtaken the other.
    func successor(of other: LineEnd, among ends: [LineEnd]) throws -> LineEnd {
        guard origin.history != other.origin.history else { return self }
        let next = ends.filter { other.line.lastContact < $0.line.start && $0.line.start < line.start }
        return try (ends.filter { $0.hasRecordedConflict(other) } + next).first(where: sharesCluster) ?? self
    }

    /// Whether this timeline extends or resumes the other.
    func carriesOn(_ other: LineEnd) throws -> Bool { try succession(of: other) ?? .branches != .branches }

    func sharesCluster(with other: LineEnd) throws -> Bool {
        try other.position != nil && (other.line.isSame(as: line) || carriesOn(other) || other.carriesOn(self))
    }

    /// Whether the writer has recorded a conflict with the other. The files that showed it expire.
    private func hasRecordedConflict(_ other: LineEnd) -> Bool {
        let recorded = [position, line.heartbeats.last?.position].compactMap { $0?.rivals }.filter { $0.upperBound > 0 }
        return line.start != other.line.start && recorded.contains { $0.contains(other.line.lastContact) }
    }

    /// - Parameter isRestored: whether an earlier origin of this cluster shows a restore.
    func succession(of other: LineEnd, now: Int64? = nil, isRestored: Bool = false) throws -> Succession? {
        if line.isSame(as: other.line) { return nil }
        if try forks(after: other) { return .branches }
        let agreement = try agrees(with: other)
        let isSame = isSameCluster(as: other)
        if agreement == true, isSame { return try !hasRecordedConflict(other) && extends(other) ? .extends : nil }
        guard line.start != other.line.start, let position else { return nil }
        // Compaction, expiry and encryption hide checksums. Then only a fact can tell two clusters apart.
        let mayBeSame =
            agreement == nil && isSame && !hasRecordedConflict(other) && !differsAtOrigin(from: other)
            && !other.differsAtOrigin(from: self)
        let overlaps = line.chain.first?.revisionBefore ?? .max <= other.line.lastRevision
        guard beganAfter(other) else {
            return try mayBeSame && overlaps && !other.beganAfter(self) && extends(other) ? .extends : nil
        }
        // The other's next heartbeat may show that its cluster is alive. A writer that retries in vain shows nothing.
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
        // The cluster is a new one. If the old one was alive after its start, it may be a rehearsal's copy.
        guard isNewer, !beats.contains(where: { [line.start, origin.history].contains($0.witnessed) }),
            !isSame || isAhead || agreement == false
        else { return nil }
        if isRestored || origin.isRestored { return .branches }
        return try agrees(with: other, at: origin.revision) == true ? .branches : nil
    }

    /// Whether both have recorded some revisions of one cluster.
    package func isReplica(of other: LineEnd) throws -> Bool {
        if line.isSame(as: other.line) { return true }
        return try succession(of: other) == .extends || other.succession(of: self) == .extends
    }

    /// Whether this timeline's end cannot be read, and the other has received the same revision at the same time.
    func endsUnread(like other: LineEnd) throws -> Bool {
        guard revision == other.revision, let ours = line.chain.file(holding: revision),
            let theirs = other.line.chain.file(holding: revision), abs(ours.time - theirs.time) < Heartbeat.timeout
        else { return false }
        return try line.header(ours) == nil
    }

    func hasPredecessor(_ other: LineEnd) -> Bool { position?.predecessor == other.line.fingerprint }

    /// Compares the checksums of the writes up to a revision. Nil if one of the timelines lacks them.
    func agrees(with other: LineEnd, at revision: Int64) throws -> Bool? {
        guard [line, other.line].allSatisfy({ $0.chain.first?.revisionBefore ?? .max <= revision }) else { return nil }
        let ours = try line.checksums(upTo: revision)
        let theirs = ours.isEmpty ? [] : try other.line.checksums(upTo: revision)
        return theirs.isEmpty ? nil : zip(ours.reversed(), theirs.reversed()).allSatisfy { $0 == $1 }
    }

    func agrees(with other: LineEnd) throws -> Bool? {
        let shared = min(revision, other.revision)
        let last = min(line.lastRevision, other.line.lastRevision)
        if let answer = try agrees(with: other, at: shared) ?? agrees(with: other, at: last) { return answer }
        // Of an encrypted timeline only the heartbeat has a checksum. An equal one says nothing about later writes.
        let known = min(position?.revision ?? last, other.position?.revision ?? last)
        return try known < last && agrees(with: other, at: known) == false ? false : nil
    }

    /// Whether the other's cluster had another revision when this one's origin was recorded, or contradicts its keys.
    private func differsAtOrigin(from other: LineEnd) -> Bool {
        guard origin == position?.origin, other.origin == other.position?.origin, origin.history != other.origin.history
        else { return false }
        if origin.isUnrelated { return other.origin.history < origin.history && !other.origin.isUnrelated }
        let before = origin.history - Heartbeat.timeout
        let after = origin.history + Heartbeat.timeout
        return other.line.chain.contains { $0.time < before && $0.revision > origin.revision }
            || (other.line.lastRevision < origin.revision && other.line.lastContact > after)
    }

    /// A restore can keep the cluster ID, but it resets the raft index.
    private func isSameCluster(as other: LineEnd) -> Bool {
        guard let ours = position, let theirs = other.position else { return true }
        let wasReset = ours.origin.isRestored(since: theirs.origin) || theirs.origin.isRestored(since: ours.origin)
        return ours.clusterID == theirs.clusterID && !wasReset
    }

    private func beganAfter(_ other: LineEnd) -> Bool {
        guard line.isLinked || other.line.isLinked else { return line.start > other.line.start }
        return max(line.start, min(line.firstTime, time)) > other.line.lastContact
    }

    /// Revisions decide which timeline is ahead. Clocks can only object: a cluster that had the lower revision at the
    /// later time has gone back.
    private func extends(_ other: LineEnd) throws -> Bool {
        let links = [line, other.line].map { $0.chain.last?.link?.after ?? 0 }
        guard (revision, time, line.start, links[0]) > (other.revision, other.time, other.line.start, links[1]),
            try !other.forks(after: self), try !hasOlderUsers(after: other)
        else { return false }
        guard revision > other.revision, line.isLinked else { return true }
        let next = line.chain.file(holding: other.revision + 1)?.time ?? time
        return other.time <= max(line.start, min(time + Self.skew, next + Heartbeat.timeout))
    }

    /// Where the timeline stood at its first mark, or else at its end. Nil if it has no auth revision.
    private func firstPosition() throws -> BackupPosition? {
        let first = try line.chain.first { $0.kind == .mark }.flatMap(line.header)?.position ?? position
        return first?.users.isKnown == true ? first : nil
    }

    /// Whether a later position lacks this timeline's users. One cluster never lowers its auth revision, and has one
    /// set of users for each.
    func hasLostUsers(at later: BackupPosition) -> Bool {
        guard let position, later.users.isKnown else { return false }
        return later.users < position.users || position.contradictsUserNames(of: later)
    }

    func beginsWithOtherUsers(than other: LineEnd) throws -> Bool {
        try firstPosition().map(other.hasLostUsers) ?? false
    }

    /// Whether the cluster had a lower auth revision after the other's end. A revert can undo a change of users alone.
    private func hasOlderUsers(after other: LineEnd) throws -> Bool {
        guard let ours = position, let theirs = other.position?.users, ours.users.isKnown else { return false }
        if beganAfter(other), try min(ours.users, firstPosition()?.users ?? ours.users) < theirs { return true }
        let isLater = line.confirmedTime > other.line.confirmedTime + Heartbeat.timeout
        let hasNext = line.chain.file(holding: other.line.lastRevision + 1) != nil
        if ours.users < theirs { return (isLater || hasNext) && ours.usersCheck.hasAnswer }
        return try hasUndone(theirs, of: LineEnd(other.line))
    }

    /// Whether the writes after the other's revision have a lower auth revision than `theirs`, which it had by then.
    func hasUndone(_ theirs: UsersVersion, of other: LineEnd) throws -> Bool {
        guard let next = line.chain.file(holding: other.revision + 1) else { return false }
        // If the next file is damaged, an earlier one must have the other's users.
        guard let first = try line.header(next)?.position else {
            let before = try line.chain.prefix { $0 != next }.suffix(2).compactMap(line.header)
            return !before.contains { theirs <= $0.position.users }
        }
        guard first.usersCheck.hasAnswer, first.users.isKnown, first.users < theirs else { return false }
        let files = other.line.chain.filter(other.includes)
        if first.time > files.last?.time ?? other.line.endTime { return true }
        // A writer whose watch lags also has newer users at a lower revision, but not in a snapshot.
        let marked = try files.reversed().first { try other.line.state(in: $0) != nil }
        let taken = try other.line.snapshots.last(where: other.includes).flatMap(other.line.header)?.position.users
        return try [marked.flatMap(other.line.state(in:))?.users, taken].contains { first.users < $0 ?? first.users }
    }

    /// Within one history: whether all files that only this timeline has were written after the other's end.
    private func forks(after other: LineEnd) throws -> Bool {
        guard line.start == other.line.start else { return false }
        let shared = Set(other.line.chain)
        let own = line.chain.filter { !shared.contains($0) && includes($0) }
        let early = own.prefix { ($0.time, $0.revision) <= (other.time, other.revision) }
        guard early.count < own.count else { return false }
        // A reverted host may still be catching up with the writes that it has missed. Writers without an origin, up
        // to 0.3.0, leave no heartbeat that could confirm the state.
        let isConfirmed = line.heartbeats.contains { line.has($0) && $0.confirmed >= own[0].time }
        let hasSnapshot = line.snapshots.contains { it in it.time > other.time && own.contains { $0.link == it.link } }
        if !isConfirmed, !hasSnapshot, position?.origin.history != 0 {
            if own.allSatisfy({ $0.kind == .step }) { return false }
            if revision < other.revision, try agrees(with: other, at: revision) != false { return false }
        }
        guard let last = early.last else {
            if hasPredecessor(other) { return true }
            // Once a clone's first files have expired, nothing else shows whether both backups ran at the same time.
            let isClone = other.line.heartbeats.dropLast().contains { !line.has($0) && $0.time < own[0].time }
            return !isClone || own[0] != line.chain[0] || shared.contains { $0.link?.after == own[0].link?.before }
        }
        // The other timeline may have merged files that both had.
        return try last.kind == .changes && other.line.position(at: last.revision)?.chain == last.link?.after
    }
}
