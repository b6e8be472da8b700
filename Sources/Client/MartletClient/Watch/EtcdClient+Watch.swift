package import MartletEtcdProto
internal import SwiftProtobuf
internal import Synchronization

/// A change of a key.
public enum WatchEvent: Sendable, Hashable {
    /// The key was created or changed.
    case put(KeyValue)
    /// The key was deleted, or its lease has ended.
    case delete(ByteString, revision: Int64)
}

/// A change of a key, and what was there before.
public struct KeyChange: Sendable, Hashable {
    /// What has happened.
    public let event: WatchEvent
    /// Nil for a new key, if previous values were not asked for, or if a compaction has dropped this one.
    public let previous: KeyValue?

    /// A value for tests of a program.
    public init(_ event: WatchEvent, previous: KeyValue? = nil) {
        self.event = event
        self.previous = previous
    }
}

/// What ``EtcdClient/updates(of:from:withPreviousValues:)`` reports.
public enum WatchUpdate: Sendable, Hashable {
    /// The changes of one revision.
    case changes([KeyChange])
    /// Changes may happen from now on that are reported only later. The client keeps trying.
    case lostContact(ClientError)
    /// A member serves the watch again. The changes that were missed come next.
    case regainedContact
}

extension EtcdClient {
    /// The changes of keys, each revision whole in one element, in order.
    ///
    /// The watch goes on at another member after any failure, for as long as it takes, and neither loses nor repeats a
    /// change; ``updates(of:from:withPreviousValues:)`` also tells of such times. The server holds back what is not
    /// asked for, beyond 1 MiB. The iteration throws ``ClientError/Code/compacted`` if changes that it needs are no
    /// longer in the history.
    /// - Parameter revision: the first to report; nil for all changes after this call has returned.
    public func watch(_ keys: KeyRange, from revision: Int64? = nil) async throws -> Responses<[WatchEvent]> {
        let updates = try await updates(of: keys, from: revision)
        return Responses(pulling: {
            var updates = updates.makeAsyncIterator()
            return {
                while let update = try await updates.next() {
                    if case .changes(let changes) = update { return changes.map(\.event) }
                }
                return nil
            }
        })
    }

    /// Like ``watch(_:from:)``, and also reports when the watch loses contact with the cluster: at the latest after
    /// ``Configuration/keepaliveInterval`` and ``Configuration/keepaliveTimeout``, 15 seconds by default.
    public func updates(of keys: KeyRange, from revision: Int64? = nil, withPreviousValues: Bool = false) async throws
        -> Responses<WatchUpdate>
    {
        let seen = revision == nil ? try await point(keys) : WatchTable.Point()
        let start = revision.map { max($0, 1) } ?? seen.revision + 1
        return Responses(pulling: {
            var reader = WatchReader(subscribe(keys, from: start, seen: seen, withPreviousValues), in: namespace)
            var hasContact = true
            return {
                while true {
                    switch try await reader.next() {
                    case .changes(let changes): return .changes(changes)
                    case .lostContact(let error):
                        hasContact = false
                        return .lostContact(error)
                    case .resumed:
                        if hasContact { continue }
                        hasContact = true
                        return .regainedContact
                    }
                }
            }
        })
    }

    /// Where the cluster stands.
    func point(_ keys: KeyRange) async throws -> WatchTable.Point {
        var request = rangeRequest(keys)
        request.countOnly = true
        let response: Etcdserverpb_RangeResponse = try await call("KV/Range", request, as: .repeatable)
        return WatchTable.Point(cluster: response.header.clusterID, revision: response.header.revision)
    }

    func subscribe(
        _ keys: KeyRange, from revision: Int64, seen: WatchTable.Point, _ withPreviousValues: Bool = false,
        onlyDeletions: Bool = false
    )
        -> Subscription
    {
        var create = Etcdserverpb_WatchCreateRequest()
        (create.key, create.rangeEnd) = keys.bounds(in: namespace)
        create.startRevision = revision
        create.prevKv = withPreviousValues
        create.filters = onlyDeletions ? [.noput] : []
        // They keep a quiet watch ahead of compactions.
        create.progressNotify = true
        // A watch that has paused gets up to 1,000 revisions at once from etcd.
        create.fragment = true
        return watches.subscribe(create, seen: seen)
    }

    package func subscribe(_ create: Etcdserverpb_WatchCreateRequest) -> Subscription { watches.subscribe(create) }

    /// Asks the member for its revision, which all watches then get.
    package func requestProgress() { watches.requestProgress() }

    /// Runs one watch on streams of its own, until it is cancelled by its task or by the server.
    /// - Parameter progress: called again and again; when it returns, the member is asked for its revision.
    package func watch(
        _ create: Etcdserverpb_WatchCreateRequest, progress: @escaping @Sendable () async throws -> Void,
        receive: (Etcdserverpb_WatchResponse) async throws -> Void
    ) async throws -> Never {
        let own = SharedWatches(connections, at: pinned)
        let subscription = own.subscribe(create)
        let asking = Task {
            while true {
                try await progress()
                try Task.checkCancellation()
                own.requestProgress()
            }
        }
        defer { asking.cancel() }
        // etcd up to 3.5.7 answers a request for progress while it searches old events, but creates no watch meanwhile.
        // So the next request is sent behind the creation of one.
        var barrier: Etcdserverpb_WatchCreateRequest = create
        barrier.startRevision = 0
        barrier.filters = [.noput, .nodelete]
        let held: Mutex<Subscription?> = Mutex(nil)
        try await subscription.forEach { [barrier] response in
            if response.watchID == -1 { held.withLock { $0 = own.subscribe(barrier) } }
            try await receive(response)
        }
    }
}

/// Cuts the responses of a watch into revisions.
struct WatchReader {
    enum Step {
        case changes([KeyChange])
        case lostContact(ClientError)
        case resumed(after: Int64)
    }

    private let subscription: Subscription
    private let namespace: ByteString
    private var rest: ArraySlice<Mvccpb_Event> = []

    init(_ subscription: Subscription, in namespace: ByteString) {
        self.subscription = subscription
        self.namespace = namespace
    }

    mutating func next() async throws -> Step {
        while rest.isEmpty {
            rest = []
            switch try await subscription.next() {
            case .response(let response): rest = response.events[...]
            case .lostContact(let error): return .lostContact(error)
            case .resumed(let revision): return .resumed(after: revision)
            }
        }
        let revision = rest[rest.startIndex].kv.modRevision
        let events = rest.prefix { $0.kv.modRevision == revision }
        rest = rest.dropFirst(events.count)
        return .changes(
            events.map { event in
                let entry = KeyValue(event.kv, in: namespace)
                return KeyChange(
                    event.type == .delete ? .delete(entry.key, revision: revision) : .put(entry),
                    previous: event.hasPrevKv ? KeyValue(event.prevKv, in: namespace) : nil)
            })
    }
}
