internal import Base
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
    /// The former file is still in use.
    case failed(BackendError)
}

/// Clients' requests to rewrite the backend file. The backend thread copies it one step at a time, between commits.
struct Defragmentation {
    private enum Stage {
        case idle
        /// The file still holds compacted history, until the commit with this number.
        case awaitingCommit(Int)
        case copying(since: Instant, hasStep: Bool)
    }

    private var stage: Stage = .idle
    /// Those that the present run answers.
    private var served: [RequestToken] = []
    /// Those that came later: the present copy may hold values that have been compacted since.
    private var waiting: [RequestToken] = []

    mutating func accept(_ address: RequestToken) throws(EtcdError) {
        guard waiting.count < MemberLimits.awaitedCopies else { throw .tooManyRequests }
        waiting.append(address)
    }

    /// Whether the backend thread is to take the next step now. Not to be called while the file is being replaced.
    mutating func takeStep(_ context: MemberContext) -> Bool {
        if served.isEmpty, waiting.isEmpty { return false }
        let backend: BufferedBackend = context.applier.backend
        if case .idle = stage, !context.applier.store.isCompacting {
            served += waiting
            waiting = []
            stage = .awaitingCommit(backend.nextCommit)
        }
        if case .awaitingCommit(let number) = stage,
            backend.commits >= number || !backend.isCommitting && !backend.hasChanges
        {
            context.log(.info, "defragmenting", Self.sizes(backend))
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
            context.log(.info, "finished defragmenting directory", Self.sizes(context.applier.backend))
            for address in served { context.responses.answer(address, with: []) }
        case .failed(let error):
            context.log(.warn, "failed to defragment", ["error": "\(error)"])
            let refusal: EtcdError = EtcdError(
                .unknown, "martlet: the file is unchanged; cannot write its copy: \(error)")
            for address in served { context.responses.refuse(address, refusal) }
        }
        (stage, served) = (.idle, [])
    }

    /// The run starts over with the new store's file.
    mutating func storeReplaced() {
        if case .copying(_, hasStep: true) = stage { preconditionFailure("a step has followed the file's replacement") }
        stage = .idle
    }

    mutating func refuseAll(_ error: EtcdError, _ context: MemberContext) {
        for address in served + waiting { context.responses.refuse(address, error) }
        (served, waiting) = ([], [])
    }

    private static func sizes(_ backend: BufferedBackend) -> KeyValuePairs<String, String> {
        ["current-db-size-bytes": "\(backend.size)", "current-db-size-in-use-bytes": "\(backend.sizeInUse)"]
    }
}
