internal import Base
internal import MartletApply
internal import MartletBackend
internal import MartletEtcdProto
internal import MartletMVCC
internal import Platform

/// Removes the history of compacted revisions in small batches, and proposes automatic compactions as
/// `--auto-compaction-retention` demands.
struct Compaction {
    /// The work that a compaction may do for each row that clients write. A row costs up to three units, to sort, hash
    /// and remove it. Six units thus let the compaction process twice as many rows as are written.
    private static let unitsPerRow: Int = 6

    /// The pending responses to physical compactions, ascending by revision. Each waits until the history is gone from
    /// the backend file. Until then a crash would restore that history, and a backup would contain it.
    private var waiting: [(revision: Int64, id: PendingID, message: [UInt8])] = []
    /// The start of the current removal of history, and the store's count of removed rows at that time.
    private var begun: (time: Instant, removedRows: Int)?
    private var automatic: AutoCompactor?
    private var nextSlice: Instant

    init(_ configuration: MemberConfiguration, now: Instant) {
        automatic = configuration.historyRetention.map { AutoCompactor($0, now: now) }
        nextSlice = now
    }

    /// Whether the response to a physical compaction waits for the next commit to the backend file.
    func awaitsCommit(_ context: MemberContext) -> Bool {
        !waiting.isEmpty && context.applier.store.hasUnwrittenRemoval
    }

    /// Returns the time at which the next batch of history is to be removed, or nil while no history is being removed.
    func due(_ context: MemberContext) -> Instant? { context.applier.store.isCompacting ? nextSlice : nil }

    /// Holds the response to an applied physical compaction until the history is gone from the file.
    mutating func applied(answering address: RequestToken, with message: [UInt8], _ context: MemberContext) {
        assert(!message.isEmpty, "the response to a compaction lacks its header")
        let id = context.pending.insert(PendingRequest(address, .compaction))
        waiting.append((context.applier.store.compactRevision, id, message))
    }

    /// Removes a batch of compacted history after each pause, and further batches in proportion to the latest writes.
    /// - Parameters:
    ///   - ranges: The reads in progress. Those that need the history delay its removal; no new read can need it.
    ///   - isAwaited: Whether a defragmentation waits for the removal.
    ///   - isUrgent: Whether the space is needed now. Only then is a client that is still reading cut off.
    mutating func removeHistory(
        behind ranges: inout RangeReads, at pace: Pace, isAwaited: Bool, isUrgent: Bool, _ context: MemberContext
    ) {
        let store = context.applier.store
        guard store.isCompacting else { return }
        var slices: Int = pace.slices(of: context.configuration.compactionSlice, unitsPerRow: Self.unitsPerRow)
        if context.configuration.has(.compactWithoutPace) { slices = 0 }
        if context.now >= nextSlice {
            nextSlice = context.now + context.configuration.compactionPause
            slices += 1
        }
        while slices > 0, store.isCompacting,
            removeSlice(behind: &ranges, isAwaited: isAwaited, isUrgent: isUrgent, context)
        {
            slices -= 1
        }
    }

    /// Removes one batch of compacted history, and returns false if the removal has to wait.
    private mutating func removeSlice(
        behind ranges: inout RangeReads, isAwaited: Bool, isUrgent: Bool, _ context: MemberContext
    ) -> Bool {
        let store = context.applier.store
        let begun = begun ?? (time: context.now, removedRows: store.counters.compactedRows)
        self.begun = begun
        if let revision = store.compactingRevision, !context.configuration.has(.compactPastReader) {
            let isAwaited: Bool = isAwaited || !waiting.isEmpty
            if isUrgent || isAwaited || context.now - begun.time >= MemberLimits.pinDuration {
                let idleTimeout: Duration = isAwaited ? MemberLimits.awaitedPinDuration : MemberLimits.pinDuration
                ranges.revokePins(before: revision, idleTimeout: isUrgent ? .zero : idleTimeout, context)
            }
            if ranges.needsHistory(before: revision) { return false }
        }
        if store.backend.hasEnoughRemovals { return false }
        do throws(StoreError) {
            guard case .finished(let revision) = try store.compactStep(limit: context.configuration.compactionSlice)
            else { return true }
            let took: Duration = context.now - begun.time
            logEnd(at: revision, took: took, rows: store.counters.compactedRows - begun.removedRows, context)
            context.metrics.compactionTotal.observe(took.inSeconds * 1e3)
            context.metrics.lastCompaction = Double(context.time.unixMilliseconds) / 1e3
            self.begun = nil
            return true
        } catch {
            _ = context.clientError(error)
            return false
        }
    }

    /// Logs the end of a compaction with etcd's message and fields, which operators' scripts read.
    private func logEnd(at revision: Int64, took: Duration, rows: Int, _ context: MemberContext) {
        var line: LogLine = LogLine(.info, "finished scheduled compaction", ["took": GoDuration.format(took)])
        line.add("compact-revision", number: revision)
        line.add("number-of-keys-compacted", number: rows)
        // Hashing reads the whole store, so a compaction computes a hash only if a corruption check needs one.
        if let hash = context.applier.store.compactionHashes.last, hash.revision == revision {
            line.add("hash", number: hash.hash)
        }
        let sizes = context.applier.backend.expectedSizes
        line.addDatabaseSize(sizes.size, inUse: sizes.inUse)
        context.lines.append(line)
    }

    /// Proposes the automatic compaction that is due. If it is lost or refused, a later one makes up for it.
    mutating func proposeDue(_ context: MemberContext) {
        let store = context.applier.store
        let revision = store.currentRevision
        guard let target = automatic?.due(at: context.now, revision: revision, isLeader: context.node.isLeader),
            target > store.compactRevision
        else { return }
        context.log(.info, "starting auto compaction", ["revision": "\(target)", "current-rev": "\(revision)"])
        var request: [UInt8] = []
        Wire.appendVarintField(1, UInt64(target), to: &request)
        context.proposeAsLeader([(.compaction, request)])
    }

    /// Answers, after a backend commit, the physical compactions whose history is now gone from the file.
    mutating func committed(_ context: MemberContext) {
        let removed = context.applier.store.removedRevision
        let done = waiting.prefix { $0.revision <= removed }
        for (_, id, message) in done {
            if let request = context.resume(id) { context.responses.answer(request.address, with: message[...]) }
        }
        waiting.removeFirst(done.count)
    }

    mutating func keep(where isWaiting: (PendingID) -> Bool) { waiting.removeAll { !isWaiting($0.id) } }

    /// Refuses the physical compactions, because their history will not be removed from the current backend file.
    mutating func abandon(_ error: EtcdError, _ context: MemberContext) {
        for (_, id, _) in waiting { context.refuse(id, error) }
        waiting = []
        begun = nil
    }
}
