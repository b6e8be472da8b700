internal import Base
internal import Logging
package import MartletBackend
internal import MartletEtcdProto
internal import MartletIntegrity
package import MartletMemberCore
internal import MartletWAL
internal import Platform
internal import RaftCore
internal import Synchronization

/// Drives a `Member`: passes events to it, and hands its output to the network, the disk threads and the clients. Any
/// thread may do so, but only one at a time.
final class MemberDriver {
    private let core: Member
    private let clock: any Clock
    private let disk: any Disk
    private let configuration: MemberConfiguration
    private let logger: Logger
    let logThread: FlatCombiner<WALWriter, WALWork>
    private let backendThread: WorkerThread<BackendWriter.Work>
    private let fetchThread: WorkerThread<RowFetch>
    private let backendFile: BackendSlot
    private let network: (any PeerNetwork)?
    private let serving: ServingFlag
    private let onReady: @Sendable () -> Void
    private let onFailure: @Sendable (MemberError) -> Void
    private let onRemoved: @Sendable () -> Void
    private let onLeft: @Sendable () -> Void

    /// The destinations of responses, one for each event loop, indexed by `SinkID`. They are kept until the member
    /// ends.
    private var sinks: [any ResponseSink] = []
    private var sinkIDs: [ObjectIdentifier: SinkID] = [:]
    private var events: [MemberEvent] = []
    private var hasFailed = false
    /// A commit that became due after the backend thread had been stopped.
    private var lateCommit: CommitBatch?
    private var hasStoppedThreads = false
    private var isLeaving = false
    private var wasRemoved = false
    private var fsyncLatency = FsyncLatencyEstimate()

    init(
        _ core: Member, _ files: OpenFiles, _ configuration: MemberConfiguration, _ platform: MemberPlatform,
        _ logger: Logger, network: (any PeerNetwork)?, inbox: LoopInbox, serving: ServingFlag,
        onReady: @escaping @Sendable () -> Void, onFailure: @escaping @Sendable (MemberError) -> Void,
        onRemoved: @escaping @Sendable () -> Void, onLeft: @escaping @Sendable () -> Void
    ) throws(DiskError) {
        self.core = core
        clock = platform.clock
        disk = platform.disk
        self.configuration = configuration
        self.logger = logger
        self.onReady = onReady
        self.onFailure = onFailure
        self.onRemoved = onRemoved
        self.onLeft = onLeft
        self.network = network
        self.serving = serving
        backendFile = BackendSlot(files.backend)
        // SAFETY: the worker takes ownership of the writer; there is no other reference.
        nonisolated(unsafe) let writer = files.makeWriter(configuration, clock: platform.clock)
        let backend = try Self.startBackendThread(
            BackendWriter(
                backendFile,
                SnapshotInstaller(files, core, configuration, platform.passwords, received: platform.received),
                pipeline: writer.pipeline, clock: platform.clock),
            platform, inbox)
        backendThread = backend
        fetchThread = try WorkerThread(named: "fetch", threads: platform.threads, clock: platform.clock) { fetches in
            for fetch in fetches {
                fetch.perform()
                inbox.post(.member(.rowsFetched), at: .thread)
            }
            return nil
        }
        logThread = try Self.startLogThread(writer, platform, inbox) { backend.post(.prepareSegment) }
        backend.post(.prepareSegment)
    }

    private static func startLogThread(
        _ writer: sending WALWriter, _ platform: MemberPlatform, _ inbox: LoopInbox, cut: @escaping @Sendable () -> Void
    ) throws(DiskError) -> FlatCombiner<WALWriter, WALWork> {
        try FlatCombiner(
            named: "wal", limit: 0, threads: platform.threads, clock: platform.clock, state: writer,
            consecutiveIterations: 1
        ) { writer, batch, _ in
            if batch.isEmpty, !writer.isWaiting { return nil }
            do throws(MemberError) {
                try writer.perform(batch, completed: { inbox.post(.member(.logged($0)), at: .here) }, cut: cut)
            } catch {
                inbox.post(.member(.failed(error)), at: .here)
            }
            return writer.isWaiting ? platform.clock.now() + DiskSpace.retryInterval : nil
        }
    }

    private static func startBackendThread(
        _ writer: sending BackendWriter, _ platform: MemberPlatform, _ inbox: LoopInbox
    ) throws(DiskError) -> WorkerThread<BackendWriter.Work> {
        var writer = writer
        return try WorkerThread(named: "backend", threads: platform.threads, clock: platform.clock) { batch in
            writer.perform(batch) { inbox.post(.member($0), at: .thread) }
        }
    }

    // MARK: Iterations

    /// Passes a batch of events to the member's state machine, and carries out its output.
    /// - Returns: when to call again; nil after a failure.
    func iterate(_ batch: inout [LoopEvent], _ load: CallerLoad) -> Instant? {
        for event in batch {
            switch event {
            case .requests(let requests, let sink): events.append(.requests(requests, sink: number(of: sink)))
            case .member(let event):
                if case .logged(let completion) = event, let seconds = completion.syncSeconds {
                    fsyncLatency.note(seconds)
                }
                events.append(event)
            case .leave:
                isLeaving = true
                events.append(.leave)
            }
        }
        let start = clock.now()
        var output = core.iterate(&events, now: start)
        serving.set(core.state)
        let duration = clock.now() - start
        core.worked(for: duration)
        if output.hasApplied { core.applied(in: duration) }
        let next = output.wakeAt
        if isLeaving && (output.hasLeft || output.failure != nil || hasFailed) {
            isLeaving = false
            onLeft()
        }
        if hasFailed {
            // After a failure only the responses are delivered.
            for (sink, response) in output.responses { sinks[sink].deliver(response) }
            return nil
        }
        carryOut(&output, load)
        return next
    }

    private func number(of sink: any ResponseSink) -> SinkID {
        let key = ObjectIdentifier(sink)
        if let known = sinkIDs[key] { return known }
        sinks.append(sink)
        sinkIDs[key] = sinks.count - 1
        return sinks.count - 1
    }

    /// Hands the state machine's output to the network, the disk threads and the clients. Leaves `output.peers` empty.
    private func carryOut(_ output: inout MemberOutput, _ load: CallerLoad) {
        if let network, !output.peers.isEmpty {
            var work = PeerWork()
            swap(&work, &output.peers)
            network.send(work)
        }
        if !output.log.isEmpty {
            let helps = load == .idle && fsyncLatency.isQuick && core.maySyncOnEventLoop
            logThread.post(contentsOf: output.log, at: helps ? .deferred : .thread)
        }
        if let batch = output.commit {
            if hasStoppedThreads { lateCommit = batch } else { backendThread.post(.commit(batch)) }
        }
        for order in output.copies {
            if !hasStoppedThreads {
                backendThread.post(.copyForClient(order))
            } else if let address = core.abandonCopy(order) {
                refuse(address, .stopped)
            }
        }
        if output.defragments { backendThread.post(.defragment) }
        if output.copiesDatabase { backendThread.post(.copy) }
        if let snapshot = output.install { backendThread.post(.install(snapshot)) }
        if let fetched = output.replace { backendThread.post(.replace(fetched)) }
        for path in output.unwantedFiles { backendThread.post(.remove(path)) }
        for path in output.markers { backendThread.post(.mark(path)) }
        for record in output.identityRecords { backendThread.post(.storeIdentity(record)) }
        if output.scrubs { backendThread.post(.scrub) }
        if let fetch = output.fetch { fetchThread.post(fetch) }
        for (sink, response) in output.responses { sinks[sink].deliver(response) }
        for (reply, value) in output.statistics { reply(value) }
        for line in output.lines { logger.write(line) }
        if output.becameReady { onReady() }
        if output.isRemoved, !wasRemoved {
            wasRemoved = true
            onRemoved()
        }
        if let failure = output.failure {
            hasFailed = true
            if failure.isDisplacement { recordDisplacement() }
            onFailure(failure)
        }
    }

    /// Writes on this thread, because the process ends after a failure without waiting for the other threads.
    private func recordDisplacement() {
        do throws(DiskError) { try configuration.recordDisplacement(on: disk) } catch {
            logger.error("failed to record why the member must not start again", metadata: ["error": "\(error)"])
        }
    }

    private func refuse(_ address: RequestToken, _ error: EtcdError) {
        var batch = ResponseBatch()
        batch.responses = [.init(callID: address.callID, range: 0..<0, error: error)]
        sinks[address.sink].deliver(batch)
    }

    // MARK: Stop

    /// Waits until the member's helper threads have finished their work. Their results stay queued until the state
    /// machine runs again.
    func stopThreads() {
        hasStoppedThreads = true
        logThread.catchUp()
        backendThread.stop()
        fetchThread.stop()
    }

    /// Writes everything that is not yet in the log and the backend file, and closes them. After a failure it only
    /// closes them, so that another member of this process can open the directory.
    func finish() {
        let last = hasFailed ? (log: nil, commit: nil) : core.lastWork()
        if let work = last.log { logThread.post(work, at: .deferred) }
        let isLogComplete = Atomic(false)
        logThread.stop(quiesce: { _ in }) { [logger] log in
            do throws(MemberError) {
                try log.close()
                isLogComplete.store(!log.isWaiting, ordering: .sequentiallyConsistent)
            } catch {
                logger.error("failed to close the log", metadata: ["error": "\(error)"])
            }
        }
        if !hasFailed, isLogComplete.load(ordering: .sequentiallyConsistent), let batch = lateCommit ?? last.commit {
            do { try core.writeLastCommits(from: batch, to: backendFile.file) } catch {
                logger.error("failed to commit the backend", metadata: ["error": "\(error)"])
            }
        }
        do { try backendFile.file.close() } catch {
            logger.error("failed to close the backend", metadata: ["error": "\(error)"])
        }
    }
}

extension Member {
    /// Commits to the backend file at shutdown: first `batch`, which was already due, and then everything applied
    /// since.
    package func writeLastCommits(from batch: CommitBatch, to file: BackendFile) throws(BackendError) {
        backendCommitted(BackendCompletion(result: try batch.write(to: file), seconds: 0))
        _ = try lastWork().commit?.write(to: file)
    }
}

extension Logger {
    func write(_ line: LogLine) {
        let level: Logger.Level =
            switch line.level {
            case .debug: .debug
            case .info: .info
            case .warn: .warning
            case .error: .error
            }
        var metadata: Logger.Metadata = [:]
        for field in line.fields {
            metadata[field.name] = field.number.map { .stringConvertible($0) } ?? .string(field.value)
        }
        log(level: level, "\(line.message)", metadata: metadata)
    }
}
