package import Base
internal import MartletAdmission
internal import MartletApply
package import MartletBackend
internal import MartletEtcdProto
internal import MartletMVCC
internal import Platform
internal import RaftCore

/// A client's request for a copy, or a hash, of the backend file.
package struct BackendCopyOrder: Sendable {
    let id: PendingID
    /// The backend file is copied only once it holds the effects of the log entry with this index.
    package var index: LogIndex
    package var storageVersion: String
    /// Whether the client wants only the file's hash. The hash needs no copy, because it is computed from the file's
    /// last committed version.
    package var isToHash = false
    /// From this time on, the request fails if the disk is full and the backend file still lacks the entry at `index`.
    var fullDiskDeadline = Instant(nanoseconds: 0)
}

/// The backend thread's report that it has committed a batch.
package struct BackendCompletion: Sendable {
    package var result: CommitResult
    package var seconds: Double
    /// Readers that keep much of the file from being reused.
    package var longReaders: [BackendFile.LongReader] = []
    /// The number of open readers of the file.
    package var openReaders = 0

    package init(result: CommitResult, seconds: Double) {
        self.result = result
        self.seconds = seconds
    }
}

/// Decides when the applied state is committed to the backend file, and tracks the copies of that file that clients
/// wait for.
struct BackendCommits {
    private var copies: [BackendCopyOrder] = []
    /// The number of copies that the backend thread has been asked for and has not reported yet.
    private var copiesInFlight = 0
    var schedule: CheckpointSchedule
    var backfill: BackfillSchedule = BackfillSchedule()
    private var cycles: CompactionCycles
    private var nextReaderReport: Instant
    /// A batch of changes for the backend file that waits until its entries are durable in the WAL, because the file
    /// must not be ahead of the WAL.
    private var held: (batch: CommitBatch, sequence: UInt64)?
    /// Whether the backend file is to be copied as a snapshot for peers. A commit that is waiting for the WAL goes
    /// first.
    var copiesDatabase = false
    /// Whether the running commit will never end, because it needs a damaged page. Commits resume only with a new file.
    var isAbandoned: Bool = false
    /// When the running commit began, and how long it must last before it is next logged as stalled.
    private var running: (since: Instant, nextReport: Duration)?

    init(_ configuration: MemberConfiguration, now: Instant) {
        schedule = CheckpointSchedule(configuration)
        cycles = CompactionCycles(now: now)
        nextReaderReport = now
    }

    /// Tells the backend how much free space to keep in its file. On a full disk it keeps none.
    mutating func planFreeSpace(isDiskFull: Bool, _ context: MemberContext) {
        if isDiskFull { cycles = CompactionCycles(now: context.now) }
        context.applier.backend.headroom = cycles.headroom(
            compacted: context.applier.store.compactRevision, at: context.now)
    }

    /// Returns whether the applied changes should be committed to the backend file now.
    /// - Parameters:
    ///   - entryBytes: The memory of the entries applied since the last commit began. Even entries that change nothing
    ///     count.
    ///   - isUrgent: Whether another part of the member needs the commit soon.
    mutating func isDue(entryBytes: Int, isUrgent: Bool, _ context: MemberContext) -> Bool {
        let backend: BufferedBackend = context.applier.backend
        guard backend.hasChanges else {
            schedule.update(nil, at: context.now)
            return backfill.dueBytes > 0
        }
        // Freeing space is urgent: a compaction's space counts as free only after a commit, and the file shrinks by one
        // step with each commit.
        let freesSpace: Bool = context.applier.store.hasUnwrittenRemoval || backend.isReclaiming
        schedule.update(
            CheckpointSchedule.Gathered(
                bytes: max(backend.pendingBytes, entryBytes),
                isUrgent: isUrgent || freesSpace || backend.hasPendingSettings), at: context.now)
        return backfill.dueBytes > 0 || schedule.due.map { $0 <= context.now } ?? false
    }

    /// Returns the time of the next backend commit, or nil if none is planned or it is overdue. An overdue commit needs
    /// no timer. It waits for another commit or for a new file, and either wakes the member with an event.
    func nextCommit(after now: Instant) -> Instant? { schedule.due.flatMap { $0 > now ? $0 : nil } }

    /// Begins a commit of everything that is applied.
    /// - Returns: False if nothing has changed, or another commit is running.
    mutating func begin(_ context: MemberContext) -> Bool {
        guard let batch = context.applier.backend.freeze(backfillBytes: backfill.dueBytes) else { return false }
        backfill.commitBegan()
        schedule.began()
        cycles.wrote(batch.byteCount)
        held = (batch, context.configuration.has(.commitAheadOfLog) ? 0 : context.node.sequenceOfApplied)
        return true
    }

    /// Hands the waiting batch of changes to the backend thread once its entries are durable in the WAL. A requested
    /// copy of the file for peers follows it.
    mutating func release(into output: inout MemberOutput, _ context: MemberContext) {
        if let (batch, sequence) = held {
            guard context.node.isDurable(sequence) else { return }
            output.commit = batch
            held = nil
            running = (context.now, WALStallDetector.slow)
        }
        output.copiesDatabase = exchange(&copiesDatabase, with: false)
    }

    /// Takes the batch of changes that waits for the WAL, at shutdown. The caller must make the WAL durable before it
    /// commits the batch.
    mutating func takeHeld() -> CommitBatch? { held.take()?.batch }

    /// Returns how long the backend thread has been working on its commit, or zero if none is running.
    func stall(at now: Instant) -> Duration { running.map { now - $0.since } ?? .zero }

    /// Logs a commit that hangs: after a second, then each time the stall has doubled.
    mutating func reportStall(_ context: MemberContext) {
        let stall = stall(at: context.now)
        guard let next = running?.nextReport, stall >= next else { return }
        running?.nextReport = stall * 2
        context.log(
            .warn, "the disk does not finish a commit of the backend",
            ["path": context.configuration.backendPath, "stalled-for": "\(stall.inSeconds)s"])
    }

    mutating func abandon(_ context: MemberContext) {
        running = nil
        isAbandoned = true
        context.log(
            .error, "the damaged database takes no more commits; changes stay in the WAL and in memory",
            ["path": context.configuration.backendPath])
    }

    mutating func committed(_ completion: BackendCompletion, _ context: MemberContext) {
        running = nil
        assert(completion.longReaders.count <= completion.openReaders, "a reader that has closed the file holds pages")
        context.metrics.backendCommit.observe(completion.seconds)
        context.metrics.openReadTransactions = completion.openReaders
        context.applier.backend.committed(completion.result)
        backfill.commitEnded(context)
        guard !completion.longReaders.isEmpty, context.now >= nextReaderReport else { return }
        nextReaderReport = context.now + MemberLimits.readerReportInterval
        for reader in completion.longReaders {
            context.log(
                .warn, "a long read keeps pages of the backend from being reused",
                [
                    "reader": reader.name, "versions-behind": "\(reader.versionsBehind)",
                    "held-bytes": "\(reader.pinnedBytes)",
                ])
        }
    }

    // MARK: Copies

    /// Whether a client's request for a copy or hash of the backend file waits for the next commit.
    var awaitsCommit: Bool { !copies.isEmpty }

    /// Queues a client's request for a copy or the hash of the backend file. It is served once the file holds
    /// everything applied so far.
    mutating func requestCopy(
        for address: RequestToken, of caller: Caller?, toHash: Bool, _ context: MemberContext
    ) throws(EtcdError) {
        guard copies.count + copiesInFlight < ClientLimits.awaitedCopies else { throw context.refusal(.maintenance) }
        let id = context.pending.insert(
            PendingRequest(address, .checkpoint, body: toHash ? .hash : .snapshot, caller: caller))
        copies.append(
            BackendCopyOrder(
                id: id, index: context.applier.backend.consistentIndex,
                storageVersion: context.storageVersion, isToHash: toHash,
                fullDiskDeadline: context.now + DiskSpace.retryInterval * 2))
    }

    /// Returns the clients' requests for copies of the backend file that can be served now, and answers those for its
    /// hash. Refuses a request if a full disk keeps the file from catching up.
    mutating func takeCopies(isDiskFull: Bool, _ context: MemberContext) -> [BackendCopyOrder] {
        guard !copies.isEmpty else { return [] }
        if context.hasDamagedPage {
            refuseCopies(context.damagedPageError, context)
            return []
        }
        let committed = context.applier.backend.committedIndex
        func isDecided(_ order: BackendCopyOrder) -> Bool {
            order.index <= committed || isDiskFull && context.now >= order.fullDiskDeadline
        }
        var ready: [BackendCopyOrder] = []
        for order in copies where isDecided(order) {
            if order.index > committed {
                context.refuse(order.id, .fileBehindOnFullDisk)
            } else if order.isToHash {
                answerHash(order, context)
            } else {
                context.pending.move(order.id, to: .fileCopy)
                ready.append(order)
            }
        }
        copies.removeAll(where: isDecided)
        copiesInFlight += ready.count
        let backend = context.applier.backend
        assert(copies.allSatisfy { $0.index <= backend.consistentIndex }, "a copy waits for what is not applied")
        assert(copies.count + copiesInFlight <= ClientLimits.awaitedCopies, "more copies than clients may wait for")
        return ready
    }

    /// Answers a request for the file's hash. Hashing a large file takes seconds, so the receiver of the response does
    /// it on a separate thread.
    private func answerHash(_ order: BackendCopyOrder, _ context: MemberContext) {
        guard let request = context.resume(order.id) else { return }
        let version = context.applier.backend.committedVersion
        let header = context.currentHeader
        context.responses.answer(request.address) { () throws(EtcdError) in
            do throws(BackendError) { return try version.hashResponse(header) } catch {
                throw EtcdError(.internal, "martlet: cannot hash the backend: \(error)")
            }
        }
    }

    mutating func copied(
        _ copy: Result<BackendCopy, BackendError>, for order: BackendCopyOrder, _ context: MemberContext
    ) {
        precondition(copiesInFlight > 0, "a copy that was not requested")
        assert(!order.isToHash, "a hash needs no copy of the file")
        copiesInFlight -= 1
        switch copy {
        case .success(let copy):
            guard let request = context.resume(order.id) else { return copy.close() }
            context.responses.answer(
                request.address, with: BackendSnapshot(copy: copy, storageVersion: order.storageVersion))
        case .failure(let error):
            context.refuse(order.id, EtcdError(.internal, "martlet: cannot copy the backend: \(error)"))
        }
    }

    /// Gives up a copy from `takeCopies` that the backend thread will not make, and returns its client if that waits.
    mutating func abandonCopy(_ order: BackendCopyOrder, _ context: MemberContext) -> RequestToken? {
        copiesInFlight -= 1
        return context.pending.remove(order.id)?.address
    }

    /// Refuses the requests that wait for a commit, because the backend file is damaged or its disk is stalled.
    mutating func refuseCopies(_ error: EtcdError, _ context: MemberContext) {
        for order in exchange(&copies, with: []) { context.refuse(order.id, error) }
    }

    mutating func keep(where isWaiting: (PendingID) -> Bool) { copies.removeAll { !isWaiting($0.id) } }
}
