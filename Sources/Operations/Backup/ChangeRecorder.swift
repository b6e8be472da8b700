internal import Base
internal import FoundationEssentials
internal import MartletOperations
internal import MartletPlatformLinux
internal import Platform

/// Owns the end of the current history: takes a watch's responses and writes them as files.
///
/// Invariants: `durable`, the sealed batches and the open one follow each other without a gap; a revision is in a batch
/// only if the stream has proven that it continues the history.
actor ChangeRecorder {
    /// A batch of this size is written at once, and the watch waits for that.
    private static let batchBytes: Int = 4 << 20
    /// How long changes wait for the times to live of their leases.
    private static let leasePatience: Duration = .milliseconds(400)
    /// A client may grant an ID again, with another time to live.
    private static let leaseMemory: Duration = .seconds(60)

    /// The start of the current history; nil if the next connection begins a new one.
    private(set) var history: Int64?
    private(set) var durable: BackupPosition = BackupPosition()
    /// The newest snapshot of the current history.
    private(set) var snapshot: BackupHeader?
    private var hasFiles: Bool = false
    /// Older releases of etcd skip deletions at the compaction revision, and would do so again.
    private var hasBrokenAtOnce: Bool = false
    private var sealed: [ChangeBatch] = []
    private var open: ChangeBatch = ChangeBatch(after: BackupPosition())
    private var stream: ChangeStream = ChangeStream(after: 1)
    private var timesToLive: [Int64: Int64] = [:]
    private var leasesSince: ContinuousClock.Instant = .now
    /// The oldest revision of the cluster that is not durable yet, and when the cluster was asked.
    private var awaited: (revision: Int64, time: Int64)?
    private let writer: BackupWriter
    private let status: BackupStatus

    init(_ writer: BackupWriter, _ status: BackupStatus) throws {
        (self.writer, self.status) = (writer, status)
        do {
            guard let end = try writer.end() else { return }
            (history, durable, snapshot, hasFiles) = (end.history, end.position, end.snapshot, true)
            guard let snapshot = end.snapshot else { return }
            status.update {
                ($0.revision, $0.snapshotTime) = (end.position.revision, snapshot.position.time)
                $0.completeAt = max(end.position.time, snapshot.position.time)
            }
        } catch let damage as BackupDamage {
            status.log("beginning a new history: \(damage)")
        }
    }

    /// Prepares for a new watch.
    /// - Returns: the revision at which that begins.
    func begin(at head: ClusterHead, compacted: Int64) throws -> Int64 {
        if hasFiles {
            do { stream = try ChangeStream(continuing: durable, in: head, compacted: compacted) } catch {
                endHistory(error)
            }
        }
        if !hasFiles {
            history = try writer.nextHistory(at: LinuxClock().unixMilliseconds())
            durable = BackupPosition()
            (durable.clusterID, durable.raftIndex) = (head.clusterID, head.raftIndex)
            // A little earlier than needed, so that even a quiet cluster can be recognised later.
            let lead: Int64 = hasBrokenAtOnce ? 0 : Int64(ChangeBatch.overlap)
            durable.revision = max(1, head.revision - lead, min(compacted, head.revision))
            stream = ChangeStream(after: durable.revision)
        }
        (sealed, open, awaited, timesToLive) = ([], ChangeBatch(after: durable), nil, [:])
        return stream.next
    }

    func endHistory(_ cause: HistoryBreak) {
        if hasFiles { status.log("beginning a new history: \(cause.reason)") }
        hasBrokenAtOnce = !hasFiles
        (history, snapshot, hasFiles) = (nil, nil, false)
    }

    /// The revision that the watch has to deliver next; one that it repeats, perhaps.
    var next: Int64 { stream.next }

    /// Whether the member is known to continue the history, and all up to `revision` is on the disk.
    func isDurable(_ revision: Int64) -> Bool { stream.isProven && durable.revision >= revision }

    func take(_ events: [Data], isFragment: Bool, from source: BackupSource) async throws {
        let now: Int64 = LinuxClock().unixMilliseconds()
        try stream.take(events, isFragment: isFragment) { open.append($0, at: now) }
        if open.byteCount >= Self.batchBytes { try await flush(asking: source) }
    }

    /// - Parameter time: when the member was asked.
    func observe(_ head: ClusterHead, at time: Int64) {
        guard stream.isProven else { return }
        open.position.raftIndex = max(open.position.raftIndex, head.raftIndex)
        if open.isEmpty, sealed.isEmpty { durable.raftIndex = open.position.raftIndex }
        awaited = awaited ?? (head.revision, time)
        report()
    }

    func published(_ header: BackupHeader) {
        (snapshot, hasFiles) = (header, true)
        status.update {
            $0.snapshotTime = header.position.time
            $0.completeAt = max($0.completeAt ?? 0, header.position.time)
        }
        report()
    }

    /// Makes all that has been received durable.
    /// - Parameter source: nil if there is no member to ask about leases.
    func flush(asking source: BackupSource?) async throws {
        if .now - leasesSince > Self.leaseMemory, sealed.isEmpty { (timesToLive, leasesSince) = ([:], .now) }
        let unknown: [Int64] = open.leases.filter { timesToLive[$0] == nil }
        let last: Int64 = open.position.revision
        if !open.isEmpty {
            sealed.append(open)
            open = ChangeBatch(after: open.position)
        }
        if let source, !unknown.isEmpty {
            let found: [Int64: Int64] = await source.timesToLive(of: unknown, within: Self.leasePatience)
            timesToLive.merge(found) { $1 }
        }
        // Another flush may have written some of them meanwhile.
        while let history, let batch = sealed.first, batch.position.revision <= last {
            try writer.write(batch, timesToLive: timesToLive, history: history)
            sealed.removeFirst()
            (durable, hasFiles) = (batch.position, true)
        }
        report()
    }

    /// Changes without a snapshot restore nothing.
    private func report() {
        guard snapshot != nil else { return }
        let reached: (revision: Int64, time: Int64)? = awaited.flatMap { $0.revision <= durable.revision ? $0 : nil }
        if reached != nil { awaited = nil }
        status.update { [revision = durable.revision] in
            $0.revision = revision
            if let reached { $0.completeAt = max($0.completeAt ?? 0, reached.time) }
        }
    }
}
