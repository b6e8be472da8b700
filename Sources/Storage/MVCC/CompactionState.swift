internal import Base

/// A compaction whose rows are not all removed yet.
struct CompactionTask: Sendable {
    enum Phase: Sendable {
        /// Removes revisions from the index; the next key to visit.
        case index(from: [UInt8])
        /// Computes the hash that it records, and removes the rows that it has read; the next row to read.
        case hash(from: Revision)
        /// Removes the rows of those revisions.
        case rows
    }

    var revision: Int64
    /// The compaction before it, −1 for none.
    var previous: Int64
    /// Whether it reads all rows for a hash; false if none is needed, or the previous compaction had not finished.
    var recordsHash: Bool
    var phase = Phase.index(from: [])
    /// Whether any key has a revision that the compaction keeps.
    var keepsAny = false
    var hash = KeyValueHash.Accumulator()

    init(revision: Int64, previous: Int64, recordsHash: Bool) {
        self.revision = revision
        self.previous = previous
        self.recordsHash = recordsHash
    }
}

/// The running compaction and the waiting one. A newer compaction replaces the waiting one, because it removes a
/// superset of its rows.
struct CompactionState: Sendable {
    /// Maximum number of compaction hashes that are kept.
    static let hashLimit = 10

    private(set) var running: CompactionTask?
    private(set) var waiting: CompactionTask?
    /// Ascending by revision.
    private(set) var hashes: [KeyValueHash] = []
    /// The revision of the compaction that has finished last, while another one runs.
    private var finished: Int64 = -1
    /// The commits that may still have to take finished compactions to the file, each with the revision that was
    /// finished before them. Ascending; at most two.
    private var unwritten: [(commit: Int, before: Int64)] = []

    mutating func start(_ task: CompactionTask) {
        precondition(task.previous < task.revision, "compaction at \(task.revision) after \(task.previous)")
        if running == nil {
            running = task
            finished = task.previous
        } else {
            waiting = task
        }
    }

    mutating func update(_ task: CompactionTask) {
        precondition(running?.revision == task.revision, "compaction \(task.revision) does not run")
        running = task
    }

    /// - Parameters:
    ///   - commit: the number of the commit that takes its last removal to the file.
    ///   - commits: those that are done.
    mutating func finish(in commit: Int, after commits: Int) {
        guard let task = running else { preconditionFailure("no compaction runs") }
        unwritten.removeAll { $0.commit <= commits }
        if unwritten.last?.commit != commit { unwritten.append((commit, finished)) }
        finished = task.revision
        running = waiting
        waiting = nil
    }

    func hasUnwrittenRemoval(after commits: Int) -> Bool { unwritten.contains { $0.commit > commits } }

    /// - Returns: nil if all compactions are in the file.
    func removedRevision(after commits: Int) -> Int64? {
        unwritten.first { $0.commit > commits }?.before ?? (running == nil ? nil : finished)
    }

    mutating func record(_ hash: KeyValueHash) {
        hashes.append(hash)
        hashes.sort { $0.revision < $1.revision }
        if hashes.count > CompactionState.hashLimit { hashes.removeFirst() }
    }
}

/// The progress of removing compacted history.
public enum CompactionProgress: Sendable, Equatable {
    /// Nothing to remove.
    case idle
    /// The compaction at this revision has more to remove.
    case running(Int64)
    /// This step finished the compaction at this revision.
    case finished(Int64)
}
