internal import Base
public import MartletEtcdProto
public import MartletMVCC
internal import MartletTenancy

/// The watches of the streams that one event loop serves, as a pure state machine. Its inputs are changes of the store
/// and requests of clients; its outputs are responses and requests to the member.
///
/// All changes form one log, ordered by revision, and each watch has a cursor: the next revision that it needs. A watch
/// whose cursor is at the end of the log is *synced*: it receives new changes immediately. Any other one is *unsynced*
/// and catches up from its cursor, from the newest part of the log in memory or from the store. So a watch can neither
/// miss a change nor receive one twice, however long it is delayed.
///
/// ```swift
/// var hub = WatchHub(limits: WatchLimits(), header: header)
/// let stream = hub.open()
/// hub.receive(.create(description), on: stream)
/// // hub.takeFeedRequests() → the member's EventFeed → hub.receive(report)
/// // hub.takeOutput { stream, output in … }
/// ```
///
/// While the cluster has tenants, they take turns at all large work; see `WatchHub+Turns.swift`.
///
/// Invariants: (1) every watch is in exactly one of `future`, `lagging`, `unread`, a party's `unadmitted`, its stream's
/// `parked` and the `synced` list of its group of identical watches; (2) a synced watch's cursor is `log.last + 1`, or
/// that of its group's backlog; (3) all matching changes below a watch's cursor have been passed to its stream; (4) a
/// party is in `waitingParties` once if it has turns, and otherwise not at all.
public struct WatchHub: Sendable {
    var limits: WatchLimits
    /// The cluster ID, member ID and term for every response. The revision is filled in for each response.
    var header: ResponseHeader
    var log: EventLog
    /// The last compaction revision that the member has reported.
    var compacted: Int64 = -1
    var streams: [WatchStream?] = []
    var freeStreams: [Int] = []
    var watchers: [Watcher?] = []
    var freeWatchers: [Int] = []
    /// The groups of watches that have the same key range and options, indexed by group number.
    var groups: [WatchGroup] = []
    var freeGroups: [Int] = []
    var groupNumbers: [WatchSubject: Int] = [:]
    var index = RangeIndex()
    /// Watches that start at a revision that has not been reached yet, ordered by that revision.
    var future = IndexedPriorityQueue<Int64>()
    var ahead: WatchesAhead = WatchesAhead()
    /// Watches that catch up, in the order in which they are served. While there are tenants, it holds only those that
    /// `history` was read for.
    var lagging = WatcherQueue()
    /// Watches that wait for changes from the store, in the order in which they are served.
    var unread = WatcherQueue()
    /// The first revision of the store read in progress.
    var readingFrom: Int64?
    /// Whether the last read of older changes began at the lowest revision that any watch needs. Every other read is
    /// for the watch that has waited longest.
    var readsForLowestCursor: Bool = false
    /// The older changes that were last read from the store, kept until all watches that waited for them have been
    /// served.
    var history: (run: EventRun, endPosition: Int)?
    var held: HeldBatches = HeldBatches()
    /// Whether the member currently sends the store's new changes to this `WatchHub`.
    var isSubscribed = false
    /// The number of waiting requests of all streams.
    var waitingRequests = 0
    var feedRequests: [FeedRequest] = []
    var lastRequestNumber: UInt64 = 0
    /// Streams to be ended with an error.
    var failures: [(stream: Int, error: EtcdError)] = []
    /// Streams whose clients have lost their access, until ``takeFailures()`` returns them.
    var revoked: [Int] = []
    /// Streams with output that has not been taken.
    var streamsWithOutput: [Int] = []
    /// Streams that wait for a progress notification.
    var awaitingProgress: [Int] = []
    /// The groups of identical watches that match an event in the new changes that are being delivered.
    var touched: [Int] = []
    /// The number of events sent, counted once for each watch that received them.
    public internal(set) var eventsSent: UInt64 = 0
    /// The sizes of the events in the output that has not been taken.
    public internal(set) var sentEvents: [SentEvents] = []

    var tenants: WatchTenants = WatchTenants(TenantTable())
    var parties: [WatchParty] = [WatchParty()]
    var freeParties: [Int] = []
    /// The index in `parties` of each tenant's party, by the tenant's name.
    var partyNumbers: [String: Int] = [:]
    /// The parties that have waiting work, in the order in which they are served.
    var waitingParties: ArraySlice<Int> = []
    /// The backlog of each postponed group, by group number.
    var backlogs: [Int: GroupBacklog] = [:]
    /// The size of the events in `backlogs`.
    var backlogBytes: Int = 0
    /// The events that were last encoded in this call of ``work(limit:reserve:)``, for identical watches to reuse.
    var lastCatchUp: CatchUp?
    /// The number of times that output has been taken.
    var step: Int = 0
    /// All work done so far, in the units of ``WatchWork``.
    var effort: Int = 0
    /// The number of closed streams that still have watches.
    var closingStreams: Int = 0
    /// The index in `watchers` that the search for the watches of closed streams has reached.
    var sweepPosition: Int = 0

    /// - Parameter header: cluster, member and term.
    public init(limits: WatchLimits = WatchLimits(), header: ResponseHeader) {
        self.limits = limits
        self.header = header
        log = EventLog(after: 0, byteLimit: limits.logBytes)
    }

    /// The number of watches that have been created and not cancelled.
    public var watcherCount: Int { watchers.count - freeWatchers.count }
    public var streamCount: Int { streams.count - freeStreams.count - closingStreams }
    /// The number of unsynced watches.
    public var unsyncedCount: Int { watcherCount - groups.reduce(0) { $0 + ($1.isPostponed ? 0 : $1.synced.count) } }
    /// Whether ``work(limit:reserve:)`` or ``takeFailures()`` has work.
    public var hasWork: Bool {
        !lagging.isEmpty || history != nil || !revoked.isEmpty || !waitingParties.isEmpty || closingStreams > 0
    }

    /// Sets how many unsent bytes each stream may have in memory. The caller lowers this limit when memory is scarce.
    public mutating func setUnsentByteLimit(_ bytes: Int) {
        limits.unsentBytes = bytes
        limits.responseBytes = bytes / 4
    }

    // MARK: Streams

    /// Opens a stream.
    /// - Parameter takesPieces: whether the stream's output may end inside a message; see
    ///   ``WatchOutput/remainingBytes``.
    /// - Returns: the stream's number, which is reused after ``close(_:)``.
    public mutating func open(takesPieces: Bool = false) -> Int {
        var stream = WatchStream()
        stream.takesPieces = takesPieces
        if let free = freeStreams.popLast() {
            streams[free] = stream
            return free
        }
        streams.append(stream)
        return streams.count - 1
    }

    /// Closes a stream with its watches. While there are tenants, ``work(limit:reserve:)`` removes many watches later.
    public mutating func close(_ stream: Int) {
        guard let closed = streams[stream], !closed.isClosed else {
            preconditionFailure("stream \(stream) is not open")
        }
        waitingRequests -= closed.requests.count
        if closed.longResponse != nil { held.release(stream) }
        if hasTenants, closed.watchers.count > limits.fewWatches {
            var remains = WatchStream()
            remains.isClosed = true
            remains.watchers = closed.watchers
            remains.parked = closed.parked
            streams[stream] = remains
            closingStreams += 1
            return
        }
        for id in closed.watchers.keys.sorted() { closed.watchers[id].map { remove($0) } }
        free(stream: stream)
        leaveIfUnwatched()
    }

    private mutating func free(stream: Int) {
        streams[stream] = nil
        freeStreams.append(stream)
    }

    /// Reports that all output of a stream has been sent. The stream then continues with the next part of a large
    /// response, or with the watches that were paused because it was full.
    /// - Returns: whether the stream was blocked or accepted no requests; otherwise nothing has changed.
    @discardableResult
    public mutating func drained(_ stream: Int) -> Bool {
        // A stream with paused (`parked`) watches counts as blocked even if it is below its limit on unsent bytes,
        // because that limit may have grown since they were paused.
        guard let isBlocked = streams[stream].map({ $0.isBlocked(limits) || !$0.parked.isEmpty }) else { return false }
        let tookRequests: Bool = takesRequests(stream)
        streams[stream]?.unsentBytes = 0
        // While a large response is being sent in parts, the answers queued behind it are still unsent.
        if streams[stream]?.longResponse == nil {
            streams[stream]?.unsentAnswers = 0
        } else if streams[stream]?.hasOutput == false {
            appendNextPart(of: stream)
        }
        guard isBlocked else { return !tookRequests }
        unpark(stream)
        return true
    }

    /// A function that tries to reserve memory for a stream's response with events, and returns whether it succeeded.
    /// After a refusal the stream's watches make no progress until ``resume(_:)`` is called.
    public typealias Reserve = (_ bytes: Int, _ stream: Int) -> Bool

    /// Resumes the watches of a stream, after memory has become available for the response that `Reserve` refused.
    public mutating func resume(_ stream: Int) {
        streams[stream]?.awaitsMemory = false
        unpark(stream)
    }

    private mutating func unpark(_ stream: Int) {
        if hasTenants { return enqueueCatchUp(of: stream) }
        for watcher in streams[stream]?.parked.removeAll() ?? [] { place(watcher) }
    }

    /// Returns the memory that a stream needs to finish a large response that is sent in parts. It covers the next
    /// part, and the unencoded changes that are charged to this stream.
    public func heldBytes(of stream: Int) -> Int {
        streams[stream]?.longResponse.map { $0.outputBytes(limits) + held.bytes(paidBy: stream) } ?? 0
    }

    /// Returns and clears the streams whose ``heldBytes(of:)`` have grown although they got no output. They are now
    /// charged for shared changes that another stream has finished with.
    public mutating func takeNewPayers() -> [Int] { held.takeNewPayers() }

    mutating func appendNextPart(of stream: Int) {
        if streams[stream]?.appendNextPart(limits) == true { streamsWithOutput.append(stream) }
        if streams[stream]?.longResponse == nil { held.release(stream) }
    }

    /// Returns whether a stream accepts further requests, for backpressure. If not, check again after its output has
    /// been sent or the member has answered. A backlog of events does not block requests, because it may never end.
    public func takesRequests(_ stream: Int) -> Bool {
        guard let stream = streams[stream] else { return false }
        return stream.requests.count + stream.heldRequests.count < limits.queuedRequests
            && stream.unsentAnswers < limits.queuedRequests
    }

    // MARK: Output

    /// Passes the collected output of each stream to `body`.
    public mutating func takeOutput(_ body: (_ stream: Int, _ output: WatchOutput) -> Void) {
        step += 1
        sentEvents.removeAll(keepingCapacity: true)
        var numbers: [Int] = []
        swap(&numbers, &streamsWithOutput)
        for number in numbers {
            guard let output = streams[number]?.takeOutput(), !output.messages.isEmpty else { continue }
            body(number, output)
        }
    }

    /// Returns and clears the streams to be ended with an error; the caller closes them.
    public mutating func takeFailures() -> [(stream: Int, error: EtcdError)] {
        defer { failures = [] }
        return revoked.isEmpty ? failures : failures + takeRevoked()
    }

    /// Returns and clears the requests to the member. The order is significant.
    public mutating func takeFeedRequests() -> [FeedRequest] {
        defer { feedRequests = [] }
        return feedRequests
    }

    // MARK: Places of watches

    /// Files a watch according to the next revision that it needs: in `future`, in `lagging`, among its group's
    /// up-to-date watches, or in `parked` if its stream is blocked. The watch must not be in any of these yet.
    /// - Parameter sharesRead: whether `history` was read for this watch, and has its next changes.
    mutating func place(_ number: Int, sharesRead: Bool = false) {
        guard let watcher = watchers[number] else { preconditionFailure("no watch \(number)") }
        if watcher.cursor > log.last + 1 {
            future.set(number, watcher.cursor)
            watchers[number]?.place = .future
        } else if streams[watcher.stream]?.isBlocked(limits) ?? true {
            park(number, on: watcher.stream)
        } else if watcher.cursor == log.last + 1 {
            join(number)
        } else if hasTenants, !sharesRead {
            park(number, on: watcher.stream)
            enqueueCatchUp(of: watcher.stream)
        } else {
            watchers[number]?.place = .lagging(position: lagging.append(number))
        }
    }

    private mutating func park(_ number: Int, on stream: Int) {
        guard let position = streams[stream]?.parked.append(number) else { return }
        watchers[number]?.place = .parked(position: position)
    }

    private mutating func join(_ number: Int) {
        guard var group = watchers[number]?.group else { return }
        // The watches of a postponed group are behind this one, so another group takes over the subject.
        while groups[group].isPostponed || groups[group].isRetired {
            if !groups[group].isRetired { groupNumbers[groups[group].subject] = nil }
            groups[group].isRetired = true
            let successor: Int = takeGroup(groups[group].subject)
            releaseGroup(group)
            group = successor
            watchers[number]?.group = group
        }
        if groups[group].synced.isEmpty { index.insert(groups[group].subject.range, group) }
        watchers[number]?.place = .synced(position: groups[group].synced.count)
        groups[group].synced.append(number)
    }

    /// Returns whether a watch has been given all its events through the end of the log.
    func isSynced(_ watcher: Watcher) -> Bool {
        if case .synced = watcher.place { !groups[watcher.group].isPostponed } else { false }
    }

    /// Removes a watch from the up-to-date watches in its group of identical watches. O(1).
    mutating func leaveGroup(_ number: Int) {
        guard let watcher = watchers[number], case .synced(let position) = watcher.place else { return }
        let last = groups[watcher.group].synced.removeLast()
        if last != number {
            groups[watcher.group].synced[position] = last
            watchers[last]?.place = .synced(position: position)
        }
        if groups[watcher.group].synced.isEmpty { index.remove(groups[watcher.group].subject.range, watcher.group) }
        watchers[number]?.place = .none
    }

    /// Ends a watch.
    mutating func remove(_ number: Int) {
        guard let watcher = watchers[number] else { preconditionFailure("no watch \(number)") }
        switch watcher.place {
        case .synced: leaveGroup(number)
        case .future: future.remove(number)
        case .parked(let position): streams[watcher.stream]?.parked.remove(position: position)
        case .lagging(let position): lagging.remove(position: position)
        case .unread(let position): unread.remove(position: position)
        case .unadmitted(let position, let party): parties[Int(party)].unadmitted.remove(position: position)
        case .none: break
        }
        ahead.remove(number)
        streams[watcher.stream]?.watchers[watcher.id] = nil
        releaseGroup(watcher.group)
        watchers[number] = nil
        freeWatchers.append(number)
        if streams[watcher.stream]?.isClosed == true, streams[watcher.stream]?.watchers.isEmpty == true {
            closingStreams -= 1
            free(stream: watcher.stream)
        }
    }

    /// Returns the number of the group of watches with this key range and these options, and counts one more watch in
    /// it. Creates the group if there is none.
    mutating func takeGroup(_ subject: WatchSubject) -> Int {
        let number: Int
        if let known = groupNumbers[subject] {
            number = known
        } else {
            let group = WatchGroup(subject: subject, party: party(of: subject))
            if let free = freeGroups.popLast() {
                groups[free] = group
                number = free
            } else {
                groups.append(group)
                number = groups.count - 1
            }
            groupNumbers[subject] = number
        }
        groups[number].users += 1
        parties[groups[number].party].watches += 1
        return number
    }

    private mutating func releaseGroup(_ number: Int) {
        groups[number].users -= 1
        parties[groups[number].party].watches -= 1
        freeIfUnused(number)
    }

    /// Frees a group that has no watches, unless a queued turn still names it.
    mutating func freeIfUnused(_ number: Int) {
        guard groups[number].users == 0, !groups[number].isPostponed else { return }
        if !groups[number].isRetired { groupNumbers[groups[number].subject] = nil }
        freeGroups.append(number)
    }

    /// Unsubscribes from changes if there are no watches.
    mutating func leaveIfUnwatched() {
        guard isSubscribed, watcherCount == 0, waitingRequests == 0 else { return }
        isSubscribed = false
        readingFrom = nil
        history = nil
        log.removeAll()
        feedRequests.append(.leave)
    }
}

/// Encoded `WatchResponse`s for one stream.
public struct WatchOutput: Sendable {
    public let bytes: [UInt8]
    /// The range of each message in `bytes`. If the previous output ended inside a message, the first range continues
    /// that message.
    public let messages: [Range<Int>]
    /// The number of bytes of the last message that will follow in later output.
    public let remainingBytes: Int
}

/// The limits for the watches of one event loop.
public struct WatchLimits: Sendable {
    /// The number of bytes of the newest changes that are kept for watches that are slightly behind.
    public var logBytes = 8 << 20
    /// A stream's watches are paused while it has more unsent bytes than this. It is also the size of each piece of a
    /// large message, and of a read of older changes when few watches wait.
    public var unsentBytes = 1 << 20
    /// The most requests that may wait on one watch stream. The same limit applies to its unsent responses without
    /// events.
    public var queuedRequests = 1000
    /// The size in bytes from which a response is split into fragments, if the client allows it. etcd uses
    /// `--max-request-bytes` + 512 KiB.
    public var fragmentBytes = 1_572_864 + 524_288
    /// The size limit in bytes of one response to an unsynced watch. A revision is never split to meet it.
    public var responseBytes = 256 << 10
    /// While there are tenants: the work that one of them gets in a step, counted in events examined. It takes about
    /// 0.1 ms, and is enough for ten connections or 200 watches.
    public var stepWork: Int = 2000
    /// While there are tenants: the most identical watches that get an event without waiting for a turn, and the most
    /// watches that are removed at once when their stream closes.
    public var fewWatches: Int = 16
    /// The most watches of one tenant that take part in a read of the store. Each of them is visited when the read
    /// begins and when it ends.
    public var readersOfTenant: Int = 512
    #if DEBUG
        /// An injected fault, to show that the tests' checks of watch histories detect it.
        package var fault: WatchFault?
    #endif

    public init() {}
}
