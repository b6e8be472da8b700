internal import Platform
internal import Synchronization

/// Holds purged WAL segments open after they are unlinked, so that their blocks can be freed gradually with
/// `freeStep()`. Any thread may use it.
///
/// A file system frees all of a file's blocks at the last `close`. If it also discards (trims) the blocks, freeing a
/// whole segment keeps the device busy for some tens of milliseconds, and the WAL's syncs have to wait.
package final class RemovedSegments: Sendable {
    /// The pause between two calls of `freeStep()`. With etcd's segment size, the calls free 80 MB a second.
    package static let pause: Duration = .milliseconds(50)
    /// The most purged segments that wait to be freed gradually. Any further segment is freed at once: the log is then
    /// growing faster than `freeStep()` frees space, or the thread that calls it hangs.
    private static let limit: Int = 4

    private let stepBytes: Int64
    /// The unlinked segments that still have blocks, oldest first.
    private let files: Mutex<[any DiskFile]> = Mutex([])

    init(segmentSize: Int64) { stepBytes = max(1, segmentSize / 16) }

    package var isEmpty: Bool { files.withLock { $0.isEmpty } }

    /// Takes ownership of a segment whose removal is durable. If the file has another link or another reader, it is
    /// closed without being truncated.
    func add(_ file: any DiskFile) {
        let isKept: Bool =
            file.isOrphan
            && files.withLock { files in
                guard files.count < Self.limit else { return false }
                files.append(file)
                return true
            }
        if !isKept { try? file.close() }
    }

    /// Frees a part of the oldest segment.
    package func freeStep() {
        guard let file = files.withLock({ $0.first }) else { return }
        if let size = try? file.size(), size > stepBytes, (try? file.truncate(to: size - stepBytes)) != nil { return }
        try? file.close()
        files.withLock { $0.removeAll { $0 === file } }
    }

    /// Frees all waiting segments at once.
    /// - Returns: false if there was nothing to free.
    @discardableResult
    func freeAll() -> Bool {
        let all: [any DiskFile] = files.withLock { exchange(&$0, with: []) }
        for file in all { try? file.close() }
        return !all.isEmpty
    }
}
