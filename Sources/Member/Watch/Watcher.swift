internal import Base
internal import MartletAuth
internal import MartletMVCC

/// The state of one watch in a ``WatchHub``: its stream, its group of identical watches, and how far it has received
/// events.
struct Watcher: Sendable {
    /// Which collection of its ``WatchHub`` holds a watch at the moment. A watch is in only one at a time.
    enum Place: Sendable {
        case none
        case synced(position: Int)
        case future
        case lagging(position: Int)
        case unread(position: Int)
        case unadmitted(position: Int, party: UInt16)
        case parked(position: Int)
    }

    // The order and size of the fields keep this struct small: there may be a million watches.
    private let streamNumber: UInt32
    private var groupNumber: UInt32
    let id: Int64
    /// The next revision that the watch needs.
    var cursor: Int64
    var place = Place.none
    let notifiesProgress: Bool
    /// Whether events were sent since the last progress notification was due.
    var hasSent = false

    init(stream: Int, id: Int64, group: Int, cursor: Int64, notifiesProgress: Bool) {
        streamNumber = UInt32(stream)
        groupNumber = UInt32(group)
        self.id = id
        self.cursor = cursor
        self.notifiesProgress = notifiesProgress
    }

    var stream: Int { Int(streamNumber) }
    var group: Int {
        get { Int(groupNumber) }
        set { groupNumber = UInt32(newValue) }
    }
}

/// The watches that have the same key range and options. Those that are up to date share their encoded responses.
struct WatchGroup: Sendable {
    let subject: WatchSubject
    /// Whether the watches in `synced` wait for their turn to receive a ``GroupBacklog``.
    var isPostponed: Bool = false
    /// Whether another group has taken over this subject. A watch that becomes up to date moves there.
    var isRetired: Bool = false
    /// The index in `WatchHub.parties` of the party that these watches belong to.
    var party: Int
    /// The number of watches in this group, whether they are up to date or not.
    var users = 0
    var synced = SyncedWatchers()
    /// While new changes are delivered: the indexes of the events that match this group's watches.
    var matches: [Int] = []
}

/// The numbers of the up-to-date watches in a group of identical watches. The most common case, a single watch, needs
/// no heap memory.
///
/// Invariant: `rest` is empty if `single` is nil.
struct SyncedWatchers: Sendable, RandomAccessCollection {
    private var single: Int?
    private var rest: [Int] = []

    var startIndex: Int { 0 }
    var endIndex: Int { single == nil ? 0 : 1 + rest.count }

    subscript(position: Int) -> Int {
        get {
            if position > 0 { return rest[position - 1] }
            guard let single else { preconditionFailure("no watch at \(position)") }
            return single
        }
        set { if position > 0 { rest[position - 1] = newValue } else { single = newValue } }
    }

    mutating func append(_ watcher: Int) { if single == nil { single = watcher } else { rest.append(watcher) } }

    mutating func removeLast() -> Int {
        let last = self[count - 1]
        if rest.popLast() == nil { single = nil }
        return last
    }
}

/// The state of one client's watch stream: its watches, its pending requests and its unsent responses.
struct WatchStream: Sendable {
    /// Requests that wait for the member or for an earlier request, in order.
    var requests = PendingWatchRequests()
    /// Requests that wait for their tenant's turn. They follow those in `requests`.
    var heldRequests: ArraySlice<WatchRequest> = []
    /// The index in `WatchHub.watchers` of each watch of this stream, keyed by watch ID.
    var watchers: [Int64: Int] = [:]
    /// IDs of watches that ended because of a compaction and that the client has neither cancelled nor used again.
    var compacted: Set<Int64> = []
    /// The watches that are paused until this stream's pending output has been sent. While there are tenants,
    /// watches that are behind also wait here for the stream's turn.
    var parked = WatcherQueue()
    /// Whether a turn for the watches in `parked` is queued.
    var hasCatchUpTurn: Bool = false
    /// Whether the stream has been closed, and remains only until its watches have been removed.
    var isClosed: Bool = false
    /// The number of bytes of output since `WatchHub.drained` last reported that all output was sent.
    var unsentBytes = 0
    /// The number of responses without events since `WatchHub.drained` last reported that all output was sent.
    var unsentAnswers: Int = 0
    /// The identity under which the client was last permitted to read its ranges; anonymous while authentication is
    /// off.
    var reader: ClientIdentity = .anonymous
    /// Whether the client has lost its access. Such a stream has no watches, gets no more responses, and is about to be
    /// ended.
    var isRevoked: Bool = false
    /// Whether this stream is paused because no memory could be reserved for a response. `WatchHub.resume` ends the
    /// pause.
    var awaitsMemory = false
    /// Whether this stream's connection can send one gRPC message in several pieces.
    var takesPieces: Bool = false
    /// The revision at which a requested progress notification for the whole stream is sent.
    var awaitedProgress: Int64?
    private var bytes: [UInt8] = []
    private var messages: [Range<Int>] = []
    /// A large response that is being sent in parts, and the responses queued after it. The queued responses must wait,
    /// because etcd's client drops the fragments that it has received if another response comes between them.
    private var unfinished: (response: LongResponse, behind: [[UInt8]])?
    private var nextID: Int64 = 0

    func isBlocked(_ limits: WatchLimits) -> Bool {
        awaitsMemory || unsentBytes > limits.unsentBytes || unfinished != nil || isClosed
    }

    var longResponse: LongResponse? { unfinished?.response }
    var hasOutput: Bool { !messages.isEmpty }

    /// Returns an unused watch ID. It is none of `compacted`, because the client may be about to cancel those.
    mutating func makeID() -> Int64 {
        while watchers[nextID] != nil || compacted.contains(nextID) { nextID += 1 }
        defer { nextID += 1 }
        return nextID
    }

    /// Appends a response to this stream's output.
    /// - Returns: whether the output was empty before and now holds this response.
    mutating func append(_ encode: (inout [UInt8]) -> Void) -> Bool {
        if unfinished != nil {
            var response: [UInt8] = []
            encode(&response)
            unfinished?.behind.append(response)
            return false
        }
        let start = bytes.count
        encode(&bytes)
        unsentBytes += bytes.count - start
        messages.append(start..<bytes.count)
        return messages.count == 1
    }

    /// Begins a large response that is sent in parts. ``appendNextPart(_:)`` produces each part.
    mutating func begin(_ response: LongResponse) {
        precondition(unfinished == nil, "the parts of two responses would mix")
        unfinished = (response, [])
    }

    /// Appends the next part of the large response in progress to this stream's output. After the last part, also
    /// appends the responses that were queued behind it.
    /// - Returns: whether this part is the first output that waits to be sent.
    mutating func appendNextPart(_ limits: WatchLimits) -> Bool {
        guard var rest = unfinished.take() else { return false }
        let isFirst: Bool = append { rest.response.appendNext(to: &$0, limits) }
        if rest.response.isFinished {
            for response in rest.behind { _ = append { $0.append(contentsOf: response) } }
        } else {
            unfinished = rest
        }
        return isFirst
    }

    mutating func takeOutput() -> WatchOutput {
        defer {
            bytes = []
            messages = []
        }
        return WatchOutput(bytes: bytes, messages: messages, remainingBytes: unfinished?.response.left ?? 0)
    }
}

struct PendingRequest: Sendable {
    var request: WatchRequest
    /// The number of the request to the member whose answer this request needs, or 0 if it needs none.
    var feedRequest: UInt64
    var answer: FeedResponse?
}

/// The queue of a stream's unanswered requests. A client may send tens of thousands at once, so each change takes
/// amortised O(1).
struct PendingWatchRequests: Sendable {
    private var items: [PendingRequest] = []
    /// The index of the first pending request. Earlier elements have already been dequeued.
    private var head = 0

    var count: Int { items.count - head }
    var first: PendingRequest? { head < items.count ? items[head] : nil }

    /// The key ranges of the requested watches that have passed the permission check, but still wait behind an earlier
    /// request.
    var permittedRanges: [KeyRange] {
        items[head...].compactMap { pending in
            guard case .create(let description) = pending.request, case .revision? = pending.answer else { return nil }
            return description.subject.range
        }
    }

    func contains(_ feedRequest: UInt64) -> Bool { items[head...].contains { $0.feedRequest == feedRequest } }

    mutating func append(_ request: PendingRequest) { items.append(request) }

    mutating func removeFirst() {
        head += 1
        if head == items.count {
            // Releases the memory: clients usually create many watches at once and then send no requests for a long
            // time.
            self = PendingWatchRequests()
        } else if head > 64, head * 2 > items.count {
            items.removeFirst(head)
            head = 0
        }
    }

    /// Stores the member's answer with the client request that waits for it. The member answers in order, so that
    /// request is near the front of the queue.
    /// - Returns: false if no client request waits for this answer.
    mutating func note(_ answer: FeedResponse, to feedRequest: UInt64) -> Bool {
        guard let position = items[head...].firstIndex(where: { $0.feedRequest == feedRequest }) else { return false }
        items[position].answer = answer
        return true
    }
}

/// A queue of watches, each given as its index in `WatchHub.watchers`. O(1) for each change.
///
/// Invariant: `items[head]` is a watch, or the queue is empty.
struct WatcherQueue: Sendable {
    private static let removed = -1

    private var items: [Int] = []
    private var head = 0
    /// The number of elements removed from the front of `items`.
    private var dropped = 0

    var isEmpty: Bool { head == items.count }
    var first: Int? { isEmpty ? nil : items[head] }
    /// All watches in the queue, from front to back.
    var all: [Int] { items[head...].filter { $0 != Self.removed } }
    /// The position of the first watch.
    var startPosition: Int { dropped + head }
    /// The position that the next watch will get.
    var endPosition: Int { dropped + items.count }

    /// Adds a watch to the back of the queue.
    /// - Returns: the watch's position, which is needed to remove it.
    mutating func append(_ watcher: Int) -> Int {
        items.append(watcher)
        return endPosition - 1
    }

    mutating func popFirst() -> Int? {
        guard let watcher = first else { return nil }
        head += 1
        skipRemoved()
        return watcher
    }

    mutating func remove(position: Int) {
        precondition(items[position - dropped] != Self.removed, "no watch at position \(position)")
        items[position - dropped] = Self.removed
        skipRemoved()
    }

    private mutating func skipRemoved() {
        while head < items.count, items[head] == Self.removed { head += 1 }
        if head > 64, head * 2 > items.count {
            items.removeFirst(head)
            dropped += head
            head = 0
        }
    }

    /// Removes and returns all watches.
    mutating func removeAll() -> [Int] {
        defer {
            dropped = endPosition
            items = []
            head = 0
        }
        return all
    }
}

/// Finds the groups of identical watches whose key or key range matches a given key.
///
/// Invariant: a key in `others` is in `keys`.
struct RangeIndex: Sendable {
    /// For each key that is watched on its own, not as a range: the number of its first group of watches. Usually there
    /// is no other.
    private var keys: [[UInt8]: Int] = [:]
    /// For a key that is watched with several sets of options: the numbers of the groups of watches beyond the one in
    /// `keys`.
    private var others: [[UInt8]: [Int]] = [:]
    private var ranges = IntervalTree()

    mutating func insert(_ range: KeyRange, _ group: Int) {
        if !range.isSingleKey {
            ranges.insert(range, group)
        } else if keys[range.start] == nil {
            keys[range.start] = group
        } else {
            others[range.start, default: []].append(group)
        }
    }

    mutating func remove(_ range: KeyRange, _ group: Int) {
        guard range.isSingleKey else { return ranges.remove(range, group) }
        if keys[range.start] == group {
            keys[range.start] = others[range.start]?.popLast()
        } else {
            others[range.start]?.removeAll { $0 == group }
        }
        if others[range.start]?.isEmpty ?? false { others[range.start] = nil }
    }

    /// Calls `body` with the number of each group of watches that covers `key`. Takes O(log ranges + groups found),
    /// expected.
    func forEachGroup(of key: ArraySlice<UInt8>, _ body: (Int) -> Void) {
        if !keys.isEmpty {
            let key = Array(key)
            if let group = keys[key] { body(group) }
            if !others.isEmpty, let groups = others[key] { for group in groups { body(group) } }
        }
        if !ranges.isEmpty { ranges.forEach(around: key, body) }
    }
}
