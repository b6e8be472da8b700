internal import Base
internal import MartletBackupFormat
package import MartletClient
internal import MartletEtcdProto
internal import MartletOperations

/// Streams a cluster's writes into a directory, with a snapshot at each interval. See docs/operating/backup.md.
package struct ContinuousBackup: Sendable {
    package struct Settings: Sendable {
        package var snapshots: Pace
        /// How far back every state can be restored (`--keep`), or nil to use the value from the last start.
        package var retention: Duration?
        /// How long writes are collected before they are saved as one file.
        package var flushInterval: Duration
        /// How often the backup tests itself with a trial restore.
        package var trials: Pace

        /// Creates the settings. An interval that is nil adapts to the size of the database; see `Pace`.
        package init(
            snapshotInterval: Duration?, retention: Duration?, flushInterval: Duration, verifyInterval: Duration?
        ) {
            snapshots = Pace(snapshotInterval, default: .seconds(3600))
            trials = Pace(verifyInterval, default: .seconds(1800))
            self.retention = retention
            self.flushInterval = flushInterval
        }
    }

    /// The watch failed because the cluster is compacted up to this revision.
    private struct Compacted: Error { let revision: Int64 }
    /// The watch failed, probably because a response exceeded `responseBytes`.
    private struct Oversized: Error {}
    /// Thrown to restart the watch with the usual limit on the size of responses, once it has got past the oversized
    /// ones.
    private struct CaughtUp: Error {}

    /// The largest watch response that the client accepts, which bounds the memory; see `WatchMode`.
    package static let responseBytes: Int = 16 << 20
    /// After the watch has switched to accepting large responses, it stays that way for at least this long, since each
    /// switch restarts it.
    private static let wideModeTime: Duration = .seconds(60)
    private static let probeInterval: Duration = .seconds(1)
    /// A watch that is behind and silent for this long is restarted. etcd can take a minute for one response.
    private static let watchTimeout: Duration = .seconds(300)
    /// How long a shutdown waits for the last uploads.
    private static let lastUploadTimeout: Duration = .seconds(5)
    private static let retryPauses: ClosedRange<Duration> = .milliseconds(50)...(.seconds(2))

    private let settings: Settings
    private let recorder: ChangeRecorder
    private let snapshots: SnapshotSchedule
    private let housekeeping: Housekeeping
    private let copy: RemoteCopy?
    private let status: BackupStatus

    /// - Throws: if the directory cannot be used, or another backup runs in it.
    package init(
        in directory: String, copyingTo destination: BackupDestination?, _ settings: Settings, status: BackupStatus
    ) throws {
        let writer: BackupWriter = try BackupWriter(directory)
        self.settings = settings
        self.status = status
        status.update {
            $0.snapshotInterval = settings.snapshots.least
            $0.verifyInterval = settings.trials.least
        }
        let clock: BackupClock = BackupClock(after: try writer.runTime())
        let keep: RememberedKeep = try RememberedKeep(settings.retention, in: directory, warn: status.failed)
        if settings.retention == nil { status.log("keeping every state for \(GoDuration.format(keep.span))") }
        copy = try destination.map { try RemoteCopy(of: writer, to: $0, settings, keep: keep, status: status) }
        let recipients: UInt32 = destination?.recipientsChecksum ?? 0
        recorder = try ChangeRecorder(writer, clock, status, copy: copy, recipients: recipients)
        housekeeping = Housekeeping(
            settings: settings, writer: writer, clock: clock, status: status, copy: copy, keep: keep,
            recipients: recipients)
        snapshots = SnapshotSchedule(settings: settings, writer: writer, recorder: recorder, status: status, copy: copy)
    }

    /// Runs until its task is cancelled, and then flushes all that it has received.
    /// - Parameter unlimited: a client like `client`, without the limit of `responseBytes`.
    /// - Parameter onReady: called when the remote store is known to accept uploads, or at once if there is no remote
    ///   store.
    /// - Throws: if the user lacks permissions, the first files cannot be stored, or the remote store has never
    ///   accepted an upload. Any other failure is retried.
    package func run(_ client: EtcdClient, unlimited: EtcdClient, onReady: @escaping @Sendable () -> Void = {})
        async throws
    {
        copy?.start()
        async let _: Void = housekeeping.run()
        let beating = Task {
            repeat {
                await recorder.beat()
            } while (try? await Task.sleep(for: .milliseconds(Heartbeat.interval))) != nil
        }
        var failure: (any Error)?
        do {
            try await withThrowingTaskGroup(of: Void.self) { group in
                group.addTask { try await followMembers(client, unlimited: unlimited) }
                group.addTask { try await awaitFirstUpload(onReady) }
                defer { group.cancelAll() }
                while try await group.next() != nil {}
            }
        } catch { failure = error }
        beating.cancel()
        await Task {
            await beating.value
            if let wanted = await recorder.reach { await awaitCopy { status.figures.remote?.reach?.includes(wanted) } }
            await recorder.beat(isFinal: true)
            await awaitCopy { copy?.hasHeartbeats }
        }.value
        if let failure { throw failure }
        if copy?.firstUpload.hasSucceeded == false { throw OperationError("the store has not taken a snapshot yet") }
    }

    /// Waits until the remote store has accepted a snapshot, and then calls `onReady`. It also returns if the task is
    /// cancelled.
    private func awaitFirstUpload(_ onReady: () -> Void) async throws {
        while let upload = copy?.firstUpload, !upload.hasSucceeded {
            if let refusal = upload.refusal {
                throw OperationError("the store has never taken a snapshot of this backup, and refuses: \(refusal)")
            }
            guard (try? await Task.sleep(for: .milliseconds(50))) != nil else { return }
        }
        status.update { $0.isReady = true }
        onReady()
    }

    private func awaitCopy(until isDone: () -> Bool?) async {
        let end: ContinuousClock.Instant = .now + Self.lastUploadTimeout
        while let copy, copy.firstUpload.refusal == nil, isDone() != true {
            guard .now < end else { return status.log("warning: the copy lacks files; the next start sends them") }
            try? await Task.sleep(for: .milliseconds(20))
        }
    }

    private func followMembers(_ client: EtcdClient, unlimited: EtcdClient) async throws {
        var pause: Duration = Self.retryPauses.lowerBound
        // The endpoints whose snapshots have failed, which are skipped. The set is cleared once it has all endpoints.
        var avoided: Set<String> = []
        while !Task.isCancelled {
            let start: ContinuousClock.Instant = .now
            let endpoints: Set<String> = Set(client.eachEndpoint.map(\.endpoint))
            let skipped: Set<String> = avoided.isSuperset(of: endpoints) ? [] : avoided
            // If no other member answers, the next attempt includes the skipped members again.
            avoided = []
            do {
                let source: BackupSource = try await .first(of: client, unlimited: unlimited, avoiding: skipped)
                avoided = skipped
                try await follow(source, hasOthers: endpoints.count > 1)
            } catch let cause as HistoryBreak {
                await recorder.endHistory(cause)
            } catch let failure as SnapshotSchedule.MemberFailure {
                avoided.insert(failure.endpoint)
            } catch {
                if Self.isFatal(error) { throw error }
                try await recorder.giveUpUnlessBegun(after: error)
                if !Task.isCancelled { status.failed("\(error); trying again") }
            }
            if .now - start > Self.retryPauses.upperBound { pause = Self.retryPauses.lowerBound }
            try? await Task.sleep(for: pause)
            pause = min(pause * 2, Self.retryPauses.upperBound)
        }
    }

    static func isFatal(_ error: any Error) -> Bool { error is UnusableDirectory || isRejection(error) }

    /// Whether the cluster has rejected the backup's user. That shows that the cluster is up, and that its users have
    /// changed.
    static func isRejection(_ error: any Error) -> Bool {
        [.unauthenticated, .permissionDenied].contains((error as? ClientError)?.code)
    }

    private func follow(_ source: BackupSource, hasOthers: Bool) async throws {
        var compacted: Int64 = 0
        var mode: WatchMode = .limited
        while true {
            do {
                return try await record(
                    from: mode.hasLimit ? source : source.unlimited, compacted: compacted, mode, hasOthers: hasOthers)
            } catch {
                if Self.isRejection(error) { await recorder.missUsers(isClusterUp: true) }
                do { try await recorder.flushLast(asking: source) } catch let failure {
                    status.failed("cannot write the last changes: \(failure)")
                }
                if let found = error as? Compacted, found.revision > compacted {
                    compacted = found.revision
                } else if error is Oversized {
                    mode = await mode.widened(after: recorder.next - 1, durable: recorder.durable.revision, at: source)
                } else if error is CaughtUp {
                    mode = .limited
                } else {
                    throw error
                }
            }
        }
    }

    /// Records from one member until something fails. Snapshots are stored only while the watch runs, so that snapshots
    /// and watch events come from the same member and the same cluster.
    private func record(from source: BackupSource, compacted: Int64, _ mode: WatchMode, hasOthers: Bool) async throws {
        var start: ClusterHead = try await source.head()
        if let users = try? await source.users(within: ChangeRecorder.usersTimeout), users.isKnown {
            start.users = users
        }
        let head = start
        let first = try await recorder.begin(at: start, compacted: compacted)
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await watch(source, from: first, mode) }
            group.addTask { try await snapshots.run(with: source, from: head.revision, mayLeave: hasOthers) }
            group.addTask { try await probe(source, since: head, mode) }
            group.addTask {
                while true {
                    let next: ContinuousClock.Instant = .now + settings.flushInterval
                    try await recorder.flush(asking: source)
                    try await Task.sleep(until: next)
                    // While an upload is slow, the next flush is delayed, so that the remote store gets fewer, larger
                    // files.
                    while copy?.isBusy == true, .now < next + RemoteCopy.longestDelay {
                        try await Task.sleep(for: min(settings.flushInterval, .milliseconds(50)))
                    }
                }
            }
            defer { group.cancelAll() }
            try await group.next()
        }
    }

    private func watch(_ source: BackupSource, from revision: Int64, _ mode: WatchMode) async throws {
        do {
            try await source.watch(from: revision, inFragments: mode.hasFragments) { encoded in
                let response: Etcdserverpb_WatchResponse = try encoded.withoutEvents()
                if response.compactRevision != 0 { throw Compacted(revision: response.compactRevision) }
                guard !response.canceled else {
                    throw OperationError("\(source.endpoint) has ended the watch: \(response.cancelReason)")
                }
                if response.created {
                    status.log("watching \(source.endpoint) from revision \(revision)\(mode.rawValue)")
                }
                try await recorder.take(encoded.events, isFragment: response.fragment, from: source)
            }
        } catch let error as ClientError where error.code == .refused && mode != .largeFragments {
            throw Oversized()
        }
        throw OperationError("\(source.endpoint) has ended the watch")
    }

    /// Polls the member's revision, since a watch is silent both in an idle cluster and at a partitioned member.
    private func probe(_ source: BackupSource, since first: ClusterHead, _ mode: WatchMode) async throws {
        let start: ContinuousClock.Instant = .now
        var progress: (next: Int64, instant: ContinuousClock.Instant) = (0, start)
        while true {
            let time: ContinuousClock.Instant = .now
            let head: ClusterHead = try await source.head()
            guard head.clusterID == first.clusterID else {
                throw OperationError("\(source.endpoint) is another cluster now")
            }
            await recorder.observe(head, at: time)
            let next: Int64 = await recorder.next
            if next != progress.next || next > head.revision { progress = (next, time) }
            guard time - progress.instant < Self.watchTimeout else {
                throw OperationError("the watch at \(source.endpoint) has stopped before revision \(next)")
            }
            try await Task.sleep(for: Self.probeInterval)
            guard mode != .limited, .now - start > Self.wideModeTime, !status.figures.isTakingSnapshot else { continue }
            // `CaughtUp` restarts the watch with a size limit. A new watch repeats the last recorded revisions, so the
            // restart waits until the oversized revisions are no longer among them.
            if await recorder.isDurable(max(head.revision, first.revision + Int64(ChangeBatch.overlap))) {
                throw CaughtUp()
            }
        }
    }
}
