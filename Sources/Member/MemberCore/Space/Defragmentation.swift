internal import Base
internal import MartletAdmission
internal import MartletApply
package import MartletBackend
internal import MartletEtcdProto
internal import MartletMVCC
internal import Platform

/// What the backend thread reports after a step of a defragmentation.
package enum DefragmentationProgress: Sendable {
    case unfinished
    /// The new file is in use, and holds what the last commit has written.
    case finished(StoredVersion)
    /// The defragmentation has failed, and the former file is still in use.
    case failed(BackendError)
}

/// Runs the defragmentations that clients request. The backend thread copies the file one step at a time, between
/// commits.
struct Defragmentation {
    private enum Stage {
        case idle
        /// The defragmentation waits for the backend commit with this number, which writes the changes from before the
        /// request.
        case awaitingCommit(Int)
        case copying(since: Instant, hasStep: Bool)
    }

    private var stage: Stage = .idle
    /// The total and used size of the backend file when the running defragmentation began.
    private var sizesBefore: (size: Int, inUse: Int) = (0, 0)
    /// The requests that are answered when the running defragmentation ends.
    private var served: [PendingID] = []
    /// The requests that wait for a later defragmentation, because the running one may already have copied values that
    /// were compacted since. Each has the compaction revision at its arrival, and waits until that history is gone.
    /// They are in ascending order of revision.
    private var waiting: [(id: PendingID, revision: Int64)] = []

    var isRequested: Bool { !waiting.isEmpty }
    private var isCopying: Bool { if case .copying = stage { true } else { false } }
    var awaitsCommit: Bool { if case .awaitingCommit = stage { true } else { isRequested } }

    mutating func accept(_ address: RequestToken, _ context: MemberContext) throws(EtcdError) {
        guard waiting.count < ClientLimits.awaitedCopies else { throw context.refusal(.maintenance) }
        let id = context.pending.insert(PendingRequest(address, .defragmentation))
        waiting.append((id, context.applier.store.compactRevision))
    }

    /// Returns whether the backend thread should run the next step now. It must not be called while the file is being
    /// replaced.
    mutating func takeStep(_ context: MemberContext) -> Bool {
        if served.isEmpty, waiting.isEmpty { return false }
        // A damaged file cannot be defragmented. If copying has already begun, its next step fails and removes the
        // partial file.
        if context.hasDamagedPage, !isCopying {
            for id in served + waiting.map(\.id) { context.refuse(id, context.damagedPageError) }
            served = []
            waiting = []
            stage = .idle
            return false
        }
        let backend: BufferedBackend = context.applier.backend
        let removed: Int64 = context.applier.store.removedRevision
        if case .idle = stage, let first = waiting.first, first.revision <= removed {
            served = waiting.prefix { $0.revision <= removed }.map(\.id)
            waiting.removeFirst(served.count)
            stage = .awaitingCommit(backend.nextCommit)
        }
        if case .awaitingCommit(let number) = stage,
            backend.commits >= number || !backend.isCommitting && !backend.hasChanges
        {
            sizesBefore = (backend.size, backend.sizeInUse)
            context.lines.append(Self.line("defragmenting", context))
            stage = .copying(since: context.now, hasStep: false)
        }
        guard case .copying(let since, hasStep: false) = stage else { return false }
        stage = .copying(since: since, hasStep: true)
        return true
    }

    mutating func stepEnded(_ progress: DefragmentationProgress, _ context: MemberContext) {
        guard case .copying(let since, hasStep: true) = stage else { preconditionFailure("no step is under way") }
        switch progress {
        case .unfinished:
            stage = .copying(since: since, hasStep: false)
            return
        case .finished(let version):
            context.applier.backend.move(to: version)
            context.metrics.defragmentation.observe((context.now - since).inSeconds)
            logEnd(took: context.now - since, context)
            for request in served.compactMap({ context.resume($0) }) {
                context.responses.answer(request.address, with: [])
            }
        case .failed(let error):
            context.log(.warn, "failed to defragment", ["error": "\(error)"])
            let refusal: EtcdError = EtcdError(
                .unknown, "martlet: the file is unchanged; cannot write its copy: \(error)")
            for id in served { context.refuse(id, refusal) }
        }
        stage = .idle
        served = []
    }

    /// Restarts any defragmentation, because another member's database has replaced the backend file.
    mutating func storeReplaced(_ context: MemberContext) {
        if case .copying(_, hasStep: true) = stage { preconditionFailure("a step has followed the file's replacement") }
        waiting = (served + waiting.map(\.id)).map { ($0, context.applier.store.compactRevision) }
        stage = .idle
        served = []
    }

    /// Drops the ended requests that wait for a later defragmentation. The running one is finished in any case.
    mutating func keep(where isWaiting: (PendingID) -> Bool) { waiting.removeAll { !isWaiting($0.id) } }

    // MARK: Log

    /// Logs the end of a defragmentation with etcd's message and fields, which operators' scripts read.
    private func logEnd(took: Duration, _ context: MemberContext) {
        let backend: BufferedBackend = context.applier.backend
        var line: LogLine = Self.line("finished defragmenting directory", context)
        line.fields.append(LogLine.Field(name: "took", value: GoDuration.format(took)))
        line.add("current-db-size-bytes-diff", number: backend.size - sizesBefore.size)
        line.add("current-db-size-in-use-bytes-diff", number: backend.sizeInUse - sizesBefore.inUse)
        context.lines.append(line)
    }

    private static func line(_ message: String, _ context: MemberContext) -> LogLine {
        var line: LogLine = LogLine(.info, message, ["path": context.configuration.backendPath])
        line.addDatabaseSize(context.applier.backend.size, inUse: context.applier.backend.sizeInUse)
        return line
    }
}
