/// How much of its clients' work a member takes in. All of it follows from one number of requests and from the budget
/// of `--client-memory-bytes`. A request passes three places, in this order:
///
/// 1. Its connection, where it waits for room in its *lane*. That wait bounds the unary calls in progress.
/// 2. The member's mailbox, and its one count of ``requests``. The first place keeps honest clients below both.
/// 3. For a change, the member's window of changes, for which it waits, too.
///
/// The manual lists them for operators: docs/reference/limits.md.
public enum AdmissionLimits {
    /// The requests that may wait in a member, in all its queues together.
    public static let requests: Int = 65_536
    /// Events from clients and peers that may wait for the member's next iteration. A batch of requests is one event.
    public static let mailboxEvents: Int = requests / 4
    /// Renewals of leases in progress on one event loop, from which on their streams are not read. Eight loops then
    /// fill half of ``requests``.
    public static let renewalsPerLoop: Int = requests / 16
    /// Open HTTP/2 streams of one event loop. Most are watches and locks, which wait outside the member.
    public static let streamsPerLoop: Int = 400_000
    /// Committed entries that may wait to be applied before changes wait with their proposal. etcd refuses them then.
    public static let unappliedEntries: Int = 5000

    // MARK: Maintenance

    /// Snapshots, and defragmentations, that may wait. All that wait share one commit or one copy.
    public static let awaitedCopies: Int = requests / 64
    /// Hashes of the keys that may wait. Each reads the whole store.
    public static let awaitedHashes: Int = awaitedCopies / 16
    /// Hashes of the backend's file that one event loop computes at a time. Each takes a thread.
    public static let fileHashesPerLoop: Int = awaitedHashes / 16

    // MARK: Memory

    /// The default of `--client-memory-bytes`.
    public static let defaultBudget: Int = 512 << 20
    /// Bytes of a call besides its request: its stream, its entries in several tables, and a short response.
    public static let callBytes: Int = 8 << 10
    /// The longest request in the lane of small ones, in bytes: one HTTP/2 frame.
    public static let smallRequestBytes: Int = 16 << 10

    /// The budget for a setting. It has room for 32 of the largest messages.
    public static func budget(_ setting: Int, largestMessage: Int) -> Int { max(setting, 32 * largestMessage) }

    /// Bytes of the calls in progress in each of the two lanes. A lane holds at most a quarter of ``requests``.
    public static func laneBytes(of budget: Int) -> Int { max(1, min(budget / 8, requests / 4 * callBytes)) }

    /// Bytes of responses that the member is still reading, above which it continues only the longest one.
    public static func unfinishedResponseBytes(of budget: Int) -> Int { budget / 4 }

    /// Bytes of a range that are read before it is sent. The rest is only measured, and read as the client takes it.
    public static func keptRangeBytes(of budget: Int) -> Int { min(budget, defaultBudget) / 32 }
}

/// The limit that has refused a request: the label `reason` of `martlet_requests_refused_total`.
public enum RefusalReason: String, CaseIterable, Sendable {
    /// ``AdmissionLimits/streamsPerLoop``.
    case streams
    /// The bytes that a client has sent unasked exceed its share of the budget.
    case requestMemory = "request_memory"
    /// A response that cannot wait exceeds its client's share of the budget.
    case responseMemory = "response_memory"
    /// ``AdmissionLimits/mailboxEvents``.
    case mailbox
    /// ``AdmissionLimits/requests``.
    case requests
    /// As many entries wait for the disk as may.
    case diskBacklog = "disk_backlog"
    /// Too many snapshots, defragmentations, hashes or scans of `du`.
    case maintenance
}
