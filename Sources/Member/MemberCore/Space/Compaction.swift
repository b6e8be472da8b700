internal import Base
internal import MartletApply
internal import MartletBackend
internal import MartletEtcdProto
internal import MartletMVCC
internal import Platform

/// Removes the history of compacted revisions in slices, and proposes the compactions that the operator's retention
/// demands.
struct Compaction {
    /// A compaction sorts a row, may hash it, and removes it. This lets it take twice as many rows as are written.
    private static let unitsPerRow: Int = 6

    /// Responses to physical compactions, ascending by revision. They wait until the history is gone from the backend
    /// file: before that a crash would restore it, and a backup would hold it.
    private var waiting: [(revision: Int64, address: RequestToken, message: [UInt8])] = []
    /// When the current removal of history began, and how many rows the store had removed until then.
    private var begun: (time: Instant, removedRows: Int)?
    private var automatic: AutoCompactor?
    private var nextSlice: Instant

    init(_ configuration: MemberConfiguration, now: Instant) {
        automatic = configuration.historyRetention.map { AutoCompactor($0, now: now) }
        nextSlice = now
    }

    /// Whether a response waits for the next commit to the backend file.
    func awaitsCommit(_ context: MemberContext) -> Bool {
        !waiting.isEmpty && context.applier.store.hasUnwrittenRemoval
    }

    /// When the next slice is due; nil while no history is being removed.
    func due(_ context: MemberContext) -> Instant? { context.applier.store.isCompacting ? nextSlice : nil }

    /// A client's compaction has been applied: it is answered when the history is gone from the file.
    mutating func applied(answering address: RequestToken, with message: [UInt8], _ context: MemberContext) {
        assert(!message.isEmpty, "the response to a compaction lacks its header")
        waiting.append((context.applier.store.compactRevision, address, message))
    }

    /// Removes a slice of history after each pause, and further slices for this iteration's writes.
    /// - Parameters:
    ///   - ranges: those that need the history delay its removal. No new one needs it.
    ///   - isAwaited: whether a defragmentation waits for the removal.
    ///   - isUrgent: whether the space is needed. Only then does it cut off a client that reads.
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

    /// - Returns: false if the removal has to wait.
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

    /// Writes etcd's line with etcd's fields, which operators' scripts read.
    private func logEnd(at revision: Int64, took: Duration, rows: Int, _ context: MemberContext) {
        var line: LogLine = LogLine(.info, "finished scheduled compaction", ["took": GoDuration.format(took)])
        line.add("compact-revision", number: revision)
        line.add("number-of-keys-compacted", number: rows)
        // A hash reads the whole store, so a compaction has one only if a corruption check needs it.
        if let hash = context.applier.store.compactionHashes.last, hash.revision == revision {
            line.add("hash", number: hash.hash)
        }
        let sizes = context.applier.backend.expectedSizes
        line.addDatabaseSize(sizes.size, inUse: sizes.inUse)
        context.lines.append(line)
    }

    /// Proposes the compaction that is due. One that is lost or refused is due again.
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

    /// The backend file has got another commit.
    mutating func committed(_ context: MemberContext) {
        let removed = context.applier.store.removedRevision
        let done = waiting.prefix { $0.revision <= removed }
        for answer in done { context.responses.answer(answer.address, with: answer.message[...]) }
        waiting.removeFirst(done.count)
    }

    mutating func refuseAll(_ error: EtcdError, _ context: MemberContext) {
        for answer in waiting { context.responses.refuse(answer.address, error) }
        waiting = []
        begun = nil
    }
}
