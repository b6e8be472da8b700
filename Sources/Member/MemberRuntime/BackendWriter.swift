internal import Base
package import MartletBackend
internal import MartletBolt
package import MartletIntegrity
package import MartletMemberCore
package import MartletWAL
package import Platform
package import RaftCore

/// Performs all work on the backend file: commits, copies, defragmentation and replacement. It is owned by the backend
/// thread, or by the simulator.
///
/// Invariant: work is done in order, and nothing is done after a fatal error. A copy of the file would otherwise lack
/// the changes of the commit that failed before it.
package struct BackendWriter {
    /// A job for the backend thread. The queue is bounded. It holds at most one commit, one preparation of a WAL
    /// segment, one copy of the file for peers and one replacement of the file, plus `ClientLimits.awaitedCopies`
    /// copies for clients.
    package enum Work: Sendable {
        case commit(CommitBatch)
        case copy
        case copyForClient(BackendCopyOrder)
        case defragment
        case scrub
        case install(Snapshot)
        /// Opens the database that `install` has renamed into place. This step is retried while the disk is full.
        case openInstalled(Snapshot)
        case replace(FetchedDatabase)
        case remove(String)
        /// Creates an empty marker file at this path.
        case mark(String)
        case storeIdentity(IdentityRecord)
        case prepareSegment
    }

    package let slot: BackendSlot
    private let installer: SnapshotInstaller
    private let pipeline: SegmentPipeline
    private let clock: any Clock
    /// Work that waits for disk space, oldest first. All other work waits behind it.
    private var waiting: [Work] = []
    private var hasFailed = false
    /// When to try again to allocate the log's next segment.
    private var nextAttempt = Instant(nanoseconds: 0)
    private var defragmenter: Defragmenter
    private var scrub: Scrub = Scrub()

    /// - Parameter pipeline: manages the WAL's segment files. This writer uses it to preallocate the next segment and
    ///   to free removed segments.
    package init(
        _ slot: BackendSlot, _ installer: SnapshotInstaller, pipeline: SegmentPipeline, clock: any Clock
    ) {
        self.slot = slot
        self.installer = installer
        self.pipeline = pipeline
        self.clock = clock
        defragmenter = Defragmenter(installer.configuration, on: installer.disk)
    }

    /// Whether a commit waits for space on the disk.
    package var holdsCommit: Bool { waiting.contains { if case .commit = $0 { true } else { false } } }

    /// Whether work waits for disk space, or puts are refused because the WAL has no space for its next segment.
    package var waitsForSpace: Bool { !hasFailed && (!waiting.isEmpty || pipeline.isOverdue) }

    /// Performs the jobs that were waiting for disk space, and then the jobs in `batch`.
    /// - Parameter report: called with the result of each step, and with an error.
    /// - Returns: when to call again, with an empty batch; nil if nothing waits.
    package mutating func perform(_ batch: [Work], report: (MemberEvent) -> Void) -> Instant? {
        if hasFailed { return nil }
        waiting += batch
        // Close replaced files first, because a waiting commit may need the space that this frees.
        _ = defragmenter.closeReplacedFiles()
        var hasFreedSpace = false
        while let work = waiting.first {
            let lack: MemberError
            do {
                if let next = try perform(work, report) { waiting[0] = next } else { waiting.removeFirst() }
                continue
            } catch BackendError.noSpace(let text) {
                if defragmenter.giveUp(.noSpace(text)) { continue }
                lack = MemberError(.noSpace, "cannot write the backend: \(text)")
            } catch let error as MemberError where error.kind == .noSpace {
                lack = error
            } catch {
                hasFailed = true
                waiting = []
                report(.failed(error as? MemberError ?? MemberError(.disk, "cannot write the backend: \(error)")))
                return nil
            }
            if installer.configuration.walDirectory == nil, pipeline.releaseSpareSpace() { continue }
            report(.failed(lack))
            guard !hasFreedSpace, installer.configuration.walDirectory == nil, pipeline.freeSegment() else {
                copyForClients(report)
                return clock.now() + DiskSpace.retryInterval
            }
            hasFreedSpace = true
        }
        let isReplacedFileOpen = defragmenter.closeReplacedFiles()
        pipeline.removed.freeStep()
        if lacksNextSegment(report) { return nextAttempt }
        if !pipeline.removed.isEmpty { return clock.now() + RemovedSegments.pause }
        return isReplacedFileOpen ? clock.now() + .milliseconds(100) : nil
    }

    /// Retries allocating the WAL's next segment if it is overdue, and returns whether it is still missing. Puts stay
    /// refused until then, so that the remaining disk space serves deletions and compactions.
    private mutating func lacksNextSegment(_ report: (MemberEvent) -> Void) -> Bool {
        guard pipeline.isOverdue else { return false }
        if clock.now() < nextAttempt { return true }
        nextAttempt = clock.now() + DiskSpace.retryInterval
        do throws(DiskError) { try pipeline.prepare() } catch {
            report(.failed(MemberError(.noSpace, "cannot allocate the log's next segment: \(error)")))
        }
        return pipeline.isOverdue
    }

    /// Starts the backups that clients have requested, ahead of the jobs that wait for disk space. A backup needs no
    /// space, and the member has already decided which version of the database file it may get.
    private mutating func copyForClients(_ report: (MemberEvent) -> Void) {
        for case .copyForClient(let order) in waiting { copy(for: order, report) }
        waiting.removeAll { if case .copyForClient = $0 { true } else { false } }
    }

    private func copy(for order: BackendCopyOrder, _ report: (MemberEvent) -> Void) {
        let copy: Result<BackendCopy, BackendError> = Result { () throws(BackendError) in
            try slot.file.beginCopy(named: "snapshot for a client")
        }
        report(.copiedForClient(order, copy))
    }

    /// Performs one job.
    /// - Returns: the job's second step, if it has one.
    private mutating func perform(_ work: Work, _ report: (MemberEvent) -> Void) throws -> Work? {
        switch work {
        case .commit(let changes):
            let start = clock.now()
            let result: CommitResult
            do { result = try changes.write(to: slot.file) } catch {
                guard case .damaged(let reason) = error else { throw error }
                report(.commitAbandoned(reason: reason))
                return nil
            }
            var completion = BackendCompletion(result: result, seconds: (clock.now() - start).inSeconds)
            let readers = slot.file.longReaders(holding: 0)
            completion.openReaders = readers.count
            completion.longReaders = readers.filter { $0.pinnedBytes >= MemberLimits.reportedReaderBytes }
            report(.committed(completion))
            defragmenter.committed(changes)
            installer.received.release(behind: slot.file)
        case .defragment: report(.defragmented(try defragmenter.step(slot)))
        case .scrub:
            // Verify the next part of the backend file. Errors are ignored: the file itself reports damage to the
            // member, and after any other error this part is verified again.
            let isComplete: Bool? = try? slot.file.step(&scrub, bytes: MemberLimits.scrubStepBytes)
            report(.scrubbed(isComplete: isComplete ?? false))
        case .copy: report(.copied(try slot.file.beginCopy(named: "snapshot for a peer")))
        case .copyForClient(let order): copy(for: order, report)
        case .install(let snapshot):
            defragmenter.startOver()
            try installer.renameDatabase(of: snapshot)
            return .openInstalled(snapshot)
        case .openInstalled(let snapshot): report(.installed(try installer.openDatabase(of: snapshot, in: slot)))
        case .replace(let fetched):
            defragmenter.startOver()
            report(.replaced(try installer.replace(with: fetched, in: slot)))
        case .remove(let path): installer.remove(path)
        // Failing to create the marker file is harmless: the next start tries again if the file is still needed.
        case .mark(let path): try? installer.disk.createMarker(path)
        case .storeIdentity(let record):
            // A failing device ends the member, as with any other file. After other errors the member repeats the write
            // itself, so that a full disk does not hold up the jobs behind this one.
            var failure: DiskError?
            do throws(DiskError) { try IdentityFile(installer.configuration, on: installer.disk).write(record) } catch {
                if error.reason == .io { throw MemberError(.disk, "cannot store the cluster's identity: \(error)") }
                failure = error
            }
            report(.identityStored(record, failure))
        // If preallocating the next WAL segment fails, the WAL creates the segment itself when it needs one.
        case .prepareSegment: if !pipeline.isOverdue { try? pipeline.prepare() }
        }
        return nil
    }
}
