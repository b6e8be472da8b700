internal import Base

/// A compaction whose rows are not all removed yet.
struct CompactionTask: Sendable {
    enum Phase: Sendable {
        /// The compaction is removing revisions from the index. `from` is the next key to visit.
        case index(from: [UInt8])
        /// The compaction is hashing the rows. A row that it has dropped from the index is removed once it is hashed.
        /// `from` is the next row to read.
        case hash(from: Revision)
        /// The compaction is removing the rows of the revisions that it dropped from the index.
        case rows
    }

    var revision: Int64
    /// The revision of the previous compaction, or −1 if there was none.
    var previous: Int64
    /// Whether the compaction reads all rows to record a hash. It is false if no hash is needed, or if the previous
    /// compaction had not finished.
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

/// Tracks the running compaction and at most one that waits for it. A newer compaction replaces the waiting one,
/// because the newer one removes all the same rows and more.
struct CompactionState: Sendable {
    /// Maximum number of compaction hashes that are kept.
    static let hashLimit = 10

    private(set) var running: CompactionTask?
    private(set) var waiting: CompactionTask?
    /// The hashes that recent compactions recorded, ascending by revision.
    private(set) var hashes: [KeyValueHash] = []
    /// The revision of the last finished compaction. It is meaningful only while another compaction runs.
    private var finished: Int64 = -1
    /// The backend commits, possibly still unfinished, that write the last removals of a compaction. Until commit
    /// number `commit` is done, the newest compaction that is complete in the file is at revision `before`. The list
    /// ascends and has at most two entries.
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

    /// Ends the running compaction, and starts the waiting one if there is one.
    /// - Parameters:
    ///   - commit: the number of the commit that will write the compaction's last removal to the file.
    ///   - commits: the number of commits that are done.
    mutating func finish(in commit: Int, after commits: Int) {
        guard let task = running else { preconditionFailure("no compaction runs") }
        unwritten.removeAll { $0.commit <= commits }
        if unwritten.last?.commit != commit { unwritten.append((commit, finished)) }
        finished = task.revision
        running = waiting
        waiting = nil
    }

    func hasUnwrittenRemoval(after commits: Int) -> Bool { unwritten.contains { $0.commit > commits } }

    /// Returns the revision of the newest compaction that is completely in the file once `commits` commits are done, or
    /// nil if all compactions are.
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
    /// No compaction has anything left to remove.
    case idle
    /// The compaction at this revision has more to remove.
    case running(Int64)
    /// This step finished the compaction at this revision.
    case finished(Int64)
}
