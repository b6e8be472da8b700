public import MartletAuth
public import MartletEtcdProto
public import MartletMVCC
package import MartletTenancy

/// A request to the member from a ``WatchHub``, which serves the watches of one event loop.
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

    /// Requests the store's current and compacted revisions, and subscribes to new changes. For a new watch, `range` is
    /// the key range that the watch's client must be permitted to read.
    case revision(ID, range: KeyRange?, hasPrevious: Bool)
    /// Requests older changes, for watches that are behind. The case is indirect so that it does not enlarge every
    /// client request.
    indirect case changes(HistoryRead)
    /// Requests the store's revision after a read index. The member answers each such request with
    /// ``FeedMessage/confirmedRevision(_:)``, however long it lacks a leader, so a hub sends one at a time.
    case confirmRevision
    /// Unsubscribes from new changes.
    case leave
}

/// A request to read older changes from the store for watches that are behind, with limits on the size of the answer.
public struct HistoryRead: Sendable, Equatable {
    /// The first revision to read.
    let first: Int64
    /// The keys whose changes are wanted.
    let keys: KeyRangeSet
    /// The keys whose changes are wanted with their previous values.
    let withPrevious: KeyRangeSet
    /// The size limit of the answer. The answer ends with the revision that brings it to this size.
    let bytes: Int
    /// The store is read in short steps. The request is answered after this many steps, even if few changes were found.
    let slices: Int
}

/// The answer to ``FeedRequest/revision(_:range:hasPrevious:)``.
public enum FeedResponse: Sendable, Equatable {
    /// - Parameters:
    ///   - current: the store's revision.
    ///   - compacted: the revision of the last compaction, or −1 if there has been none.
    ///   - published: the last revision whose changes have been published; later ones will follow.
    ///   - floor: the first revision at which this client may start the watch, or 0 if only compaction limits that.
    case revision(current: Int64, compacted: Int64, published: Int64, floor: Int64 = 0)
    /// The client is not permitted to read the range, for this reason.
    case refused(String, current: Int64)
    /// The member currently serves no watches; the stream ends.
    case unavailable(EtcdError)
}

/// A message from the member to a ``WatchHub``, which serves the watches of one event loop. Messages must be handled in
/// order.
public enum FeedMessage: Sendable {
    case answer(FeedResponse, to: FeedRequest.ID, ResponseHeader)
    /// Names the user who is permitted to read a new watch's range. While authentication is on, this message precedes
    /// the `answer` to the request with the same ID.
    case permitted(ClientIdentity, FeedRequest.ID)
    /// Users or roles have changed, or authentication was switched on or off. All key changes that were sent before
    /// this message happened before that.
    indirect case accessChanged(AuthStore)
    /// The tenants have changed, or the event loop has just subscribed and may not know them.
    indirect case tenantsChanged(WatchTenants)
    /// The leader has been lost for so long that streams which require one must end.
    case leaderLost
    /// The member serves no watches from now on: all streams must end with this error.
    case ended(EtcdError)
    /// The store's newest changes, and the header to use in watch responses from now on.
    case published(EventBatch, ResponseHeader)
    /// The answer to ``FeedRequest/changes(_:)``. It has all requested changes, or a first part that is large enough
    /// for a response.
    case changes(EventBatch)
    /// The answer to ``FeedRequest/changes(_:)`` if the changes up to this revision have been compacted.
    case compacted(Int64)
    /// The answer to ``FeedRequest/confirmRevision``. The cluster had no later revision when it was requested.
    case confirmedRevision(Int64)
}

/// The member's side of watches. It sends the store's new changes to the event loops that serve watches, and reads
/// older changes on request. It reads the store in short steps, so that a large change does not block the member.
///
/// Invariant: without subscribers nothing is read.
public struct EventFeed: Sendable {
    /// The most separate key ranges that `withPrevious` may hold. With more ranges, the events of all keys include
    /// their previous values.
    private static let previousRangeLimit: Int = 256
    /// While there are tenants, each step of reading older changes is divided into this many, because the requests of
    /// all tenants wait for it.
    private static let slicesWithTenants: Int = 8

    private struct Read {
        var sink: Int
        var batch: EventBatch
        let bytes: Int
        /// The number of rows that one step reads.
        let slice: Int
        var slicesLeft: Int
    }

    /// The numbers of the event loops that have subscribed to new changes.
    private var subscribers: [Int] = []
    /// The keys whose events must include the previous value, because a watch has asked for it. The set is emptied only
    /// when no event loop is subscribed.
    private var withPrevious: KeyRangeSet = KeyRangeSet()
    /// The last revision that has been published.
    private var published: Int64 = 0
    /// The new changes read so far for the subscribers, if one step of reading did not complete a revision.
    private var next: EventBatch?
    /// The unfinished reads of older changes. They take turns, one short step at a time.
    private var reads: [Read] = []
    private var ticksWithoutLeader = 0
    /// The numbers of the event loops that have had watch streams which require a leader.
    private var sinksRequiringLeader: Set<Int> = []
    /// The tenants that were last announced, or nil if there have never been any.
    private var tenants: TenantTable?
    /// The numbers of the subscribed event loops that have yet to learn `tenants`.
    private var uninformed: [Int] = []

    public init() {}

    public var hasSubscribers: Bool { !subscribers.isEmpty }
    package var subscribedSinks: [Int] { subscribers }
    public var hasReads: Bool { !reads.isEmpty }

    /// Returns whether changes are waiting to be published. Compaction must not remove their rows yet.
    public func isBehind(_ store: KeyValueStore) -> Bool { hasSubscribers && published < store.currentRevision }

    /// Handles a request from the event loop with the number `sink`.
    /// - Returns: the answer, if it is available immediately.
    /// - Parameters:
    ///   - header: cluster, member and term for the responses.
    ///   - floor: the history floor that applies to the client of a new watch, or 0 for none.
    public mutating func receive(
        _ request: FeedRequest, from sink: Int, _ store: KeyValueStore, header: ResponseHeader, floor: Int64 = 0
    ) -> FeedMessage? {
        switch request {
        case .revision(let id, let range, let hasPrevious):
            if subscribers.isEmpty {
                published = store.currentRevision
                withPrevious = KeyRangeSet()
            }
            if !subscribers.contains(sink) {
                subscribers.append(sink)
                if tenants != nil, !uninformed.contains(sink) { uninformed.append(sink) }
            }
            if hasPrevious {
                withPrevious.insert(range ?? KeyRange(key: [], rangeEnd: [0]), limit: Self.previousRangeLimit)
            }
            let answer = FeedResponse.revision(
                current: store.currentRevision, compacted: store.compactRevision, published: published, floor: floor)
            return .answer(answer, to: id, header)
        case .changes(let read):
            let batch: EventBatch = EventBatch(from: read.first, withPrevious: read.withPrevious, keys: read.keys)
            let parts: Int = store.tenants.isEmpty ? 1 : Self.slicesWithTenants
            reads.append(
                Read(
                    sink: sink, batch: batch, bytes: read.bytes, slice: KeyValueStore.eventSlice / parts,
                    slicesLeft: read.slices * parts))
            return nil
        case .confirmRevision: preconditionFailure("only the member can wait for a read index")
        case .leave:
            subscribers.removeAll { $0 == sink }
            reads.removeAll { $0.sink == sink }
            if subscribers.isEmpty { next = nil }
            return nil
        }
    }

    /// Returns the message that announces the current tenants, and the subscribed event loops that need it. Call this
    /// after each request and each change of the store. It takes O(1) while `current` is the same value as before.
    package mutating func announce(_ current: TenantTable) -> (sinks: [Int], message: FeedMessage)? {
        if tenants == nil, current.isEmpty { return nil }
        if tenants?.tenants != current.tenants { uninformed = subscribers }
        // Keep even an equal table, because arrays that share their storage compare in O(1).
        tenants = current
        if uninformed.isEmpty { return nil }
        defer { uninformed = [] }
        return (uninformed, .tenantsChanged(WatchTenants(current)))
    }

    public mutating func reportLeaderLoss(to sink: Int) { sinksRequiringLeader.insert(sink) }

    /// Advances the time by one tick. Streams that require a leader end after three election timeouts without one.
    /// - Returns: the numbers of the event loops whose streams must be told that the leader is lost.
    public mutating func tick(hasLeader: Bool, electionTicks: Int) -> [Int] {
        ticksWithoutLeader = hasLeader ? 0 : ticksWithoutLeader + 1
        return ticksWithoutLeader == 3 * electionTicks ? sinksRequiringLeader.sorted() : []
    }

    /// Ends all subscriptions to new changes, and all reads of older changes.
    /// - Returns: the numbers of the event loops that had any, and must be notified.
    public mutating func endAll() -> [Int] {
        let sinks = Set(subscribers).union(reads.map(\.sink)).sorted()
        subscribers.removeAll()
        reads.removeAll()
        next = nil
        return sinks
    }

    /// Handles the replacement of the store. If the former store had wrong data, watches may have received revisions
    /// that the new store has yet to reach. They would miss the real changes of those revisions, so all subscriptions
    /// and reads then end.
    /// - Returns: the numbers of the event loops whose subscriptions or reads have ended.
    public mutating func storeReplaced(by store: KeyValueStore) -> [Int] {
        guard published <= store.currentRevision || subscribers.isEmpty else { return endAll() }
        next = nil
        // Skip the changes that the new store has compacted. The watches notice that revisions are missing.
        published = max(published, store.compactRevision - 1)
        return []
    }

    /// Reads the store's next changes for the subscribed event loops. Call this after each change of the store; it
    /// costs nothing without subscribers.
    /// - Returns: the changes, and the numbers of the event loops that receive them. The result is nil if there are no
    ///   new changes, or if a revision has not been read completely.
    public mutating func publish(_ store: KeyValueStore) throws(StoreError) -> (sinks: [Int], batch: EventBatch)? {
        guard isBehind(store) else { return nil }
        var batch = next ?? EventBatch(from: published + 1, withPrevious: withPrevious)
        next = nil
        let isWhole: Bool
        do { isWhole = try store.readEvents(into: &batch, includingCompacted: true) } catch {
            // After a damaged page, skip to the current revision. The watches notice that revisions are missing, and
            // hit the same page when they read those from the store.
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

    /// Continues one of the pending reads of older changes by a short step. The reads take turns.
    /// - Returns: the answer and the number of the event loop that asked, if that read is now complete.
    public mutating func read(_ store: KeyValueStore) throws(StoreError) -> (sink: Int, report: FeedMessage)? {
        guard !reads.isEmpty else { return nil }
        var read = reads.removeFirst()
        do throws(StoreError) {
            let isWhole = try store.readEvents(into: &read.batch, limit: read.slice, byteLimit: read.bytes)
            read.slicesLeft -= 1
            let isEnough =
                read.batch.last >= store.currentRevision || read.batch.bytes.count >= read.bytes
                || (read.slicesLeft <= 0 && read.batch.last >= read.batch.first)
            if isWhole, isEnough { return (read.sink, .changes(read.batch)) }
            // A read that has stopped inside a large revision continues first, so that several reads do not each hold a
            // part of that revision in memory.
            reads.insert(read, at: read.batch.bytes.count >= read.bytes ? 0 : reads.count)
            return nil
        } catch {
            // If a damaged page has destroyed the requested changes, report them as compacted. The watch API has no
            // other way to tell a client that they are gone.
            if error.isDamage { return (read.sink, .compacted(store.currentRevision + 1)) }
            guard case .rejected(.compacted) = error else { throw error }
            return (read.sink, .compacted(store.compactRevision))
        }
    }
}
