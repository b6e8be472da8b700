internal import Base
package import MartletMemberCore
package import MartletSnapshotStore
package import MartletWAL
package import Platform
internal import RaftCore

/// Writes raft's entries, hard states and snapshots to the WAL, and removes old files. It is owned by the WAL thread,
/// or by the simulator.
package final class WALWriter {
    private let log: WriteAheadLog
    private let snapshots: Snapshotter
    private let disk: any Disk
    private let clock: any Clock
    private let keptSegments: Int
    private let keptSnapshots: Int
    /// Work that waits for disk space, oldest first.
    private var waiting: [WALWork] = []

    /// - Parameters:
    ///   - keptSegments, keptSnapshots: how many old files are kept; 0 for all.
    package init(
        log: WriteAheadLog, snapshots: Snapshotter, disk: any Disk, clock: any Clock, keptSegments: Int,
        keptSnapshots: Int
    ) {
        self.disk = disk
        self.log = log
        self.snapshots = snapshots
        self.clock = clock
        self.keptSegments = keptSegments
        self.keptSnapshots = keptSnapshots
    }

    /// The pipeline that creates the WAL's next segment in advance. Any thread may use it.
    package var pipeline: SegmentPipeline { log.pipeline }

    /// Whether there is work that waits for space on the disk.
    package var isWaiting: Bool { !waiting.isEmpty }

    /// Performs the jobs that were waiting for disk space, and then the jobs in `batch`. Appends are merged into as few
    /// writes and syncs as their order allows.
    /// - Parameters:
    ///   - completed: called for each step as soon as it is durable.
    ///   - cut: called when the next WAL segment must be preallocated, or removed segments must be freed.
    /// - Throws: `.noSpace` when the disk is full; the remaining work then waits for the next call. Any other error is
    ///   fatal.
    package func perform(
        _ batch: [WALWork], completed: (WALCompletion) -> Void, cut: () -> Void
    ) throws(MemberError) {
        let work = waiting.isEmpty ? batch : waiting + batch
        waiting = []
        var merged = MergedAppend()
        /// The number of jobs in `work` that are done, or have been merged into the next write.
        var taken = 0
        do throws(MemberError) {
            while taken < work.count {
                switch work[taken] {
                case .append(let sequence, let hardState, let entries, let sync):
                    if !merged.merge(sequence: sequence, hardState: hardState, entries: entries, sync: sync) {
                        try append(&merged, completed, cut)
                        continue
                    }
                case .snapshot(let sequence, let snapshot):
                    try append(&merged, completed, cut)
                    try save(snapshot, sequence, completed, cut)
                case .received(let sequence, let snapshot, let hardState, let entries):
                    try append(&merged, completed, cut)
                    try receive(snapshot, hardState, entries, sequence, completed, cut)
                }
                taken += 1
            }
            try append(&merged, completed, cut)
        } catch {
            if error.kind == .noSpace {
                // After ENOSPC the WAL still buffers the entries that it could not write, so the retry is an append
                // without entries. Snapshots are written again; duplicate records are harmless.
                if !merged.isEmpty {
                    waiting = [.append(sequence: merged.sequence, hardState: nil, entries: [], sync: merged.sync)]
                }
                waiting += work[taken...]
                // Retry at once if the preallocated WAL segment can give up space. The recursion ends, because a
                // segment does so only once.
                if pipeline.releaseSpareSpace() { return try perform([], completed: completed, cut: cut) }
                if pipeline.freeSegment() { cut() }
            }
            throw error
        }
    }

    private func append(
        _ merged: inout MergedAppend, _ completed: (WALCompletion) -> Void, _ cut: () -> Void
    ) throws(MemberError) {
        guard !merged.isEmpty else { return }
        var completion = WALCompletion(sequence: merged.sequence)
        do {
            let saved = try log.save(hardState: merged.hardState, entries: merged.entries, sync: merged.sync)
            completion.file = log.tailPath
            completion.bytes = saved.bytes
            completion.writeSeconds = saved.writeDuration.inSeconds
            completion.syncSeconds = saved.syncDuration?.inSeconds
            if saved.isCut || pipeline.isOverdue { cut() }
        } catch {
            throw cannot("write the log", error)
        }
        merged = MergedAppend()
        completed(completion)
    }

    /// Writes the snapshot's file, then its record; only then may older segments be removed.
    private func save(
        _ snapshot: Snapshot, _ sequence: UInt64, _ completed: (WALCompletion) -> Void, _ cut: () -> Void
    ) throws(MemberError) {
        let start = clock.now()
        let saved = try record(snapshot)
        try releaseLocks(of: snapshot)
        var completion = WALCompletion(sequence: sequence)
        completion.file = log.tailPath
        completion.snapshot = .init(
            index: snapshot.metadata.index, totalSeconds: (clock.now() - start).inSeconds,
            syncSeconds: saved.syncDuration.inSeconds)
        completed(completion)
        // Remove received databases up to this snapshot's index. A leader's snapshot that is still to be installed has
        // a higher index, and so keeps its database.
        do { _ = try snapshots.releaseSnapDBs(below: snapshot.metadata.index.next()) } catch { throw notRemoved(error) }
        try purge(cut)
    }

    private func notRemoved(_ error: any Error) -> MemberError {
        MemberError(.disk, "cannot remove old files: \(error)")
    }

    private func cannot(_ action: String, _ error: any Error) -> MemberError {
        let isFull =
            switch error {
            case WALError.noSpace: true
            case SnapshotError.disk(let cause): cause.reason == .noSpace
            default: false
            }
        return MemberError(isFull ? .noSpace : .disk, "cannot \(action): \(error)")
    }

    @discardableResult
    private func record(_ snapshot: Snapshot) throws(MemberError) -> Snapshotter.SaveStatistics {
        let metadata = snapshot.metadata
        let saved: Snapshotter.SaveStatistics
        do {
            saved = try snapshots.save(snapshot)
        } catch {
            throw cannot("save the snapshot at \(metadata.index)", error)
        }
        do {
            try log.saveSnapshot(
                WALSnapshot(index: metadata.index, term: metadata.term, confState: metadata.confState))
        } catch {
            throw cannot("record the snapshot at \(metadata.index)", error)
        }
        return saved
    }

    private func releaseLocks(of snapshot: Snapshot) throws(MemberError) {
        do { try log.releaseLocks(upTo: snapshot.metadata.index) } catch {
            throw MemberError(.disk, "cannot release segments of the log: \(error)")
        }
    }

    /// Writes a leader's snapshot, which replaces the log up to its index. The snapshot's record is written first, then
    /// the entries that follow it.
    private func receive(
        _ snapshot: Snapshot, _ hardState: HardState?, _ entries: [Entry], _ sequence: UInt64,
        _ completed: (WALCompletion) -> Void, _ cut: () -> Void
    ) throws(MemberError) {
        try record(snapshot)
        do {
            if try log.save(hardState: hardState, entries: entries, sync: true).isCut { cut() }
        } catch {
            throw cannot("write the log", error)
        }
        try releaseLocks(of: snapshot)
        var completion = WALCompletion(sequence: sequence)
        completion.file = log.tailPath
        completion.received = snapshot
        completed(completion)
        try purge(cut)
    }

    private func purge(_ cut: () -> Void) throws(MemberError) {
        defer { if !pipeline.removed.isEmpty { cut() } }
        do {
            if keptSegments > 0 { _ = try log.purge(keeping: keptSegments) }
            if keptSnapshots > 0 { _ = try snapshots.purge(keeping: keptSnapshots) }
        } catch WALError.disk(let error) where error.isHarmlessToPurge {
        } catch SnapshotError.disk(let error) where error.isHarmlessToPurge {
        } catch {
            throw notRemoved(error)
        }
    }

    /// Syncs and closes the log.
    package func close() throws(MemberError) {
        do { try log.close() } catch { throw MemberError(.disk, "cannot close the log: \(error)") }
    }
}

extension DiskError {
    /// Whether a purge may ignore this error: the backend thread has already removed the file to free space, or the
    /// file belongs to another user. The next purge continues the work.
    fileprivate var isHarmlessToPurge: Bool { reason == .notFound || reason == .permissionDenied }
}
