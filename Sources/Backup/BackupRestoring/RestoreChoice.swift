package import MartletBackupFormat
internal import MartletOperations

/// Resolves the revision or time to restore to one state of the cluster, and finds the backup files from which that
/// state can be restored. Create a choice with `make`, and then call `restore`.
package struct RestoreChoice {
    package enum Target: Equatable {
        case newest
        case revision(Int64)
        /// All writes that the backup had received by this time, in milliseconds since 1970.
        case time(Int64)

        /// Whether this restore target may lie within the span of `merged`, a file that was merged from small ones. If
        /// so, a fork that ends within that span may hold the target.
        fileprivate func mayLie(in merged: BackupName) -> Bool {
            switch self {
            case .newest: false
            case .revision(let revision): merged.holds(revision)
            // A merged file spans one minute in which the backup was running, but a rolled-back host may have paused in
            // that minute. So the margin is an hour.
            case .time(let time): abs(merged.time - time) <= 3_600_000
            }
        }
    }

    private static let attempts: Int = 3
    static let severalClusters: String =
        "the histories may be of several clusters, as after a rehearsal, or when a cluster was emptied or reverted"

    /// The sequence of backup files that defines the state to restore, cut off at that state. It may lack a snapshot.
    let head: TimelineEnd
    /// All sequences of backup files that have the same writes up to the restore target, including `head`.
    private(set) var replicas: [TimelineEnd]
    /// The elements of `replicas` that have a snapshot, in the order in which a restore tries them. There is at least
    /// one.
    package private(set) var sources: [TimelineEnd]
    /// All sequences of backup files with the same cluster ID as `head`, including their files after the restore
    /// target.
    private(set) var linesOfCluster: [Timeline] = []

    /// Chooses the state at `end`, without considering any other backup files.
    init(_ end: TimelineEnd) {
        head = end
        replicas = [end]
        sources = [end]
    }

    /// Finds the state for `target` in the backup files `lines`.
    /// - Parameter name: the value of `--history`.
    /// - Throws: `RestoreRefusal`.
    init(_ target: Target, named name: String?, among lines: [Timeline], now: Int64?, _ warn: (String) -> Void) throws {
        let all = try lines.map(TimelineEnd.init)
        let named = all.filter { name.map($0.line.answers) ?? true }
        switch target {
        case .newest:
            self.init(try Self.only(among: named, now: now))
            try Self.checkNothingFollows(head, among: all)
        case .revision(let revision):
            self.init(try Self.end(with: revision, among: named, isNamed: name != nil, now: now))
        case .time(let time): self.init(try Self.end(at: time, among: named, isNamed: name != nil, now: now, warn))
        }
        let head = self.head
        let whole = try TimelineEnd(head.line)
        linesOfCluster = all.filter { $0.position?.clusterID == head.position?.clusterID }.map(\.line)
        for other in all where !other.line.isSame(as: head.line) {
            // A backup whose files we cannot decrypt shows its last checksum only in its heartbeat file, and may have
            // died before renewing that file. Such a backup is matched by revision and time instead.
            guard try whole.agrees(with: other) ?? whole.endsUnread(like: other), try other.isReplica(of: whole)
            else { continue }
            var end = other.upTo(head.revision)
            end.moment = head.moment.flatMap { other.line.lacksClockStep ? nil : other.line.moments(at: $0.time).first }
            let reached = end.upTo(end.line.chain.last(where: end.includes)?.revision ?? end.revision)
            if reached.revision < head.revision, try head.hasUndone(Self.users(at: reached), of: reached) { continue }
            if (end.moment == nil) == (head.moment == nil) { replicas.append(end) }
        }
        // All members must restore from the same snapshot, so this ranking ignores how far each running backup has got
        // beyond the restore target.
        func rank(_ end: TimelineEnd) -> (Int64, Int64, Int64) {
            (end.revision, end.line.chain.last { $0.kind == .mark && end.includes($0) }?.time ?? 0, end.line.start)
        }
        sources = replicas.filter {
            name.map($0.line.answers) ?? true && $0.line.snapshots.contains(where: $0.includes)
        }
        .sorted { rank($0) > rank($1) }
        guard sources.isEmpty else { return }
        let before = named.last { $0.line.start == head.line.start && $0.revision < head.revision }
        let gap = before.map { "\(head.line.gap(after: $0.revision))" }
        throw RestoreRefusal(gap ?? "the snapshot is missing in \(head.line.path), or not finished", offering: all)
    }

    /// Lists the backup files at `location`, and finds the state for `target`. A running backup may change files
    /// meanwhile, so the files are listed again if no safe choice is found.
    /// - Parameter now: the present time, to tell which backups are still running.
    /// - Returns: the choice, and all sequences of files at the location.
    package static func make(
        _ target: Target, named name: String?, at location: BackupLocation, now: Int64? = nil, _ warn: (String) -> Void
    ) throws -> (choice: RestoreChoice, lines: [Timeline]) {
        var attempt = 1
        var listed = [[BackupName]]()
        var refusal: RestoreRefusal?
        while true {
            let lines: [Timeline] = try location.timelines { target.mayLie(in: $0) }
            guard lines.contains(where: { name.map($0.answers) ?? true }) else {
                throw OperationError("there is no \(name ?? "backup") in \(location.store.name)")
            }
            if let refusal, listed == lines.map(\.files) { throw refusal }
            do {
                return (try RestoreChoice(target, named: name, among: lines, now: now, warn), lines)
            } catch let error as RestoreRefusal where attempt < attempts {
                attempt += 1
                listed = lines.map(\.files)
                refusal = error
            }
        }
    }

    /// Returns the element of `ends` that no other supersedes. Throws `RestoreRefusal` unless there is exactly one.
    static func only(among ends: [TimelineEnd], now: Int64?) throws -> TimelineEnd {
        let current = try TimelineEnd.current(among: ends, now: now)
        guard current.count == 1 else { throw RestoreRefusal(severalClusters, offering: ends) }
        return current[0]
    }

    /// Throws if `head` is not really the newest state, because a backup's heartbeat file shows that a later state
    /// existed.
    static func checkNothingFollows(_ head: TimelineEnd, among all: [TimelineEnd]) throws {
        for end in all {
            guard let stored = end.line.heartbeats.last?.stored, stored > head.revision, try head.isReplica(of: end),
                !all.contains(where: { $0.line.start == end.line.start && $0.revision >= stored })
            else { continue }
            throw RestoreRefusal(
                "the changes up to revision \(stored) are missing in \(end.line.path)", offering: [head])
        }
        for beat in head.line.orphanedHeartbeats where beat.stored > head.revision && beat.time > head.time {
            let name = BackupName.history(beat.history)
            throw RestoreRefusal("the files up to revision \(beat.stored) are missing in \(name)", offering: [head])
        }
        let end = head.position ?? BackupPosition()
        // A rolled-back or cloned backup of an idle cluster writes no data files, so only its heartbeat files can show
        // the fork.
        for beat in head.line.heartbeats where beat.position.revision > head.line.steps.last?.revision ?? 0 {
            if !head.line.has(beat), all.contains(where: { $0.line.has(beat) }) { continue }
            let hasOtherUsers = beat.position.users < end.users || end.contradictsUsers(of: beat.position)
            let next = head.line.chain.file(holding: beat.position.revision + 1)?.time
            guard beat.confirmed > next ?? (hasOtherUsers ? head.line.endTime : .max) else { continue }
            throw RestoreRefusal(severalClusters, offering: [head.upTo(beat.position.revision), head])
        }
    }

    /// Returns the sequence of backup files that has `revision`, cut off there. It throws if the revision is ambiguous,
    /// because clusters or forks may have reached it with different writes.
    private static func end(with revision: Int64, among all: [TimelineEnd], isNamed: Bool, now: Int64?) throws
        -> TimelineEnd
    {
        let bases = all.filter { $0.line.snapshots.first?.revision ?? .max <= revision }
        var holders = bases.filter { revision <= $0.revision }
        if holders.isEmpty {
            // Recorded writes without a snapshot of their own can be replayed onto a snapshot from another backup of
            // the cluster.
            let bare = all.filter { $0.line.snapshots.isEmpty && $0.line.chain.file(holding: revision) != nil }
            holders = try bare.filter { try bases.contains(where: $0.isReplica) }
        }
        guard let end = try TimelineEnd.current(among: holders).last ?? holders.last else {
            throw RestoreRefusal("the backup does not have that state", offering: all)
        }
        let current = isNamed ? [] : try TimelineEnd.current(among: all, now: now)
        for other in holders + current where try !other.isReplica(of: end) {
            let agreement = try other.agrees(with: end, at: revision)
            if other.line.start == end.line.start, agreement == true || revision == 1 { continue }
            // A restored cluster uses the same revision numbers again, unless a revision bump has skipped them.
            let hasPassed = other.position?.origin.revision ?? 0 < revision && revision <= other.revision
            let repeats = try hasPassed && other.line.start != end.line.start && other.succession(of: end) == .branches
            let isHolder = holders.contains { $0.line.isSame(as: other.line) }
            guard isHolder || current.count > 1 || agreement == false || repeats else { continue }
            throw RestoreRefusal(severalClusters, offering: holders.map { $0.upTo(revision) })
        }
        return end.upTo(revision)
    }
}
