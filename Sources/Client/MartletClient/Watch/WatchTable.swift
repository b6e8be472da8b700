internal import GRPCCore
package import MartletEtcdProto
internal import NIOCore
internal import SwiftProtobuf

/// What a watch tells its reader, in order.
package enum WatchNotice: Sendable, Equatable {
    /// With events, with progress, or with the revision of a compaction that has ended the watch.
    case response(Etcdserverpb_WatchResponse)
    case lostContact(ClientError)
    /// A member has taken the watch up again, behind this revision. Also after a pause.
    case resumed(after: Int64)
}

/// The watches of a client, and the streams that they share. Pure: `SharedWatches` carries out its actions.
///
/// 1. New watches join the `current` stream. Others remain only because their token has gone stale, which ends no
///    watch; resuming a quiet watch needlessly could run into a compaction.
/// 2. A stream has one request to create a watch open at a time, because a refusal does not name its watch.
/// 3. A stream is always read. A watch whose reader falls behind is cancelled, and created again when that has caught
/// up.
package struct WatchTable {
    package typealias WatchID = Int
    /// Later streams have greater numbers.
    package typealias StreamID = Int

    package enum Action: Equatable {
        /// Makes a linearizable read of the key at a member, and opens the stream there.
        case open(StreamID, key: ByteString)
        case send(StreamID, Etcdserverpb_WatchRequest)
        case close(StreamID)
        /// `take` has something for it.
        case wake(WatchID)
    }

    /// A point in the history of a cluster; zeros where it is not known.
    package struct Point: Sendable {
        var cluster: UInt64
        var revision: Int64

        package init(cluster: UInt64 = 0, revision: Int64 = 0) {
            self.cluster = cluster
            self.revision = revision
        }

        /// Whether a linearizable read that has found this is of another history than a point seen before it began.
        func contradicts(_ earlier: Point) -> Bool {
            revision > 0 && (revision < earlier.revision || earlier.cluster != 0 && earlier.cluster != cluster)
        }
    }

    private struct Watch {
        /// Its start is the next revision that it needs; 0 until a watch of the future has been created.
        var create: Etcdserverpb_WatchCreateRequest
        /// The furthest that the cluster is known to have come.
        var seen: Point
        /// The first stream that was opened after that.
        var seenBefore: StreamID
        /// Nil while it is paused, and after its end.
        var stream: StreamID?
        /// Its number at the member, once it is created there.
        var number: Int64?
        /// The stream's token was checked before the watch joined it, and may have gone stale since.
        var joinedLate: Bool = false
        var staleTokens: Int = 0
        var wasCreated: Bool = false
        /// At its creation: the member's revision, and how many requests for progress the stream had sent.
        var creation: (revision: Int64, progressRequests: Int) = (0, 0)
        var hasContact: Bool = true
        var notices: CircularBuffer<WatchNotice> = CircularBuffer(initialCapacity: 1)
        var bytes: Int = 0
        /// The events of a response whose last fragment has not come.
        var fragments: [Mvccpb_Event] = []
        var failure: ClientError?

        /// It has had all changes up to this revision.
        mutating func advance(to reached: Int64, before nextStream: StreamID) {
            create.startRevision = max(create.startRevision, reached + 1)
            if reached > seen.revision {
                seen.revision = reached
                seenBefore = nextStream
            }
        }
    }

    private struct Stream {
        /// What the read at its beginning has found; nil until it is open.
        var start: Point?
        var members: Set<WatchID> = []
        /// Those to create, and some that have left.
        var queue: CircularBuffer<WatchID> = []
        var creating: WatchID?
        var created: [Int64: WatchID] = [:]
        var progress: Progress = Progress()
        var reached: Point = Point()
        /// Those that have found the open request.
        var checks: Int = 0
        /// Nothing has come since the last of them.
        var isQuiet: Bool = false
    }

    /// A stream's requests for progress. etcd leaves them unanswered while a watch is behind it, or ahead of it.
    private struct Progress {
        /// The readers want one to be sent.
        var isWanted: Bool = false
        /// The answers that the readers are to get.
        var owed: Int = 0
        var requests: Int = 0
        var answers: Int = 0
        /// The member answers only behind the events.
        var isExact: Bool = false
        /// etcd's proxy logs an error for each.
        var isUnsupported: Bool = false
    }

    /// What a watch holds for its reader before it is paused.
    package static let maxWaitingBytes: Int = 1 << 20
    package static let maxStreams: Int = 8
    private static let maxStaleTokens: Int = 5

    private var watches: [WatchID: Watch] = [:]
    private var streams: [StreamID: Stream] = [:]
    private var current: StreamID?
    private var nextWatch: WatchID = 1
    private var nextStream: StreamID = 1
    /// Not 0: etcd up to 3.5.4 drops the events of that watch when it refuses another.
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

    /// - Returns: nil if the reader has to wait.
    package mutating func take(_ id: WatchID) -> Result<WatchNotice, ClientError>? {
        guard let notice = watches[id]?.notices.popFirst() else { return watches[id]?.failure.map { .failure($0) } }
        watches[id]?.bytes -= Self.size(of: notice)
        if watches[id].map({ $0.notices.isEmpty && $0.stream == nil && $0.failure == nil }) == true { place(id) }
        return .success(notice)
    }

    package func hasNews(for id: WatchID) -> Bool {
        watches[id].map { !$0.notices.isEmpty || $0.failure != nil } ?? false
    }

    /// All watches get the answer.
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

    /// Older versions of etcd may answer a request for progress ahead of the events.
    package static func hasExactProgress(version: String) -> Bool {
        let numbers: [Int] = version.split { $0 == "." || $0 == "-" }.prefix(3).compactMap { Int($0) }
        guard numbers.count == 3 else { return false }
        return !numbers.lexicographicallyPrecedes(numbers[1] == 4 ? [3, 4, 31] : [3, 5, 13])
    }

    /// Asks a member with exact progress how far it is. The watches will resume from there; their readers see nothing.
    package mutating func advanceQuietWatches(on stream: StreamID) {
        streams[stream]?.progress.isExact = true
        guard streams[stream].map({ $0.creating == nil && !$0.progress.isUnsupported }) == true else { return }
        sendProgressRequest(on: stream)
    }

    /// Its watches go on elsewhere.
    package mutating func broke(_ stream: StreamID, _ error: ClientError) {
        for id in closeStream(stream) {
            if watches[id]?.hasContact == true { notify(id, .lostContact(error)) }
            watches[id]?.hasContact = false
            place(id)
        }
    }

    /// Another stream would fare no better.
    package mutating func failed(_ stream: StreamID, _ error: ClientError) {
        for id in closeStream(stream) { end(id, error) }
    }

    /// Called at intervals: whether the member leaves a request to create a watch unanswered.
    package mutating func isStuck(_ stream: StreamID) -> Bool {
        guard let (checks, isQuiet) = streams[stream].flatMap({ $0.creating == nil ? nil : ($0.checks, $0.isQuiet) })
        else { return false }
        streams[stream]?.checks = checks + 1
        streams[stream]?.isQuiet = true
        // On a slow link the answer may wait behind events.
        return checks >= (isQuiet ? 1 : 3)
    }

    /// The furthest that a stream has shown the cluster to be.
    package func reached(by stream: StreamID) -> Point { streams[stream]?.reached ?? Point() }

    /// - Throws: if the stream is to be replaced, because the member cannot serve a watch for now.
    package mutating func received(_ response: Etcdserverpb_WatchResponse, on stream: StreamID) throws(ClientError) {
        streams[stream]?.isQuiet = false
        if response.canceled, !response.cancelReason.isEmpty, case let error = Self.verdict(response).error,
            error.isPassing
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

    private static func verdict(_ cancellation: Etcdserverpb_WatchResponse) -> Verdict {
        Verdict(cancelReason: cancellation.cancelReason)
    }

    private mutating func progressed(_ response: Etcdserverpb_WatchResponse, on stream: StreamID) {
        streams[stream]?.progress.answers += 1
        guard let (progress, ids) = streams[stream].map({ ($0.progress, $0.created.values) }) else { return }
        let reached = response.header.revision
        let nextStream = self.nextStream
        for id in ids where progress.isExact {
            change(id) { watch in
                // In etcd the confirmation of a watch can overtake an answer from before its creation.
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
        // etcd's proxy chooses numbers of its own, from 0.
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

    private mutating func refused(_ id: WatchID, _ verdict: Verdict, on stream: StreamID) {
        guard let watch = watches[id], watch.stream == stream else { return }
        // etcd 3.5.1 calls a stale token a lack of permission.
        let isStale = verdict.remedy == .newToken || verdict.error.code == .permissionDenied && watch.joinedLate
        // A user whom a certificate names needs no log-in to get the current auth revision.
        let mayRetry: Bool = canLogIn && isStale || verdict.error.isOldAuthRevision
        guard mayRetry, watch.staleTokens < Self.maxStaleTokens else { return end(id, verdict.error) }
        // A new stream's token has just passed a read, so only a further change of users or roles can make it old.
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
            // An old member that is behind may begin before the revision that it was asked for.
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
        // A reader that keeps up is not paused for one large response.
        let isFull = watches[id].map { $0.bytes >= Self.maxWaitingBytes } ?? false
        notify(id, .response(response))
        if isFull { detach(id) }
    }

    private mutating func notify(_ id: WatchID, _ notice: WatchNotice) {
        change(id) { watch in
            watch.notices.append(notice)
            watch.bytes += Self.size(of: notice)
        }
        actions.append(.wake(id))
    }

    private static func size(of notice: WatchNotice) -> Int {
        let overhead = 256
        guard case .response(let response) = notice else { return overhead }
        return response.events.reduce(overhead) { sum, event in
            sum + overhead + event.kv.key.count + event.kv.value.count + event.prevKv.value.count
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

    /// - Returns: the watches that it had, oldest first.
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
