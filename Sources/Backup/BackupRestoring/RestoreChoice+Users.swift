internal import MartletBackupFormat

// This extension finds the users and roles to restore, which a watch does not report. They are in each snapshot, and in
// a small "mark file" that is written for each snapshot. Every file's header has the auth revision.
extension RestoreChoice {
    /// Gives `point` the leases and users of the state to restore, where they differ from those in its snapshot.
    /// - Returns: why the users may be outdated, or nil if they are correct.
    func addUsers(to point: inout RestoredPoint, from source: TimelineEnd) throws -> String? {
        let line = source.line
        let later = line.chain.drop { $0.link != point.snapshot.link }.dropFirst()
        let marks = later.filter { $0.kind == .mark || $0.kind == .snapshot }
        // Each snapshot's users and leases are saved in a mark file some time after the snapshot arrives. So the first
        // such file after the restore target can still describe a state from before the target.
        var unusable: BackupName?
        for mark in marks.prefix(marks.count(where: source.includes) + 2).reversed() where point.marked == nil {
            if let state = try line.state(in: mark) {
                let snapshot = state.snapshot(mark.link)
                if source.moment.map({ line.had(snapshot, at: $0) }) ?? source.includes(snapshot) {
                    point.marked = state
                }
            } else if source.includes(line.snapshots.last { $0.link == mark.link } ?? mark) {
                unusable = unusable ?? mark
            }
        }
        var found = try point.marked?.users ?? line.header(point.snapshot)?.position.users ?? UsersVersion()
        let wanted = try replicas.map(Self.users).max() ?? found
        var lender = source
        for replica in replicas where try found < wanted && Self.users(at: replica) == wanted {
            guard let state = try Self.mark(of: wanted, in: replica) else { continue }
            point.users = state
            found = wanted
            lender = replica
        }
        let loss = "they changed, and no snapshot has those of the target"
        if found < wanted { return loss }
        let hasLostMark = unusable != nil || later.contains(where: line.afterLostMarks.contains)
        if hasLostMark || ![line, lender.line].allSatisfy(head.line.isSame) {
            if let doubt = try checkStandIn(&point, at: found, from: lender) { return doubt }
        }
        // A backup that is catching up asks for the auth revision long after a write, so the recorded one may be too
        // high. Another backup of the cluster can confirm that the older users are correct.
        let written = try head.line.chain.file(holding: head.revision).flatMap(head.line.header)?.position.users
        if found < written ?? found, try !isConfirmed(point, by: { $0.revision == head.revision }) { return loss }
        if let lost = historyWithOtherUsers { return "\(lost) had others, and its files are missing" }
        if let doubt = try unconfirmed(found, of: point, in: head) { return doubt }

        let since = point.marked?.time ?? point.snapshot.time
        if let doubt = try Self.lostMark(in: source, unusable: unusable, after: since, found) { return doubt }
        for end in replicas where !end.line.isSame(as: line) {
            let mark = try Self.unusableMark(in: end, after: since)
            guard let doubt = try Self.lostMark(in: end, unusable: mark, after: since, found) else { continue }
            // Another backup of the cluster has lost a file that may have recorded new users. `source` rules out such a
            // change only if it was connected to the cluster at the restore target.
            let wasFollowing =
                try source.moment.map(line.state(at:))?.isCertain
                ?? (line.lastRevision > head.revision || line.confirmedTime >= end.time)
            if !wasFollowing { return doubt }
        }
        let isNewest = line.isLinked || point.snapshot == line.snapshots.last(where: source.includes)
        return isNewest ? nil : "the last snapshot before the target is damaged"
    }

    /// Returns the users that were saved with this auth revision. It prefers the last file up to the restore target,
    /// and otherwise takes the next one.
    private static func mark(of version: UsersVersion, in end: TimelineEnd) throws -> MarkedState? {
        let marks = end.line.chain.filter { $0.kind == .mark }
        let count = marks.count(where: end.includes)
        // Files after the restore target count only until the backup reconnected to a cluster that may have been rolled
        // back. After that, the same auth revision may stand for other users.
        let ahead = try marks.dropFirst(count).prefix(2).prefix {
            try end.line.header($0)?.position.usersCheck ?? .reconnected != .reconnected
        }
        return try (marks.prefix(count).suffix(2).reversed() + ahead).compactMap(end.line.state(in:))
            .first { $0.users == version }
    }

    /// Checks users that were taken from an older file or from another backup, because a rolled-back cluster can reuse
    /// an auth revision. They are compared with the checksum of the users that `head` has recorded. If it differs,
    /// `point` gets the users from `head` instead.
    /// - Returns: why the users may be outdated, or nil if they are correct.
    private func checkStandIn(_ point: inout RestoredPoint, at version: UsersVersion, from lender: TimelineEnd) throws
        -> String?
    {
        let line = head.line
        let used = try Self.usersChecksum(of: point)
        let isFromReplica = !lender.line.isSame(as: line)
        guard used != nil || isFromReplica else { return nil }
        let included = line.chain.count(where: head.includes)
        let files = line.chain.prefix(included + 2)
        var positions = try files.dropFirst(max(0, included - 1)).compactMap(line.header).map(\.position)
        if isFromReplica, files.count == line.chain.count { positions += line.heartbeats.suffix(1).map(\.position) }
        let recorded = positions.map(\.usersChecksum).filter { $0.belongs(to: version) }
        let conflict = "\(line.path) has other users with the same auth revision, as after a revert"
        for checksum in recorded where checksum != used {
            if files.dropFirst(included).contains(where: line.afterLostMarks.contains) { return conflict }
            let marks = try files.filter { $0.kind == .mark }.suffix(4).compactMap(line.state(in:))
            guard let own = marks.last(where: { $0.usersChecksum == checksum }) else { return conflict }
            // Only the first recorded checksum counts. A later one may differ without a change of users, because each
            // member of etcd 3.4 hashes a password with its own salt.
            guard checksum == recorded[0] else { continue }
            guard head.includes(own.snapshot(nil)) else { return conflict }
            point.users = own
        }
        guard isFromReplica, recorded.isEmpty, try !Self.nextMarkConfirms(point, in: head) else { return nil }
        // The users come from another backup (`lender`), and there is no checksum to confirm them. Only a write that
        // `lender` recorded after these users shows that no rollback has undone them.
        if let last = lender.line.chain.last(where: lender.includes), last.kind != .changes,
            last.revision < head.revision, version.revision > 1, head.position?.origin.history != 0
        {
            let next = try lender.line.chain.file(holding: last.revision + 1).flatMap(lender.line.header)?.position
            let isSure = next.map { $0.users == version || $0.outageRevision <= last.revision } ?? false
            guard isSure, try next?.usersCheck == .answered || Self.nextMarkConfirms(point, in: lender) else {
                return "only \(lender.line.path) has them, from before revision \(last.revision + 1)"
            }
        }
        return try unconfirmed(version, of: point, in: lender)
    }

    /// The name of a later recording that had the revision to restore, but with other users. Only recordings that have
    /// lost all files except their heartbeat file are searched.
    private var historyWithOtherUsers: String? {
        guard let end = head.position, end.users.isKnown, end.revision == head.revision else { return nil }
        let later = head.line.orphanedHeartbeats.filter {
            head.time < $0.time && $0.history <= head.moment?.time ?? .max
        }
        return later.first {
            let last = $0.position
            return last.clusterID == end.clusterID && last.revision == end.revision && last.users.isKnown
                && (last.users != end.users || end.contradictsUsers(of: last))
        }.map { BackupName.history($0.history) }
    }

    /// Returns the checksum of the users that `point` has. Returns nil if they come from a snapshot of Martlet 0.3.0 or
    /// earlier, and the separate file with that snapshot's users is lost.
    private static func usersChecksum(of point: RestoredPoint) throws -> UsersChecksum? {
        let ownMark = point.line.chain.first { $0.link == point.snapshot.link }
        return try (point.users ?? point.marked ?? ownMark.flatMap(point.line.state(in:)))?.usersChecksum
            ?? (point.line.header(point.snapshot)?.position.usersChecksum).flatMap { $0 == UsersChecksum() ? nil : $0 }
    }

    /// Returns the last mark file (a snapshot's separately saved users) up to the restore target, if neither that file
    /// nor its snapshot is readable.
    private static func unusableMark(in end: TimelineEnd, after time: Int64) throws -> BackupName? {
        guard let mark = end.line.chain.last(where: { $0.kind == .mark && end.includes($0) }), mark.time > time else {
            return nil
        }
        let snapshot = end.line.snapshots.last { $0.link == mark.link }
        return try end.line.state(in: mark) == nil && snapshot.flatMap(end.line.header) == nil ? mark : nil
    }

    /// Returns why the users may be outdated because a file that may have recorded new users is lost, or nil if they
    /// are not. They are not if the next readable header or heartbeat file shows the same auth revision.
    private static func lostMark(in end: TimelineEnd, unusable: BackupName?, after time: Int64, _ users: UsersVersion)
        throws -> String?
    {
        let line = end.line
        func doubt(_ revision: Int64) -> String {
            "the mark or snapshot of revision \(revision) is missing or damaged in \(line.path)"
        }
        let lost = line.afterLostMarks.last { $0.revisionBefore <= end.revision && $0.time > time }
        for file in [unusable, lost].compactMap(\.self) {
            let next = try line.chain.drop { $0 != file }.prefix(2).compactMap(line.header).first?.position
            guard let next = next ?? line.heartbeats.last(where: line.has)?.position, next.users <= users,
                next.users.isKnown || next.origin.history > 0
            else { return doubt(file.revisionBefore) }
        }
        guard let beat = line.heartbeats.last?.position, line.chain.last.map(end.includes) == true else { return nil }
        let isLastLost = beat.revision == end.revision && beat.chain != line.chain.last?.link?.after
        return isLastLost && users < beat.users ? doubt(end.revision) : nil
    }

    /// Returns why the users may be outdated, if the backup could not get the auth revision at the time to restore.
    /// Returns nil if the cluster's next answer or the next snapshot shows that the users had not changed.
    private func unconfirmed(_ users: UsersVersion, of point: RestoredPoint, in end: TimelineEnd) throws -> String? {
        var missed: [BackupPosition] = []
        var answer: BackupPosition?
        for file in end.line.chain[(end.lastFile ?? 0)...] {
            guard let position = try end.line.header(file)?.position else { continue }
            if position.usersCheck == .unsupported {
                return try Self.nextMarkConfirms(point, in: end) ? nil : "etcd 3.4 does not report their changes"
            }
            guard position.usersCheck != .answered else {
                answer = position
                break
            }
            missed.append(position)
        }
        // If the cluster was lost and never answered again, the users count as unchanged. Any last changes to the users
        // are lost with the cluster, like its last writes.
        let isSame =
            answer.map { $0.users <= users && !missed.contains(where: $0.contradictsUsers) }
            ?? !missed.contains(where: \.usersCheck.isInDoubt)
        guard let first = missed.first, !isSame, try !Self.nextMarkConfirms(point, in: end) else { return nil }
        guard first.usersCheck == .reconnected else { return "the cluster did not answer whether they had changed" }
        let hasWitness = try isConfirmed(point) {
            $0.revision > first.outageRevision || ($0.revision == end.revision && $0.line.confirmedTime > first.time)
        }
        return hasWitness ? nil : "no snapshot has confirmed them since the backup reconnected"
    }

    /// Whether some backup of the cluster is certain to have had the same users as `point` at the restore target. Only
    /// the backups that `isWitness` selects are considered.
    private func isConfirmed(_ point: RestoredPoint, by isWitness: (TimelineEnd) -> Bool) throws -> Bool {
        guard let used = try Self.usersChecksum(of: point) else { return false }
        return try replicas.filter(isWitness).contains { end in
            let position = try end.lastFile.flatMap { try end.line.header(end.line.chain[$0]) }?.position
            return position.map { $0.usersCheck == .answered && $0.usersChecksum == used && used.belongs(to: $0.users) }
                ?? false
        }
    }

    /// Whether the first snapshot after the restore target still had the same users as `point`. For etcd 3.4, whose
    /// members salt passwords differently, only the auth revision is compared.
    private static func nextMarkConfirms(_ point: RestoredPoint, in end: TimelineEnd) throws -> Bool {
        guard let used = try usersChecksum(of: point) else { return false }
        for mark in end.line.chain where !end.includes(mark) {
            guard let next = try end.line.state(in: mark), !end.includes(next.snapshot(mark.link)) else { continue }
            let isSalted = try end.line.header(mark)?.position.usersCheck == .unsupported
            return isSalted ? used.belongs(to: next.users) : next.usersChecksum == used
        }
        return false
    }

    /// Returns the auth revision that the cluster had reached by the restore target, as far as the files of `end` show.
    static func users(at end: TimelineEnd) throws -> UsersVersion {
        let mark = end.line.chain.last { $0.kind == .mark && end.includes($0) }
        let files = [mark, end.line.snapshots.last(where: end.includes)].compactMap(\.self)
        var versions = try files.compactMap(end.line.header).map(\.position.users)
        if let state = try mark.flatMap(end.line.state(in:)) { versions.append(state.users) }
        if let beat = end.line.heartbeats.last, beat.time <= end.moment?.time ?? .max,
            beat.position.revision == end.revision, end.revision == end.line.lastRevision
        {
            versions.append(beat.position.users)
        }
        return versions.max() ?? UsersVersion()
    }
}
