public import Platform
internal import Synchronization

/// Allocates the next segment in advance, so that a cut does not wait for the file system.
///
/// Any thread may call `prepare` while the log's thread writes: typically a second thread does so after the log is
/// opened and after each save that reports a cut. Without such calls the log allocates each segment during the cut.
public final class SegmentPipeline: Sendable {
    private struct State {
        var ready: PreparedSegment?
        /// How many segments were allocated. Their names alternate between 0.tmp and 1.tmp, so that a new one never
        /// replaces the one that a cut is using.
        var made = 0
        var closed = false
    }

    /// The old segments that still take space. They are the first to go on a full disk.
    package let removed: RemovedSegments
    private let disk: any Disk
    private let directory: String
    private let size: Int64
    private let keepsAllSegments: Bool
    private let state = Mutex(State())
    /// Apart from the state, whose lock is held during an allocation.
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

    /// Allocates a segment unless one is ready: a file of zeros of the segment's size, with its blocks reserved. A cut
    /// during the call waits for it.
    public func prepare() throws(DiskError) {
        try state.withLock { state throws(DiskError) in
            if state.closed { return }
            state.ready = try wholeSegment(&state)
            overdue.store(false, ordering: .relaxed)
        }
    }

    /// Whether the disk is so full that the log has no next segment though it needs one, or has given up space.
    public var isOverdue: Bool { overdue.load(ordering: .relaxed) }

    func markOverdue() { overdue.store(true, ordering: .relaxed) }

    /// Frees the removed segments on a full disk, or else half of the prepared one. The other half remains for
    /// deletions and compactions, so the disk does not count as full. The next cut needs the whole segment again.
    /// - Returns: false if neither is there.
    package func lendRoom() -> Bool {
        if removed.freeAll() { return true }
        return state.withLock { state in
            guard let ready = state.ready, ready.size == size, (try? ready.file.truncate(to: size / 2)) != nil else {
                return false
            }
            state.ready?.size = size / 2
            return true
        }
    }

    /// Frees the space of one segment on a full disk: the prepared one, or the oldest that the log does not need.
    /// - Returns: false if there is none. The log's next save then frees the unwritten part of its last segment.
    public func makeRoom() -> Bool {
        let isFreed = state.withLock { state in
            if state.closed { return false }
            if let ready = state.ready.take() {
                // The other name may be that of a cut in progress.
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

    /// The prepared segment, or a new one if there is none.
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

    /// Removes the prepared segments that a kill has left. The caller has locked the log.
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
    /// Allocates all blocks up to `length`, or none: ext4 keeps those that it has found, which are the disk's last.
    /// - Parameter size: the file's.
    func grow(from size: Int64, to length: Int64) throws(DiskError) {
        do throws(DiskError) { try allocate(upTo: length) } catch {
            if error.reason == .noSpace { try? truncate(to: size) }
            throw error
        }
    }
}
