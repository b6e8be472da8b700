public import Platform
internal import Synchronization

/// Preallocates the next WAL segment, so that a cut (the switch to a new segment) does not wait for the file system.
///
/// Any thread may call `prepare` while the log's thread writes: typically a second thread does so after the log is
/// opened and after each save that reports a cut. Without such calls the log allocates each segment during the cut.
public final class SegmentPipeline: Sendable {
    private struct State {
        var ready: PreparedSegment?
        /// The number of segments allocated so far. Their names alternate between 0.tmp and 1.tmp, so that a new
        /// segment never replaces the one that the log is just switching to.
        var made = 0
        var closed = false
    }

    /// The purged segments whose disk blocks are still allocated. On a full disk these blocks are freed first.
    package let removed: RemovedSegments
    private let disk: any Disk
    private let directory: String
    private let size: Int64
    private let keepsAllSegments: Bool
    private let state = Mutex(State())
    /// The value of `isOverdue`. It is an atomic outside `state`, because the lock of `state` is held during an
    /// allocation.
    private let overdue = Atomic<Bool>(false)
    private let isSpaceRequested = Atomic<Bool>(false)

    init(disk: any Disk, directory: String, size: Int64, keepsAllSegments: Bool) {
        precondition(size > 0, "segments of \(size) bytes")
        self.disk = disk
        self.directory = directory
        self.size = size
        self.keepsAllSegments = keepsAllSegments
        removed = RemovedSegments(segmentSize: size)
    }

    /// Allocates the next segment, unless one is ready: a file of zeros with all its blocks reserved. If the log needs
    /// a new segment during the call, it waits.
    public func prepare() throws(DiskError) {
        try state.withLock { state throws(DiskError) in
            if state.closed { return }
            state.ready = try wholeSegment(&state)
            overdue.store(false, ordering: .relaxed)
        }
    }

    /// Whether the disk is so full that the log could not allocate a segment that it needs, or has given up
    /// preallocated space. A successful `prepare()` clears it.
    public var isOverdue: Bool { overdue.load(ordering: .relaxed) }

    func markOverdue() { overdue.store(true, ordering: .relaxed) }

    /// Frees space on a full disk without setting `isOverdue`. It frees the purged segments if there are any, or else
    /// half of the preallocated next segment. The other half stays in reserve for deletions and compactions, so the
    /// disk does not count as full. The segment must grow back before the log can switch to it.
    /// - Returns: false if there was nothing to free.
    package func releaseSpareSpace() -> Bool {
        if removed.freeAll() { return true }
        return state.withLock { state in
            guard let ready = state.ready, ready.size == size, (try? ready.file.truncate(to: size / 2)) != nil else {
                return false
            }
            state.ready?.size = size / 2
            return true
        }
    }

    /// Frees the space of one segment on a full disk: the preallocated next segment, or else the oldest segment that
    /// the log does not need.
    /// - Returns: false if there is no such segment. The log's next save then frees the unwritten part of its last
    ///   segment.
    public func freeSegment() -> Bool {
        let isFreed = state.withLock { state in
            if state.closed { return false }
            if let ready = state.ready.take() {
                // Reuse this file name for the next preallocated segment. There are only two names, and the log may be
                // switching to the segment with the other one.
                state.made -= 1
                try? ready.file.close()
                return (try? disk.remove(ready.path)) != nil
            }
            guard !keepsAllSegments, let count = try? WriteAheadLog.segmentNames(on: disk, directory).count, count > 1
            else { return false }
            return (try? WriteAheadLog.purge(on: disk, directory: directory, keeping: count - 1))?.isEmpty == false
        }
        if isFreed { markOverdue() } else { isSpaceRequested.store(true, ordering: .relaxed) }
        return isFreed
    }

    func takeSpaceRequest() -> Bool {
        isSpaceRequested.load(ordering: .relaxed) && isSpaceRequested.exchange(false, ordering: .relaxed)
    }

    /// Hands over the preallocated segment when the log switches to a new one. Allocates a segment if none is ready.
    func take() throws(DiskError) -> PreparedSegment {
        try state.withLock { state throws(DiskError) in
            precondition(!state.closed, "a closed log has no next segment")
            let segment: PreparedSegment = try wholeSegment(&state)
            state.ready = nil
            return segment
        }
    }

    private func wholeSegment(_ state: inout State) throws(DiskError) -> PreparedSegment {
        do throws(DiskError) { return try allocateSegment(&state) } catch {
            guard error.reason == .noSpace, removed.freeAll() else { throw error }
            return try allocateSegment(&state)
        }
    }

    private func allocateSegment(_ state: inout State) throws(DiskError) -> PreparedSegment {
        guard var ready = state.ready else { return try make(&state) }
        if ready.size < size { try ready.file.grow(from: ready.size, to: size) }
        ready.size = size
        return ready
    }

    /// Removes the prepared segments that a killed process has left behind. The caller has locked the log.
    static func removeLeftovers(on disk: any Disk, directory: String) {
        for number in 0...1 { try? disk.remove(path(number, in: directory)) }
    }

    private static func path(_ number: Int, in directory: String) -> String { join(directory, "\(number % 2).tmp") }

    private func make(_ state: inout State) throws(DiskError) -> PreparedSegment {
        precondition(state.ready == nil, "with two prepared segments one could replace the file that a cut is using")
        let path = Self.path(state.made, in: directory)
        // A crash may have left a file with records under this name.
        let file = try disk.open(path, .truncate)
        do throws(DiskError) {
            try file.lock(.openFileDescription)
            try file.allocate(upTo: size)
        } catch {
            try? file.close()
            try? disk.remove(path)
            throw error
        }
        state.made += 1
        return PreparedSegment(path: path, file: file, size: size)
    }

    /// Removes the prepared segment. Later calls of `prepare` do nothing.
    func close() {
        removed.freeAll()
        state.withLock { state in
            state.closed = true
            guard let ready = state.ready.take() else { return }
            try? ready.file.close()
            try? disk.remove(ready.path)
        }
    }
}

struct PreparedSegment: Sendable {
    var path: String
    var file: any DiskFile
    var size: Int64
}

extension DiskFile {
    /// Preallocates the file up to `length`. On ENOSPC it truncates the file back to `size`, because ext4 keeps a
    /// partial allocation, which would use up the disk's last free blocks.
    /// - Parameter size: the file's current size.
    func grow(from size: Int64, to length: Int64) throws(DiskError) {
        do throws(DiskError) { try allocate(upTo: length) } catch {
            if error.reason == .noSpace { try? truncate(to: size) }
            throw error
        }
    }
}
