internal import Platform
internal import Synchronization

/// Segments that have lost their names, and whose blocks are freed in steps. Any thread may use it.
///
/// A file system frees a file's blocks at the last `close`. One that discards them keeps the device busy meanwhile, for
/// a whole segment some tens of milliseconds, and the log's syncs wait behind that.
package final class RemovedSegments: Sendable {
    /// The pause between two steps. With etcd's size of a segment they free 80 MB a second.
    package static let pause: Duration = .milliseconds(50)
    /// A further segment is freed at once: the log then grows faster than the steps free it, or their thread hangs.
    private static let limit: Int = 4

    private let stepBytes: Int64
    /// Oldest first.
    private let files: Mutex<[any DiskFile]> = Mutex([])

    init(segmentSize: Int64) { stepBytes = max(1, segmentSize / 16) }

    package var isEmpty: Bool { files.withLock { $0.isEmpty } }

    /// Takes over a file whose removal is durable. A file that a link or a reader still has is closed unchanged.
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

    /// - Returns: false if there was nothing to free.
    @discardableResult
    func freeAll() -> Bool {
        let all: [any DiskFile] = files.withLock { exchange(&$0, with: []) }
        for file in all { try? file.close() }
        return !all.isEmpty
    }
}
