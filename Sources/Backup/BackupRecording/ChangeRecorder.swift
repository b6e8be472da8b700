internal import Base
internal import Dispatch
internal import FoundationEssentials
internal import MartletBackupFormat
internal import MartletBolt
internal import MartletOperations
internal import Platform

struct UnusableDirectory: Error, CustomStringConvertible {
    let description: String
}

/// Turns a watch's responses into backup files. Revisions are collected in an open batch. The batch is then sealed
/// (queued for writing), and written once the TTLs of its leases are known.
///
/// Invariants:
/// 1. The position on disk (`durable`), the sealed batches and the open batch follow each other without a gap.
/// 2. A revision enters a batch only after `ChangeStream` has proven that the watch continues what is recorded.
/// 3. A file that records a clock jump is written before the changes that arrive after the jump.
actor ChangeRecorder {
    /// A batch that reaches this size is written at once, and the watch waits for the write.
    private static let batchBytes: Int = 4 << 20
    private static let sealedLimit: Int = 2
    /// How long the last changes wait for the TTLs of their leases after the watch has ended.
    private static let lastLookupTimeout: Duration = .seconds(2)
    /// How long the backup waits for the cluster's auth revision before it writes a file. After that, the file records
    /// that there was no answer.
    static let usersTimeout: Duration = .seconds(1)

    /// The recording in progress, or nil if the next connection to the cluster begins a new one.
    private var recording: Recording?
    /// The newest snapshot of the current recording, or nil if the newest state cannot be restored from that snapshot.
    private var newest: BackupHeader?
    /// The oldest snapshot with the same users and leases as the newest one. The remote store needs this snapshot or a
    /// later one.
    private var sufficient: BackupName?
    /// Identifies the last file that holds newer users than the snapshot `sufficient`, if those users were saved
    /// without their snapshot. Otherwise the set is empty.
    private var usersMark: Set<ChainLink> = []
    /// The cluster's auth revision when the backup last asked for it.
    private var users: UsersVersion?
    /// Whether the last recording ended before it wrote a file. A new recording normally starts its watch a few
    /// revisions back. In this case it does not, because old releases of etcd omit compacted deletions from a watch.
    private var hasBrokenAtOnce: Bool = false
    /// Whether this process has stored a snapshot, or any file that follows a snapshot.
    private var hasBegun: Bool = false
    private var stream: ChangeStream = ChangeStream(after: 1)
    private var leases: LeaseCache = LeaseCache()
    /// The revision that a periodic poll of the member returned, and the time of that poll. Once the revision is on
    /// disk, the metric for the backup's age counts from that time.
    private var awaited: (revision: Int64, instant: ContinuousClock.Instant)?
    /// The oldest poll of the member whose revision is not on disk yet. Once it is, the poll's time moves to
    /// `confirmed`, the last time at which the backup had all writes.
    private var probed: (revision: Int64, time: Int64, witnessed: Int64)?
    private var confirmed: (time: Int64, witnessed: Int64) = (0, 0)
    private var usersAskedAt: ContinuousClock.Instant = .now
    /// The instant since which requests for the auth revision have failed, or nil if the last one succeeded.
    private var usersMissedAt: ContinuousClock.Instant?
    private let writer: BackupWriter
    private let clock: BackupClock
    private let status: BackupStatus
    private let copy: RemoteCopy?
    private let recipients: UInt32

    init(_ writer: BackupWriter, _ clock: BackupClock, _ status: BackupStatus, copy: RemoteCopy?, recipients: UInt32)
        throws
    {
        self.writer = writer
        self.clock = clock
        self.status = status
        self.copy = copy
        self.recipients = recipients
        do {
            guard let end = try writer.end() else { return }
            guard end.position.recipients == recipients else {
                status.log("beginning a new history: the recipients have changed")
                return
            }
            recording = Recording(continuing: end)
            for beat in writer.heartbeats where beat.history == end.history {
                confirmed = (beat.confirmed, beat.witnessed)
            }
            guard let snapshot = end.snapshot else { return }
            newest = snapshot
            sufficient = snapshot.name
            let now: BackupClock.Reading = clock.read()
            let age: Int64 = max(now.time - snapshot.position.time, now.runTime - snapshot.position.runTime)
            status.update {
                $0.revision = end.position.revision
                // If the clock is behind the last recorded time, the snapshot's age is unknown.
                $0.snapshotAt = now.time < end.position.time ? nil : .now - .milliseconds(age)
            }
        } catch let damage as BackupDamage {
            status.log("beginning a new history: \(damage)")
        }
    }

    /// The start time of the current recording, which also serves as its ID.
    var history: Int64? { recording?.history }
    var durable: BackupPosition { recording?.durable ?? BackupPosition() }

    /// The files that the remote store must have to restore the same newest state as the local directory.
    var reach: CopyState.RestorableState? {
        guard let history, let snapshot = newest?.name ?? sufficient else { return nil }
        return CopyState.RestorableState(
            history: history, revision: durable.revision, snapshot: snapshot,
            marks: snapshot == sufficient ? usersMark : [])
    }

    /// The newest snapshot, or nil if another one is needed because later writes were saved without the TTL of their
    /// lease.
    var snapshot: BackupHeader? { newest.flatMap { $0.position.revision >= durable.lacksLeasesAt ? $0 : nil } }

    /// Continues the current recording, or begins a new one if the cluster does not match what is recorded.
    /// - Returns: the revision from which to watch.
    func begin(at head: ClusterHead, compacted: Int64) throws -> Int64 {
        if recording?.hasFiles == true {
            do { stream = try ChangeStream(continuing: durable, in: head, compacted: compacted) } catch {
                endHistory(error)
            }
        }
        if recording?.hasFiles != true {
            // A new recording begins a few revisions back. Their checksums can later identify the cluster even if it
            // stays idle.
            let lead: Int64 = hasBrokenAtOnce ? 0 : Int64(ChangeBatch.overlap)
            let revision: Int64 = max(1, head.revision - lead, min(compacted, head.revision))
            let start: Int64 = try writer.nextHistory(at: clock.read().time)
            recording = Recording(history: start, of: head, after: revision, recipients: recipients)
            stream = ChangeStream(after: revision)
        }
        recording?.rewind(for: head, confirmed: confirmed.time)
        if recording?.doubtsUsers == true { newest?.position.users = UsersVersion() }
        awaited = nil
        probed = nil
        usersMissedAt = nil
        leases = LeaseCache()
        return stream.next
    }

    func endHistory(_ cause: HistoryBreak) {
        hasBrokenAtOnce = recording?.hasFiles != true
        if !hasBrokenAtOnce { status.log("beginning a new history: \(cause.reason)") }
        beat(isFinal: true)
        recording = nil
        newest = nil
        sufficient = nil
        usersMark = []
        confirmed = (0, 0)
    }

    /// Rewrites the heartbeat file, which shows that the backup is alive. A failure does not stop the recording.
    func beat(isFinal: Bool = false) {
        guard let recording, recording.hasFiles else { return }
        var beat = Heartbeat(history: recording.history, at: durable, time: clock.read().time)
        beat.isFinal = isFinal
        beat.confirmed = confirmed.time
        beat.witnessed = confirmed.witnessed
        beat.position.users = recording.users
        do { try writer.renew(beat) } catch { status.failed("cannot write the heartbeat: \(error)") }
        copy?.heartbeats.signal()
    }

    /// The revision that the watch must deliver next. After a reconnection it is one that is recorded already.
    var next: Int64 { stream.next }

    /// Whether the member is proven to continue what was recorded before, and all revisions up to `revision` are on
    /// disk.
    func isDurable(_ revision: Int64) -> Bool { stream.isProven && durable.revision >= revision }

    /// Reads the clocks. Returns the wall-clock time to record for data that arrives now, the total time that the
    /// backup has run, and the number of clock jumps so far.
    @discardableResult func stamp() -> (time: Int64, runTime: Int64, steps: Int) {
        let reading: BackupClock.Reading = clock.read()
        let stamped: (time: Int64, step: ClockStep?)? = recording?.stamp(reading)
        if let step = stamped?.step { status.log("warning: \(step)") }
        let now = stamped?.time ?? reading.time
        // These are the times of earlier polls of the member. After the clock is set back, such a poll would seem later
        // than new writes, and a restore would conclude that the cluster was rolled back. So times in the future are
        // dropped.
        if confirmed.time > now { confirmed.time = 0 }
        if probed?.time ?? 0 > now { probed = nil }
        return (now, reading.runTime, recording?.steps ?? 0)
    }

    func take(_ events: [Data], isFragment: Bool, from source: BackupSource) async throws {
        let now: Int64 = stamp().time
        try stream.take(events, isFragment: isFragment) { recording?.append($0, at: now) }
        if recording?.openBytes ?? 0 >= Self.batchBytes { try await flush(asking: source) }
        while recording?.sealed.count ?? 0 >= Self.sealedLimit {
            try await writeSealed(asking: source)
            try await Task.sleep(for: .milliseconds(10))
        }
    }

    /// Writes the file that holds a snapshot's position, users and leases, after all changes received so far. Waits
    /// until that file is durable.
    func mark(_ snapshot: (tail: [UInt8], time: Int64), with state: MarkedState, asking source: BackupSource)
        async throws -> ChainLink
    {
        let now: Int64 = stamp().time
        guard let link = recording?.mark(snapshot, with: state, at: now) else {
            throw OperationError("its history has ended")
        }
        while true {
            try await writeSealed(asking: source)
            if recording?.sealed.contains(where: { $0.batch.position.chain == link.after }) != true { return link }
            try await Task.sleep(for: .milliseconds(10))
        }
    }

    /// Records the result of a probe, a poll of the member's revision that was sent at `instant`.
    func observe(_ head: ClusterHead, at instant: ContinuousClock.Instant) {
        guard stream.isProven else { return }
        recording?.observe(raftIndex: head.raftIndex)
        if let fork = copy?.predecessor, fork.history == history { recording?.record(predecessor: fork.fingerprint) }
        if let conflicts = copy?.conflictingContacts { recording?.record(conflicts: conflicts) }
        if let usersMissedAt, usersMissedAt < instant { missUsers(isClusterUp: true) }
        let asked = max(0, clock.read().time - Int64((.now - instant) / .milliseconds(1)) - 2)
        probed = probed ?? (head.revision, asked, status.figures.remote?.newestForeign ?? 0)
        awaited = awaited ?? (head.revision, instant)
        report()
    }

    func observe(_ users: UsersVersion?) {
        guard stream.isProven else { return }
        self.users = users
        usersAskedAt = .now
        usersMissedAt = nil
        let now = stamp().time
        recording?.observe(users, at: now)
    }

    func missUsers(isClusterUp: Bool) {
        guard stream.isProven else { return }
        usersMissedAt = usersMissedAt ?? .now
        let now = stamp().time
        recording?.missUsers(isClusterUp: isClusterUp, at: now)
    }

    private func askForUsers(_ source: BackupSource) async {
        usersAskedAt = .now
        do { observe(try await source.users(within: Self.usersTimeout)) } catch {
            missUsers(isClusterUp: ContinuousBackup.isRejection(error))
        }
    }

    func recordLineage(of snapshot: BackupPosition) {
        recording?.record(snapshot.origin, isLineageChecked: snapshot.isLineageChecked)
    }

    func published(_ header: BackupHeader) {
        if snapshot?.position.users != header.position.users {
            sufficient = header.name
            usersMark = []
        }
        newest = header
        hasBegun = true
        let age: Int64 = clock.runTime() - header.position.runTime
        status.update { $0.snapshotAt = .now - .milliseconds(age) }
        report()
    }

    /// Notes that new users were saved in the file that `link` identifies, and that the snapshot they came from was not
    /// kept.
    func marked(_ users: UsersVersion, at link: ChainLink) {
        newest?.position.users = users
        sufficient = newest?.name
        usersMark = [link]
        report()
    }

    /// Throws if a disk error keeps this process from storing its first files. Retrying would hide that there is no
    /// backup at all.
    func giveUpUnlessBegun(after error: any Error) throws(UnusableDirectory) {
        let cause: DiskError? = if case BoltError.disk(let cause) = error { cause } else { error as? DiskError }
        guard !hasBegun, let cause else { return }
        // A full disk is not fatal if the directory has older snapshots, because their expiry may still free space.
        if cause.reason == .noSpace,
            (try? writer.location.timelines())?.contains(where: { !$0.snapshots.isEmpty }) == true
        {
            return
        }
        throw UnusableDirectory(
            description: "cannot store the first files of the backup in \(writer.directory): \(cause)")
    }

    /// Makes the metrics show that the newest state cannot be restored, until the next snapshot is stored.
    func distrust() {
        newest = nil
        status.update {
            $0.completeAt = nil
            $0.verifiedAt = nil
            $0.revision = 0
        }
    }

    /// Writes all received changes to disk, with the auth revision and the TTLs of their leases.
    func flush(asking source: BackupSource) async throws {
        let isDue = usersMissedAt != nil || .now - usersAskedAt > SnapshotSchedule.usersInterval + Self.usersTimeout
        if isDue || recording?.openBytes ?? 0 > 0 { await askForUsers(source) }
        seal()
        try await writeSealed(asking: source)
    }

    private func writeSealed(asking source: BackupSource) async throws {
        while let first = recording?.sealed.first(where: { $0.timesToLive == nil && !$0.isAsked })?.batch {
            update(first) { $0.isAsked = true }
            defer { update(first) { $0.isAsked = false } }
            let unknown: [Int64] = leases.unknown(among: first.leases)
            let known: [Int64: Int64] = leases.known(among: first.leases)
            let (found, failure) = await source.timesToLive(of: unknown)
            if let failure { throw failure }
            leases.learn(found)
            update(first) { $0.timesToLive = known.merging(found) { $1 } }
        }
        try write()
    }

    private func update(_ batch: ChangeBatch, _ change: (inout Recording.Pending) -> Void) {
        guard let place = recording?.sealed.firstIndex(where: { $0.batch.position.chain == batch.position.chain }),
            var pending = recording?.sealed[place]
        else { return }
        change(&pending)
        recording?.sealed[place] = pending
    }

    /// Flushes after the watch has ended. The cluster may be gone, so changes are written even without their TTLs.
    func flushLast(asking source: BackupSource) async throws {
        await Task { await askForUsers(source) }.value
        seal()
        var sealed: [Recording.Pending] = recording?.sealed ?? []
        let wanted: Set<Int64> = Set(sealed.filter { $0.timesToLive == nil }.flatMap(\.batch.leases))
        // The lookup of lease TTLs runs in a new task, because the current task may have been cancelled.
        let found = await Task { await source.timesToLive(of: Array(wanted), until: .now + Self.lastLookupTimeout) }
            .value
            .found
        var lacksAt: Int64 = durable.lacksLeasesAt
        for place in sealed.indices {
            if sealed[place].timesToLive == nil {
                sealed[place].timesToLive = leases.known(among: wanted).merging(found) { $1 }
                if sealed[place].batch.leases.contains(where: { sealed[place].timesToLive?[$0] == nil }) {
                    lacksAt = sealed[place].batch.position.revision
                    status.failed("no answer about leases up to revision \(lacksAt); a snapshot will have them")
                }
            }
            sealed[place].batch.position.lacksLeasesAt = lacksAt
        }
        recording?.sealed = sealed
        try write()
    }

    private func seal() {
        stamp()
        recording?.seal()
    }

    /// Writes the queued batches in order, up to the first one that still waits for the TTLs of its leases.
    private func write() throws {
        while try recording?.writeNext(with: writer) != nil {
            if newest != nil { hasBegun = true }
            // A new auth revision or `origin` is copied to the backup's heartbeat file at once, so that a restore still
            // sees it if the last files are lost.
            let last = writer.heartbeats.last { $0.history == history }?.position
            if last?.origin != durable.origin || last?.users ?? durable.users < durable.users { beat() }
            copy?.wake()
        }
        report()
    }

    /// Updates the metrics. Changes count only once there is a snapshot to restore them onto.
    private func report() {
        if let answer = probed, answer.revision <= durable.revision {
            confirmed = (answer.time, answer.witnessed)
            probed = nil
        }
        guard snapshot != nil, !durable.usersCheck.isInDoubt, let history, let sufficient else { return }
        let reached: (revision: Int64, instant: ContinuousClock.Instant)? = awaited.flatMap {
            $0.revision <= durable.revision && (users == nil || users == snapshot?.position.users) ? $0 : nil
        }
        if reached != nil { awaited = nil }
        status.update { [revision = durable.revision, usersMark] in
            $0.revision = revision
            guard let reached else { return }
            $0.completeAt = reached.instant
            $0.remote?.mark(
                .init(history: history, revision: reached.revision, snapshot: sufficient, marks: usersMark),
                at: reached.instant)
        }
    }
}

/// Caches the granted TTLs of leases, for batches with too many leases to look up each time.
private struct LeaseCache {
    private static let many: Int = 256
    /// The cache is dropped after this time, since a client may grant the same ID again with another TTL.
    private static let duration: Duration = .seconds(60)

    private var seconds: [Int64: Int64] = [:]
    private var since: ContinuousClock.Instant = .now

    mutating func unknown(among leases: Set<Int64>) -> [Int64] {
        if .now - since > Self.duration { self = LeaseCache() }
        return leases.filter { leases.count <= Self.many || seconds[$0] == nil }.sorted()
    }

    func known(among leases: Set<Int64>) -> [Int64: Int64] { leases.reduce(into: [:]) { $0[$1] = seconds[$1] } }

    mutating func learn(_ found: [Int64: Int64]) {
        for (lease, granted) in found { seconds[lease] = granted > 0 ? granted : nil }
    }
}
