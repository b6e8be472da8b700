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

/// A watch event together with the key's previous entry.
public struct KeyChange: Sendable, Hashable {
    /// The put or the deletion that changed the key.
    public let event: WatchEvent
    /// The key's entry before the change. It is nil if the key is new, if previous values were not requested, or if a
    /// compaction has dropped the entry.
    public let previous: KeyValue?

    /// Creates a key change for use in a program's tests.
    public init(_ event: WatchEvent, previous: KeyValue? = nil) {
        self.event = event
        self.previous = previous
    }
}

/// An element of ``EtcdClient/updates(of:from:withPreviousValues:)``: key changes, or news about the connection.
public enum WatchUpdate: Sendable, Hashable {
    /// The changes of one revision.
    case changes([KeyChange])
    /// The watch has lost contact with the cluster, so changes will be reported late. The client keeps retrying.
    case lostContact(ClientError)
    /// A member serves the watch again. The changes that were missed come next.
    case regainedContact
}

extension EtcdClient {
    /// Watches a range of keys. Each element holds all changes of one revision, and revisions arrive in order.
    ///
    /// After any failure the watch resumes at another member, however long that takes, and neither loses nor repeats a
    /// change. ``updates(of:from:withPreviousValues:)`` also reports such interruptions. The client buffers 1 MiB for a
    /// slow reader, and the server holds back the rest. The iteration throws ``ClientError/Code/compacted`` if changes
    /// that it needs are no longer in the history.
    /// - Parameter revision: the first revision to report; nil for all changes after this call has returned.
    public func watch(_ keys: KeyRange, from revision: Int64? = nil) async throws -> Responses<[WatchEvent]> {
        let begin: @Sendable () -> WatchReader = try await reader(of: keys, from: revision, withPreviousValues: false)
        return Responses(pulling: {
            var reader: WatchReader = begin()
            return {
                while true { if case .changes(let changes) = try await reader.next() { return changes.map(\.event) } }
            }
        })
    }

    /// Like ``watch(_:from:)``, and also reports when the watch loses contact with the cluster: at the latest after
    /// ``Configuration/keepaliveInterval`` and ``Configuration/keepaliveTimeout``, 15 seconds by default.
    public func updates(of keys: KeyRange, from revision: Int64? = nil, withPreviousValues: Bool = false) async throws
        -> Responses<WatchUpdate>
    {
        let begin: @Sendable () -> WatchReader = try await reader(
            of: keys, from: revision, withPreviousValues: withPreviousValues)
        return Responses(pulling: {
            var reader: WatchReader = begin()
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

    /// Fixes the first revision of a watch, and returns a function that begins one iteration from there.
    private func reader(of keys: KeyRange, from revision: Int64?, withPreviousValues: Bool) async throws
        -> @Sendable () -> WatchReader
    {
        let seen: WatchTable.Point = revision == nil ? try await point(keys) : WatchTable.Point()
        let start: Int64 = revision.map { max($0, 1) } ?? seen.revision + 1
        return { WatchReader(subscribe(keys, from: start, seen: seen, withPreviousValues), in: namespace) }
    }

    /// Returns the cluster's ID and current revision, from a linearizable count of `keys`.
    func point(_ keys: KeyRange) async throws -> WatchTable.Point {
        var request = rangeRequest(keys)
        request.countOnly = true
        let response: Etcdserverpb_RangeResponse = try await call("KV/Range", request, as: .retryable)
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
        // Progress notifications advance the revision from which a watch without events would resume. Otherwise that
        // revision could be compacted.
        create.progressNotify = true
        // Responses may need fragments, because etcd sends up to 1,000 revisions at once to a watch that was paused.
        create.fragment = true
        return watches.subscribe(create, seen: seen)
    }

    package func subscribe(_ create: Etcdserverpb_WatchCreateRequest) -> Subscription { watches.subscribe(create) }

    /// Sends a progress request. All watches of the client then receive the member's current revision.
    package func requestProgress() { watches.requestProgress() }

    /// Runs one watch on streams of its own, until it is cancelled by its task or by the server.
    /// - Parameter progress: called in a loop. Each time it returns, a progress request is sent to the member.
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
        // etcd up to 3.5.7 answers a progress request too early, while it is still searching old events. But it creates
        // no watch during that search. So the client creates a dummy watch as a barrier, and holds back the next
        // progress request until the dummy is confirmed.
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

/// Reads the responses of a watch and splits their events into one step for each revision.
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
        return .changes(takeRevision())
    }

    /// Removes the events of the oldest revision from `rest`, and returns them.
    private mutating func takeRevision() -> [KeyChange] {
        var changes: [KeyChange] = []
        var revision: Int64?
        for event in rest {
            let entry: KeyValue = KeyValue(event.kv, in: namespace)
            guard entry.modRevision == revision ?? entry.modRevision else { break }
            revision = entry.modRevision
            changes.append(
                KeyChange(
                    event.type == .delete ? .delete(entry.key, revision: entry.modRevision) : .put(entry),
                    previous: event.hasPrevKv ? KeyValue(event.prevKv, in: namespace) : nil))
        }
        rest = rest.dropFirst(changes.count)
        return changes
    }
}
