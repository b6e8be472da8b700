public import MartletAuth
public import MartletEtcdProto
public import MartletMVCC

/// A request of the watch hub to the member.
public enum FeedRequest: Sendable, Equatable {
    /// The ID that matches an answer to its request.
    public struct ID: Hashable, Sendable {
        public var number: UInt64
        public var stream: Int

        package init(number: UInt64, stream: Int) {
            self.number = number
            self.stream = stream
        }
    }

    /// Requests the member's current revisions and subscribes to new changes. For a new watch, `range` is the range
    /// that its client must be permitted to read.
    case revision(ID, range: KeyRange?, hasPrevious: Bool)
    /// Requests older changes, for watches that catch up. It is boxed so that it does not enlarge every client request.
    indirect case changes(HistoryRead)
    /// Unsubscribes from new changes.
    case leave
}

/// A watch hub's request for older changes from the store, with the limits on the size of one answer.
public struct HistoryRead: Sendable, Equatable {
    /// The first revision to read.
    let first: Int64
    /// The keys whose changes are wanted.
    let keys: KeyRangeSet
    /// The keys whose changes are wanted with their previous values.
    let withPrevious: KeyRangeSet
    /// The size limit of the answer. The answer ends with the revision that brings it to this size.
    let bytes: Int
    /// The number of slices of the store after which the read is answered, even if it has found few changes.
    let slices: Int
}

/// The answer to ``FeedRequest/revision(_:range:hasPrevious:)``.
public enum FeedResponse: Sendable, Equatable {
    /// - Parameters:
    ///   - current: the store's revision.
    ///   - compacted: the revision of the last compaction, or −1 if there has been none.
    ///   - published: the last revision whose changes have been published; later ones will follow.
    case revision(current: Int64, compacted: Int64, published: Int64)
    /// The client is not permitted to read the range, for this reason.
    case refused(String, current: Int64)
    /// The member currently serves no watches; the stream ends.
    case unavailable(EtcdError)
}

/// A message of the member to the watch hubs. The order of messages is significant.
public enum FeedMessage: Sendable {
    case answer(FeedResponse, to: FeedRequest.ID, ResponseHeader)
    /// Names the user who is permitted to read a new watch's range. While authentication is on, this message precedes
    /// the answer for that watch.
    case permitted(ClientIdentity, FeedRequest.ID)
    /// Users or roles have changed, or authentication was switched on or off. All changes published before this message
    /// are older than the new rules.
    indirect case accessChanged(AuthStore)
    /// The leader has been lost for so long that streams which require one must end.
    case leaderLost
    /// The member serves no watches from now on: all streams must end with this error.
    case ended(EtcdError)
    /// The newest changes, and the header for the following responses.
    case published(EventBatch, ResponseHeader)
    /// The answer to ``FeedRequest/changes(_:)``. It has all requested changes, or a first part that is large enough
    /// for a response.
    case changes(EventBatch)
    /// The answer to ``FeedRequest/changes(_:)`` if the changes up to this revision have been compacted.
    case compacted(Int64)
}

/// The member's side of watches: publishes the store's changes to the watch hubs and reads older changes for them. It
/// reads all changes from the store's rows in slices, so that a large change does not block the member.
///
/// Invariant: without subscribers nothing is read.
public struct EventFeed: Sendable {
    /// The most separate key ranges for which previous values are tracked. Beyond it, the previous values of all keys
    /// are published.
    private static let previousRangeLimit: Int = 256

    private struct Read {
        var sink: Int
        var batch: EventBatch
        let bytes: Int
        var slicesLeft: Int
    }

    /// The sinks that get new changes.
    private var subscribers: [Int] = []
    /// The keys for which any watch has asked for previous values since the feed last had no subscribers.
    private var withPrevious: KeyRangeSet = KeyRangeSet()
    /// The last revision that has been published.
    private var published: Int64 = 0
    /// The incomplete batch of the next publication, if one slice was not enough.
    private var next: EventBatch?
    /// The reads in progress; they get slices in round-robin order.
    private var reads: [Read] = []
    private var ticksWithoutLeader = 0
    /// The sinks that have had streams which require a leader.
    private var sinksRequiringLeader: Set<Int> = []

    public init() {}

    public var hasSubscribers: Bool { !subscribers.isEmpty }
    package var subscribedSinks: [Int] { subscribers }
    public var hasReads: Bool { !reads.isEmpty }

    /// Returns whether changes are waiting to be published. Compaction must not remove their rows yet.
    public func isBehind(_ store: KeyValueStore) -> Bool { hasSubscribers && published < store.currentRevision }

    /// Handles a request of a sink.
    /// - Returns: the answer, if it is available immediately.
    /// - Parameter header: cluster, member and term for the responses.
    public mutating func receive(
        _ request: FeedRequest, from sink: Int, _ store: KeyValueStore, header: ResponseHeader
    ) -> FeedMessage? {
        switch request {
        case .revision(let id, let range, let hasPrevious):
            if subscribers.isEmpty {
                published = store.currentRevision
                withPrevious = KeyRangeSet()
            }
            if !subscribers.contains(sink) { subscribers.append(sink) }
            if hasPrevious {
                withPrevious.insert(range ?? KeyRange(key: [], rangeEnd: [0]), limit: Self.previousRangeLimit)
            }
            let answer = FeedResponse.revision(
                current: store.currentRevision, compacted: store.compactRevision, published: published)
            return .answer(answer, to: id, header)
        case .changes(let read):
            let batch: EventBatch = EventBatch(from: read.first, withPrevious: read.withPrevious, keys: read.keys)
            reads.append(Read(sink: sink, batch: batch, bytes: read.bytes, slicesLeft: read.slices))
            return nil
        case .leave:
            subscribers.removeAll { $0 == sink }
            reads.removeAll { $0.sink == sink }
            if subscribers.isEmpty { next = nil }
            return nil
        }
    }

    public mutating func reportLeaderLoss(to sink: Int) { sinksRequiringLeader.insert(sink) }

    /// Advances the time by one tick. Streams that require a leader end after three election timeouts without one.
    /// - Returns: the sinks to notify.
    public mutating func tick(hasLeader: Bool, electionTicks: Int) -> [Int] {
        ticksWithoutLeader = hasLeader ? 0 : ticksWithoutLeader + 1
        return ticksWithoutLeader == 3 * electionTicks ? sinksRequiringLeader.sorted() : []
    }

    /// Ends all subscriptions and reads.
    /// - Returns: the sinks to notify.
    public mutating func endAll() -> [Int] {
        let sinks = Set(subscribers).union(reads.map(\.sink)).sorted()
        subscribers.removeAll()
        reads.removeAll()
        next = nil
        return sinks
    }

    /// Handles the replacement of the store. If the former store had wrong data, it may have published revisions that
    /// the new store has yet to reach. All subscriptions and reads then end, because their watches would miss those
    /// changes.
    /// - Returns: the sinks whose subscriptions or reads have ended.
    public mutating func storeReplaced(by store: KeyValueStore) -> [Int] {
        guard published <= store.currentRevision || subscribers.isEmpty else { return endAll() }
        next = nil
        // Changes compacted in the new store cannot be published; the watches detect the gap.
        published = max(published, store.compactRevision - 1)
        return []
    }

    /// Reads the next changes to publish. Called after each change of the store; costs nothing without subscribers.
    /// - Returns: the batch and the sinks that receive it; nil if there is nothing to publish, or a revision has not
    ///   been read completely.
    public mutating func publish(_ store: KeyValueStore) throws(StoreError) -> (sinks: [Int], batch: EventBatch)? {
        guard isBehind(store) else { return nil }
        var batch = next ?? EventBatch(from: published + 1, withPrevious: withPrevious)
        next = nil
        let isWhole: Bool
        do { isWhole = try store.readEvents(into: &batch, includingCompacted: true) } catch {
            // Publication skips past a damaged page. The watches detect the gap, and hit the same page when they read
            // the store.
            if error.isDamage { published = store.currentRevision }
            throw error
        }
        guard isWhole, batch.last > published else {
            next = batch
            return nil
        }
        published = batch.last
        return (subscribers, batch)
    }

    /// Performs a slice of the next read in round-robin order.
    /// - Returns: its answer with the sink that requested it, if the answer is ready.
    public mutating func read(_ store: KeyValueStore) throws(StoreError) -> (sink: Int, report: FeedMessage)? {
        guard !reads.isEmpty else { return nil }
        var read = reads.removeFirst()
        do throws(StoreError) {
            let isWhole = try store.readEvents(into: &read.batch, byteLimit: read.bytes)
            read.slicesLeft -= 1
            let isEnough =
                read.batch.last >= store.currentRevision || read.batch.bytes.count >= read.bytes
                || (read.slicesLeft <= 0 && read.batch.last >= read.batch.first)
            if isWhole, isEnough { return (read.sink, .changes(read.batch)) }
            // A read in the middle of a large revision goes first, so that the sinks do not each hold a part of that
            // revision in memory.
            reads.insert(read, at: read.batch.bytes.count >= read.bytes ? 0 : reads.count)
            return nil
        } catch {
            // A damaged page has destroyed this history on this member. Reporting a compaction is the only way to tell
            // a client so.
            if error.isDamage { return (read.sink, .compacted(store.currentRevision + 1)) }
            guard case .rejected(.compacted) = error else { throw error }
            return (read.sink, .compacted(store.compactRevision))
        }
    }
}
