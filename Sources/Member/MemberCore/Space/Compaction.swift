internal import Base
internal import MartletApply
internal import MartletBackend
internal import MartletEtcdProto
internal import MartletMVCC
internal import Platform

/// Removes the history of compacted revisions, a slice in each iteration, and proposes the compactions that the
/// operator's retention demands.
struct Compaction {
    /// Responses to physical compactions, which wait until the history is gone from the backend file.
    private var waiting = WaitingCompactions()
    private var automatic: AutoCompactor?
    private var nextSlice: Instant

    init(_ configuration: MemberConfiguration, now: Instant) {
        automatic = configuration.historyRetention.map { AutoCompactor($0, now: now) }
        nextSlice = now
    }

    /// Whether a response waits for the next commit to the backend file.
    var awaitsCommit: Bool { waiting.awaitCommit }

    /// When the next slice is due; nil while no history is being removed.
    func due(_ context: MemberContext) -> Instant? { context.applier.store.isCompacting ? nextSlice : nil }

    /// A client's compaction has been applied: it is answered when the history is gone from the file.
    mutating func applied(_ answer: WaitingCompactions.Answer, _ context: MemberContext) {
        assert(!answer.message.isEmpty, "the response to a compaction lacks its header")
        waiting.append(answer)
        if !context.applier.store.isCompacting {
            waiting.historyRemoved(before: context.applier.backend.nextCommit)
        }
    }

    /// Removes a slice of history.
    /// - Parameter isNeeded: whether a read needs history from before a revision. Such reads end soon: each has a
    ///   deadline, and none that begins now needs it.
    mutating func removeHistory(_ context: MemberContext, isNeeded: (Int64) -> Bool) {
        let store = context.applier.store
        guard store.isCompacting, context.now >= nextSlice else { return }
        nextSlice = context.now + context.configuration.compactionPause
        let begun = waiting.begun ?? context.now
        waiting.begun = begun
        if let revision = store.compactingRevision, isNeeded(revision), !context.configuration.has(.compactPastReader) {
            return
        }
        do throws(StoreError) {
            guard case .finished(let revision) = try store.compactStep(limit: context.configuration.compactionSlice)
            else { return }
            context.log(.info, "finished scheduled compaction", ["compact-revision": "\(revision)"])
            context.metrics.compactionTotal.observe((context.now - begun).inSeconds * 1e3)
            context.metrics.lastCompaction = Double(context.time.unixMilliseconds) / 1e3
            waiting.historyRemoved(before: context.applier.backend.nextCommit)
        } catch {
            _ = context.clientError(error)
        }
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
        for answer in waiting.takeCommitted(context.applier.backend.commits) {
            context.responses.answer(answer.address, with: answer.message[...])
        }
    }

    mutating func refuseAll(_ error: EtcdError, _ context: MemberContext) {
        for answer in waiting.removeAll() { context.responses.refuse(answer.address, error) }
    }
}
