internal import MartletBackupFormat

// The watch does not report users and roles. Snapshots and marks hold them, and each file names their auth revision.
extension RestoreChoice {
    /// Gives `point` the leases and users of the target, where they differ from those of its snapshot.
    /// - Returns: why the users may be outdated; nil if they are right.
    func addUsers(to point: inout RestoredPoint, from source: LineEnd) throws -> String? {
        let line = source.line
        let later = line.chain.drop { $0.link != point.snapshot.link }.dropFirst()
        let marks = later.filter { $0.kind == .mark || $0.kind == .snapshot }
        // A snapshot arrives before its mark is written, so the next mark with content can belong to the target.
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
        for replica in replicas where found < wanted {
            let marks = replica.line.chain.filter { $0.kind == .mark }
            let near = try marks.prefix(marks.count(where: replica.includes) + 2).suffix(4).map(replica.line.state(in:))
            if let state = near.first(where: { $0?.users == wanted }) { (point.users, found) = (state, wanted) }
        }
        let written = try head.line.chain.file(holding: head.revision).flatMap(head.line.header)?.position.users
        if found < max(wanted, written ?? wanted) { return "they changed, and no snapshot has those of the target" }
        guard try matchChecksum(&point, at: found) else {
            return "\(head.line.path) has lost the mark of other users with the same auth revision, as after a revert"
        }
        if let doubt = try unconfirmed(found), try !nextMarkConfirms(point) { return doubt }

        let since = point.marked?.time ?? point.snapshot.time
        if let doubt = try Self.lostMark(in: source, unusable: unusable, after: since, found) { return doubt }
        for end in replicas where !end.line.isSame(as: line) {
            let mark = try Self.unusableMark(in: end, after: since)
            guard let doubt = try Self.lostMark(in: end, unusable: mark, after: since, found) else { continue }
            // The source stands in for a replica's mark only if it was following the cluster at the target.
            let wasFollowing =
                try source.moment.map(line.state(at:))?.isCertain
                ?? (line.lastRevision > head.revision || line.confirmedTime >= end.time)
            if !wasFollowing { return doubt }
        }
        let isNewest = line.isLinked || point.snapshot == line.snapshots.last(where: source.includes)
        return isNewest ? nil : "the last snapshot before the target is damaged"
    }

    /// Gives `point` the users that the target's own line has recorded, where they differ at the same auth revision.
    /// - Returns: false if their mark is lost.
    private func matchChecksum(_ point: inout RestoredPoint, at version: UsersVersion) throws -> Bool {
        let (line, used) = (head.line, try Self.markOfUsers(of: point))
        let isFromReplica = point.users != nil || !point.line.isSame(as: line)
        guard used != nil || isFromReplica else { return true }
        let included = line.chain.count(where: head.includes)
        let files = line.chain.prefix(included + 2)
        var positions = try files.dropFirst(max(0, included - 1)).compactMap(line.header).map(\.position)
        if isFromReplica { positions += line.heartbeats.suffix(1).map(\.position) }
        let recorded = positions.map(\.usersChecksum).filter { $0.belongs(to: version) }
        for checksum in recorded where checksum != used?.usersChecksum {
            if files.dropFirst(included).contains(where: line.afterLostMarks.contains) { return false }
            let marks = try files.filter { $0.kind == .mark }.suffix(4).compactMap(line.state(in:))
            guard let own = marks.last(where: { $0.usersChecksum == checksum }) else { return false }
            // Members of etcd 3.4 each hash a password with their own salt, so a replica's later mark may differ too.
            if checksum == recorded[0], own.time > used?.time ?? 0 { point.users = own }
        }
        return true
    }

    private static func markOfUsers(of point: RestoredPoint) throws -> MarkedState? {
        let ownMark = point.line.chain.first { $0.link == point.snapshot.link }
        return try point.users ?? point.marked ?? ownMark.flatMap(point.line.state(in:))
    }

    /// The last mark up to the target, if neither it nor its snapshot tells its users.
    private static func unusableMark(in end: LineEnd, after time: Int64) throws -> BackupName? {
        guard let mark = end.line.chain.last(where: { $0.kind == .mark && end.includes($0) }), mark.time > time else {
            return nil
        }
        let snapshot = end.line.snapshots.last { $0.link == mark.link }
        return try end.line.state(in: mark) == nil && snapshot.flatMap(end.line.header) == nil ? mark : nil
    }

    /// Without a line's last mark, the next readable header or heartbeat must show that the auth revision has stayed.
    private static func lostMark(in end: LineEnd, unusable: BackupName?, after time: Int64, _ users: UsersVersion)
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

    /// If the cluster did not report its auth revision at the target, its next answer must show no change.
    private func unconfirmed(_ users: UsersVersion) throws -> String? {
        let start = head.line.chain.lastIndex { head.includes($0) || $0.holds(head.revision) } ?? 0
        let silence = "the cluster did not answer whether they had changed"
        var missed: [UsersCheck] = []
        for file in head.line.chain[start...] {
            guard let position = try head.line.header(file)?.position else { continue }
            switch position.usersCheck {
            case .answered: return missed.isEmpty || position.users <= users ? nil : silence
            case .unanswered, .overdue: missed.append(position.usersCheck)
            case .unsupported: return "etcd 3.4 does not report their changes"
            }
        }
        // A cluster that is lost takes its last changes of users with it, like its last writes.
        return missed.contains(.overdue) ? silence : nil
    }

    /// Whether the first snapshot after the target still had the same auth revision. Even etcd 3.4 stores it.
    private func nextMarkConfirms(_ point: RestoredPoint) throws -> Bool {
        guard let used = try Self.markOfUsers(of: point) else { return false }
        for mark in head.line.chain where !head.includes(mark) {
            guard let next = try head.line.state(in: mark), !head.includes(next.snapshot(mark.link)) else { continue }
            return next.users == used.users
        }
        return false
    }

    /// The auth revision that a line shows the cluster to have reached by the target.
    static func users(at end: LineEnd) throws -> UsersVersion {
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
