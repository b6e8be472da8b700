package import MartletBackupFormat
internal import MartletOperations

/// Resolves a recovery target to one state of the cluster, and finds the timelines from which that state can be
/// restored. Create a choice with `make`, and then call `restore`.
package struct RestoreChoice {
    package enum Target: Equatable {
        case newest
        case revision(Int64)
        /// All writes that the backup had received by this time, in milliseconds since 1970.
        case time(Int64)

        /// Whether the target may be in a fork that ends within a merged file.
        fileprivate func mayLie(in merged: BackupName) -> Bool {
            switch self {
            case .newest: false
            case .revision(let revision): merged.holds(revision)
            // A merged file spans a minute of run time, but run time leaves out the pause of a reverted host. So the
            // margin is an hour.
            case .time(let time): abs(merged.time - time) <= 3_600_000
            }
        }
    }

    private static let attempts: Int = 3
    static let severalClusters: String =
        "the histories may be of several clusters, as after a rehearsal, or when a cluster was emptied or reverted"

    /// The timeline that defines the state, up to the target. It may lack a snapshot.
    let head: TimelineEnd
    /// All timelines that have the same writes, up to the target, including `head`.
    private(set) var replicas: [TimelineEnd]
    /// The replicas that have a snapshot, in the order in which a restore tries them. There is at least one.
    package private(set) var sources: [TimelineEnd]
    /// All timelines with the same cluster ID as `head`, not cut off at the target.
    private(set) var linesOfCluster: [Timeline] = []

    /// Chooses the state at the end of one timeline, without looking at others.
    init(_ end: TimelineEnd) {
        head = end
        replicas = [end]
        sources = [end]
    }

    /// Chooses the state that `target` means among `lines`.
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
            // A backup that encrypts for another key may have died before it wrote a heartbeat with the checksum of its
            // last revision. Its timeline is then matched by revision and time.
            guard try whole.agrees(with: other) ?? whole.endsUnread(like: other), try other.isReplica(of: whole)
            else { continue }
            var end = other.upTo(head.revision)
            end.moment = head.moment.flatMap { other.line.lacksClockStep ? nil : other.line.moments(at: $0.time).first }
            let reached = end.upTo(end.line.chain.last(where: end.includes)?.revision ?? end.revision)
            if reached.revision < head.revision, try head.hasUndone(Self.users(at: reached), of: reached) { continue }
            if (end.moment == nil) == (head.moment == nil) { replicas.append(end) }
        }
        // All members must start from the same snapshot, so the order ignores which running backup is ahead.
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

    /// Lists the location, and chooses the state that `target` means. A running backup may change files meanwhile, so
    /// after a refusal the location is listed again.
    /// - Parameter now: the present time, to tell which heartbeats are fresh.
    /// - Returns: the choice, and all timelines at the location.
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

    /// Returns the one timeline that no other replaces, and throws `RestoreRefusal` unless there is exactly one.
    static func only(among ends: [TimelineEnd], now: Int64?) throws -> TimelineEnd {
        let current = try TimelineEnd.current(among: ends, now: now)
        guard current.count == 1 else { throw RestoreRefusal(severalClusters, offering: ends) }
        return current[0]
    }

    /// Refuses to take the end of `head` as the newest state if a heartbeat shows that there was a later state.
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
        // A reverted or cloned backup of an idle cluster writes heartbeats, but no file that would fork the history.
        for beat in head.line.heartbeats where beat.position.revision > head.line.steps.last?.revision ?? 0 {
            if !head.line.has(beat), all.contains(where: { $0.line.has(beat) }) { continue }
            let hasOtherUsers = beat.position.users < end.users || end.contradictsUsers(of: beat.position)
            let next = head.line.chain.file(holding: beat.position.revision + 1)?.time
            guard beat.confirmed > next ?? (hasOtherUsers ? head.line.endTime : .max) else { continue }
            throw RestoreRefusal(severalClusters, offering: [head.upTo(beat.position.revision), head])
        }
    }

    /// Returns the timeline that has `revision`, cut off there. A revision identifies a state only if all clusters and
    /// forks that may have reached it had the same writes up to it.
    private static func end(with revision: Int64, among all: [TimelineEnd], isNamed: Bool, now: Int64?) throws
        -> TimelineEnd
    {
        let bases = all.filter { $0.line.snapshots.first?.revision ?? .max <= revision }
        var holders = bases.filter { revision <= $0.revision }
        if holders.isEmpty {
            // A timeline without a snapshot is restored onto that of a replica.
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
