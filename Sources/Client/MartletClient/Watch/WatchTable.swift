package import MartletEtcdProto
internal import NIOCore
internal import SwiftProtobuf

/// An item that a watch delivers to its reader. Notices arrive in order.
package enum WatchNotice: Sendable, Equatable {
    /// A response that carries events, progress, or the revision of a compaction that has ended the watch.
    case response(Etcdserverpb_WatchResponse)
    case lostContact(ClientError)
    /// A member has resumed the watch after this revision, following a loss of contact or a pause for a slow reader.
    case resumed(after: Int64)
}

/// The state machine that multiplexes a client's watches onto shared gRPC streams. It does no I/O: `SharedWatches`
/// feeds it events and carries out its actions.
///
/// 1. New watches join the `current` stream, which is replaced when its auth token goes stale. The older stream stays
///    open, because a stale token ends no existing watch, and resuming a quiet watch could run into a compaction.
/// 2. A stream has at most one create request in flight, because the server's refusal does not say which watch it is
///    for.
/// 3. The client never stops reading a stream. A watch whose consumer falls behind is cancelled at the server, and is
///    created again when the consumer has caught up.
package struct WatchTable {
    package typealias WatchID = Int
    /// Identifies a stream. Streams that are opened later have greater IDs.
    package typealias StreamID = Int

    package enum Action: Equatable {
        /// Makes a linearizable read of the key at a member, and opens the stream there.
        case open(StreamID, key: ByteString)
        case send(StreamID, Etcdserverpb_WatchRequest)
        case close(StreamID)
        /// Wakes the watch's reader, because `take` now has a notice or an error for it.
        case wake(WatchID)
    }

    /// A cluster's ID and a revision in its history, used to detect a restore. A field is 0 if it is not known.
    package struct Point: Sendable {
        var cluster: UInt64
        var revision: Int64

        package init(cluster: UInt64 = 0, revision: Int64 = 0) {
            self.cluster = cluster
            self.revision = revision
        }

        /// Whether this point, the result of a linearizable read, belongs to a different history than `earlier`, which
        /// was seen before that read began.
        func contradicts(_ earlier: Point) -> Bool {
            revision > 0 && (revision < earlier.revision || earlier.cluster != 0 && earlier.cluster != cluster)
        }
    }

    private struct Watch {
        /// The request that creates or resumes the watch. Its start revision is the next revision that the watch needs.
        /// If the caller gave no start revision, it is 0 until the member has created the watch.
        var create: Etcdserverpb_WatchCreateRequest
        /// The cluster ID and the highest revision that this watch has seen, used to detect a restore.
        var seen: Point
        /// The ID of the first stream opened after `seen` was recorded. Only on that stream or a later one does a
        /// starting revision below `seen` prove that the cluster was restored.
        var seenBefore: StreamID
        /// The stream that carries the watch; nil while the watch is paused and after it has ended.
        var stream: StreamID?
        /// The watch ID at the member; nil until the member has created the watch.
        var number: Int64?
        /// Whether the watch joined a stream that was already open, whose token may therefore have gone stale.
        var joinedLate: Bool = false
        var staleTokens: Int = 0
        var wasCreated: Bool = false
        /// The member's revision when the watch was created, and the number of progress requests that the stream had
        /// sent by then.
        var creation: (revision: Int64, progressRequests: Int) = (0, 0)
        var hasContact: Bool = true
        /// The notices that wait for the reader, each with the size that it adds to `bytes`.
        var notices: CircularBuffer<(notice: WatchNotice, bytes: Int)> = CircularBuffer(initialCapacity: 1)
        var bytes: Int = 0
        /// The events of a response whose last fragment has not come.
        var fragments: [Mvccpb_Event] = []
        var failure: ClientError?

        var hasNews: Bool { !notices.isEmpty || failure != nil }
        /// Whether the watch has been paused for a slow reader, which has now caught up.
        var canResume: Bool { stream == nil && !hasNews }

        mutating func append(_ notice: WatchNotice) {
            let size: Int = WatchTable.size(of: notice)
            notices.append((notice, size))
            bytes += size
        }

        mutating func take() -> Result<WatchNotice, ClientError>? {
            guard let (notice, size) = notices.popFirst() else { return failure.map { .failure($0) } }
            bytes -= size
            return .success(notice)
        }

        /// Records that the watch has received all changes up to the revision `reached`.
        mutating func advance(to reached: Int64, before nextStream: StreamID) {
            create.startRevision = max(create.startRevision, reached + 1)
            if reached > seen.revision {
                seen.revision = reached
                seenBefore = nextStream
            }
        }
    }

    private struct Stream {
        /// The cluster ID and revision from the linearizable read made before opening the stream; nil until it is open.
        var start: Point?
        var members: Set<WatchID> = []
        /// The watches that are waiting to be created. The queue may also hold watches that have since left the stream.
        var queue: CircularBuffer<WatchID> = []
        var creating: WatchID?
        var created: [Int64: WatchID] = [:]
        var progress: Progress = Progress()
        var reached: Point = Point()
        /// The number of `isStuck` checks that have found the current create request unanswered.
        var checks: Int = 0
        /// Whether no response has arrived since the last `isStuck` check.
        var isQuiet: Bool = false
    }

    /// The state of a watch stream's progress requests. etcd leaves such a request unanswered while any watch on the
    /// stream is behind or ahead of the member's revision.
    private struct Progress {
        /// Whether a reader has asked for a progress request that has not been sent yet.
        var isWanted: Bool = false
        /// The number of progress responses that must still be forwarded to the readers.
        var owed: Int = 0
        var requests: Int = 0
        var answers: Int = 0
        /// Whether the member sends a progress response only after all earlier events.
        var isExact: Bool = false
        /// Whether the stream goes to etcd's proxy, which logs an error for each progress request.
        var isUnsupported: Bool = false
    }

    /// The number of bytes that a watch buffers for its reader before the watch is paused.
    package static let maxWaitingBytes: Int = 1 << 20
    package static let maxStreams: Int = 8
    private static let maxStaleTokens: Int = 5

    private var watches: [WatchID: Watch] = [:]
    private var streams: [StreamID: Stream] = [:]
    private var current: StreamID?
    private var nextWatch: WatchID = 1
    private var nextStream: StreamID = 1
    /// The next watch ID to request. It starts at 1, because etcd up to 3.5.4 drops the events of watch 0 when it
    /// refuses another watch.
    private var nextNumber: Int64 = 1
    private var actions: [Action] = []
    private let canLogIn: Bool

    package init(canLogIn: Bool) { self.canLogIn = canLogIn }

    package mutating func takeActions() -> [Action] {
        defer { actions = [] }
        return actions
    }

    // MARK: Readers

    package mutating func add(_ create: Etcdserverpb_WatchCreateRequest, seen: Point = Point()) -> WatchID {
        defer { nextWatch += 1 }
        watches[nextWatch] = Watch(create: create, seen: seen, seenBefore: nextStream)
        place(nextWatch)
        return nextWatch
    }

    package mutating func remove(_ id: WatchID) {
        detach(id)
        watches[id] = nil
    }

    /// Returns the watch's next notice or its final error, or nil if the reader has to wait.
    package mutating func take(_ id: WatchID) -> Result<WatchNotice, ClientError>? {
        guard let index = watches.index(forKey: id), let taken = watches.values[index].take() else { return nil }
        if watches.values[index].canResume { place(id) }
        return taken
    }

    package func hasNews(for id: WatchID) -> Bool {
        watches.index(forKey: id).map { watches.values[$0].hasNews } ?? false
    }

    /// Requests progress on every stream. All watches receive the response.
    package mutating func requestProgress() {
        for stream in streams.keys.sorted() {
            streams[stream]?.progress.isWanted = true
            sendNext(on: stream)
        }
    }

    // MARK: Streams

    package mutating func opened(_ stream: StreamID, at start: Point) {
        streams[stream]?.start = start
        streams[stream]?.reached = start
        sendNext(on: stream)
    }

    /// Returns whether this version of etcd sends progress only after all earlier events. Older versions may send it
    /// first.
    package static func hasExactProgress(version: String) -> Bool {
        let numbers: [Int] = version.split { $0 == "." || $0 == "-" }.prefix(3).compactMap { Int($0) }
        guard numbers.count == 3 else { return false }
        return !numbers.lexicographicallyPrecedes(numbers[1] == 4 ? [3, 4, 31] : [3, 5, 13])
    }

    /// Sends a progress request on the stream. Call this only if the member sends progress after all earlier events.
    /// The response advances the revision from which the watches would resume, and is not passed to their consumers.
    package mutating func advanceQuietWatches(on stream: StreamID) {
        streams[stream]?.progress.isExact = true
        guard streams[stream].map({ $0.creating == nil && !$0.progress.isUnsupported }) == true else { return }
        sendProgressRequest(on: stream)
    }

    /// Handles a transient failure of a stream by moving its watches to another stream.
    package mutating func broke(_ stream: StreamID, _ error: ClientError) {
        for id in closeStream(stream) {
            if watches[id]?.hasContact == true { notify(id, .lostContact(error)) }
            watches[id]?.hasContact = false
            place(id)
        }
    }

    /// Handles a permanent failure of a stream by ending its watches, since another stream would fail in the same way.
    package mutating func failed(_ stream: StreamID, _ error: ClientError) {
        for id in closeStream(stream) { end(id, error) }
    }

    /// Returns whether the member has left a create request unanswered for too long. Call this at regular intervals.
    package mutating func isStuck(_ stream: StreamID) -> Bool {
        guard let (checks, isQuiet) = streams[stream].flatMap({ $0.creating == nil ? nil : ($0.checks, $0.isQuiet) })
        else { return false }
        streams[stream]?.checks = checks + 1
        streams[stream]?.isQuiet = true
        // A busy stream gets more time, because on a slow link the answer may be queued behind events.
        return checks >= (isQuiet ? 1 : 3)
    }

    /// Returns the cluster ID and the highest revision that the client has seen on this stream.
    package func reached(by stream: StreamID) -> Point { streams[stream]?.reached ?? Point() }

    /// Handles a response that has arrived on a stream.
    /// - Throws: a transient error if the member cannot serve a watch for now, so that the stream must be replaced.
    package mutating func received(_ response: Etcdserverpb_WatchResponse, on stream: StreamID) throws(ClientError) {
        streams[stream]?.isQuiet = false
        if response.canceled, !response.cancelReason.isEmpty, case let error = Self.verdict(response).error,
            error.isTransient
        {
            throw error
        }
        if response.created {
            guard let id = streams[stream]?.creating.take() else { return }
            streams[stream]?.checks = 0
            if response.canceled {
                refused(id, Self.verdict(response), on: stream)
            } else {
                created(id, response, stream)
            }
            sendNext(on: stream)
        } else if response.watchID == -1 {
            progressed(response, on: stream)
        } else if let id = streams[stream]?.created[response.watchID] {
            guard !response.fragment else { return change(id) { $0.fragments += response.events } }
            var response = response
            change(id) { watch in
                if !watch.fragments.isEmpty {
                    response.events = watch.fragments + response.events
                    watch.fragments = []
                }
            }
            let revision = max(response.events.last?.kv.modRevision ?? 0, reached(by: stream).revision)
            streams[stream]?.reached.revision = revision
            advance(id, by: response)
        }
    }

    private static func verdict(_ cancellation: Etcdserverpb_WatchResponse) -> AttemptFailure {
        AttemptFailure(cancelReason: cancellation.cancelReason)
    }

    private mutating func progressed(_ response: Etcdserverpb_WatchResponse, on stream: StreamID) {
        streams[stream]?.progress.answers += 1
        guard let (progress, ids) = streams[stream].map({ ($0.progress, $0.created.values) }) else { return }
        let reached = response.header.revision
        let nextStream = self.nextStream
        for id in ids where progress.isExact {
            change(id) { watch in
                // etcd can confirm a new watch before it answers an earlier progress request. That answer must not
                // advance the new watch's resume revision.
                guard progress.answers > watch.creation.progressRequests || reached > watch.creation.revision,
                    watch.fragments.isEmpty
                else { return }
                watch.advance(to: reached, before: nextStream)
            }
        }
        guard progress.owed > 0 else { return }
        streams[stream]?.progress.owed -= 1
        for id in ids.sorted() { deliver(response, to: id) }
    }

    private mutating func created(_ id: WatchID, _ response: Etcdserverpb_WatchResponse, _ stream: StreamID) {
        // Watch ID 0 reveals etcd's proxy, which ignores the requested IDs and assigns its own, starting at 0.
        if response.watchID == 0 { streams[stream]?.progress.isUnsupported = true }
        guard let watch = watches[id], watch.stream == stream else { return cancel(response.watchID, on: stream) }
        streams[stream]?.created[response.watchID] = id
        if watch.wasCreated || !watch.hasContact { notify(id, .resumed(after: max(watch.create.startRevision - 1, 0))) }
        let reached = self.reached(by: stream)
        let nextStream = self.nextStream
        let progressRequests: Int = streams[stream]?.progress.requests ?? 0
        change(id) { watch in
            watch.fragments = []
            watch.creation = (response.header.revision, progressRequests)
            if reached.revision > watch.seen.revision {
                watch.seen.revision = reached.revision
                watch.seenBefore = nextStream
            }
            if watch.create.startRevision == 0 { watch.create.startRevision = response.header.revision + 1 }
            if watch.seen.cluster == 0 { watch.seen.cluster = reached.cluster }
            watch.number = response.watchID
            watch.wasCreated = true
            watch.hasContact = true
            watch.staleTokens = 0
        }
    }

    private mutating func refused(_ id: WatchID, _ verdict: AttemptFailure, on stream: StreamID) {
        guard let watch = watches[id], watch.stream == stream else { return }
        // etcd 3.5.1 reports a stale token as "permission denied".
        let isStale = verdict.remedy == .newToken || verdict.error.code == .permissionDenied && watch.joinedLate
        // A user who authenticates with a certificate can retry without a login to get the current auth revision.
        let mayRetry: Bool = canLogIn && isStale || verdict.error.isOldAuthRevision
        guard mayRetry, watch.staleTokens < Self.maxStaleTokens else { return end(id, verdict.error) }
        // An "old auth revision" error does not count towards the retry limit. A new stream's token has just been
        // accepted for a read, so the error can recur only after a further change of users or roles.
        if !(canLogIn && verdict.error.isOldAuthRevision) { watches[id]?.staleTokens += 1 }
        if current == stream { current = nil }
        let waiting = [id] + (streams[stream]?.queue ?? [])
        streams[stream]?.queue = []
        for id in waiting where watches[id]?.stream == stream && watches[id]?.number == nil {
            detach(id)
            place(id)
        }
    }

    private mutating func advance(_ id: WatchID, by response: Etcdserverpb_WatchResponse) {
        if response.compactRevision != 0 {
            notify(id, .response(response))
            return end(id, ClientError(.compacted, "etcdserver: mvcc: required revision has been compacted"))
        }
        if response.canceled {
            return end(id, Self.verdict(response).error)
        }
        guard let next = watches[id]?.create.startRevision else { return }
        var response = response
        var reached = response.header.revision
        if let first = response.events.first {
            // A lagging member of an old etcd version may send events from before the requested revision, so those are
            // dropped.
            if first.kv.modRevision < next { response.events.removeAll { $0.kv.modRevision < next } }
            guard let last = response.events.last else { return }
            reached = last.kv.modRevision
        }
        let nextStream = nextStream
        change(id) { $0.advance(to: reached, before: nextStream) }
        deliver(response, to: id)
    }

    // MARK: Steps

    private mutating func change(_ id: WatchID, _ body: (inout Watch) -> Void) {
        if let index = watches.index(forKey: id) { body(&watches.values[index]) }
    }

    private mutating func deliver(_ response: Etcdserverpb_WatchResponse, to id: WatchID) {
        // The buffer is checked before the response is added, so that one large response does not pause a reader that
        // keeps up.
        let isFull: Bool = (watches[id]?.bytes ?? 0) >= Self.maxWaitingBytes
        notify(id, .response(response))
        if isFull { detach(id) }
    }

    private mutating func notify(_ id: WatchID, _ notice: WatchNotice) {
        change(id) { $0.append(notice) }
        actions.append(.wake(id))
    }

    private static func size(of notice: WatchNotice) -> Int {
        let overhead = 256
        guard case .response(let response) = notice else { return overhead }
        return response.events.reduce(overhead) { sum, event in
            let entry: Mvccpb_KeyValue = event.kv
            return sum + overhead + entry.key.count + entry.value.count
                + (event.hasPrevKv ? event.prevKv.value.count : 0)
        }
    }

    private mutating func end(_ id: WatchID, _ error: ClientError) {
        detach(id)
        watches[id]?.failure = error
        actions.append(.wake(id))
    }

    private mutating func place(_ id: WatchID) {
        guard let key = watches[id]?.create.key else { return }
        let stream = current ?? nextStream
        if current == nil {
            streams[stream] = Stream()
            current = stream
            nextStream = stream + 1
            actions.append(.open(stream, key: ByteString(bytes: key.isEmpty ? [0] : Array(key))))
        }
        streams[stream]?.members.insert(id)
        streams[stream]?.queue.append(id)
        let isOpen = streams[stream]?.start != nil
        change(id) {
            $0.stream = stream
            $0.joinedLate = isOpen
        }
        if streams.count > Self.maxStreams, let oldest = streams.keys.min() {
            for id in closeStream(oldest) { place(id) }
        }
        sendNext(on: stream)
    }

    private mutating func detach(_ id: WatchID) {
        guard let stream = watches[id]?.stream.take() else { return }
        streams[stream]?.members.remove(id)
        let number = watches[id]?.number.take()
        if streams[stream]?.members.isEmpty == true {
            _ = closeStream(stream)
        } else if let number {
            streams[stream]?.created[number] = nil
            cancel(number, on: stream)
        }
    }

    /// Closes a stream, and returns the watches that it carried, oldest first.
    private mutating func closeStream(_ stream: StreamID) -> [WatchID] {
        guard let members = streams.removeValue(forKey: stream)?.members.sorted() else { return [] }
        if current == stream { current = nil }
        actions.append(.close(stream))
        for id in members {
            change(id) {
                $0.stream = nil
                $0.number = nil
            }
        }
        return members
    }

    private mutating func cancel(_ number: Int64, on stream: StreamID) {
        actions.append(.send(stream, .with { $0.cancelRequest.watchID = number }))
    }

    private mutating func sendNext(on stream: StreamID) {
        guard let start = streams[stream]?.start, streams[stream]?.creating == nil else { return }
        while let id = streams[stream]?.queue.popFirst() {
            guard let watch = watches[id], watch.stream == stream, watch.number == nil else { continue }
            if stream >= watch.seenBefore, start.contradicts(watch.seen) {
                end(
                    id, ClientError(.compacted, "the cluster has been restored or replaced; its history is another one")
                )
                continue
            }
            var request = Etcdserverpb_WatchRequest()
            request.createRequest = watch.create
            request.createRequest.watchID = nextNumber
            nextNumber += 1
            streams[stream]?.creating = id
            return actions.append(.send(stream, request))
        }
        guard streams[stream]?.progress.isWanted == true else { return }
        streams[stream]?.progress.isWanted = false
        streams[stream]?.progress.owed += 1
        sendProgressRequest(on: stream)
    }

    private mutating func sendProgressRequest(on stream: StreamID) {
        streams[stream]?.progress.requests += 1
        actions.append(.send(stream, .with { $0.progressRequest = Etcdserverpb_WatchProgressRequest() }))
    }
}
