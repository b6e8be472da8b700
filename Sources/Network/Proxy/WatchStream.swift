internal import FoundationEssentials
internal import MartletEtcdProto
internal import MartletHTTP2
internal import NIOCore
internal import SwiftProtobuf

/// Serves one client's `Watch` stream at the proxy. It creates and cancels the client's watches, and forwards their
/// events from the watches that the proxy has open at the member.
final class WatchStream: ProxiedCall {
    /// When this many bytes are unsent, the stream's watchers pause until the whole backlog has been written.
    private static let backlogLimit: Int = 8 << 20
    private static let watcherLimit: Int = 100_000
    /// Counting does not reach the watch IDs from this one on, so `nextID` need not skip them, and cannot overflow.
    private static let unreachableID: Int64 = 1 << 62

    let downstream: Downstream
    private let feeds: WatchFeeds
    private var watchers: [Int64: Watcher] = [:]
    private var nextID: Int64 = 0
    private var backlog: Int = 0
    private var paused: [Watcher] = []
    /// The permission check in flight for a new watch. While it runs, later requests wait in `requests` and no more are
    /// read.
    private var check: RetryingCall?
    private var requests: ArraySlice<[UInt8]> = []
    private var isClosed: Bool = false

    init(_ downstream: Downstream, _ feeds: WatchFeeds) {
        self.downstream = downstream
        self.feeds = feeds
    }

    func receive(_ message: [UInt8]) {
        requests.append(message)
        work()
    }

    /// Does nothing: the watches continue after the client has stopped sending requests.
    func halfClosed() {}

    func close() {
        isClosed = true
        check.take()?.cancel()
        for watcher in watchers.values { watcher.detach() }
        watchers = [:]
        paused = []
    }

    func drained() {
        backlog = 0
        for watcher in exchange(&paused, with: []) where watchers[watcher.id] === watcher { feeds.attach(watcher) }
        work()
    }

    private func work() {
        while check == nil, backlog < Self.backlogLimit, !isClosed, let message = requests.popFirst() {
            guard let request = try? Etcdserverpb_WatchRequest(serializedBytes: message) else {
                return downstream.end(.undecodable)
            }
            switch request.requestUnion {
            case .createRequest(let create): self.create(create)
            case .cancelRequest(let cancel): self.cancel(cancel.watchID, as: Etcdserverpb_WatchResponse())
            case .progressRequest: requestProgress()
            case nil: break
            }
        }
        if requests.isEmpty {
            requests = []
            downstream.connection.resumeReading(downstream.stream)
        } else {
            downstream.connection.pauseReading(downstream.stream)
        }
    }

    private func send(_ bytes: [UInt8]) {
        backlog += bytes.count
        downstream.send(bytes)
    }

    // MARK: Creating and cancelling

    /// Starts to create a client's watch by asking the member whether the user may read its keys now. The check is
    /// needed because the client may come to share a watch that the proxy opened before the user lost that permission.
    /// The check is a transaction with a range in its untaken branch, so permissions are checked but nothing is read.
    private func create(_ request: Etcdserverpb_WatchCreateRequest) {
        var subject: Watcher.Subject = Watcher.Subject(caller: downstream.caller, request: .init())
        (subject.request.key, subject.request.rangeEnd) = feeds.namespace.added(
            request.key.isEmpty ? Data([0]) : request.key, request.rangeEnd)
        if request.key.isEmpty, !feeds.namespace.prefix.isEmpty { subject.request.key = feeds.namespace.prefix }
        subject.request.filters = request.filters
        subject.request.prevKv = request.prevKv
        let range: Etcdserverpb_RangeRequest = .with {
            $0.key = subject.request.key
            $0.rangeEnd = subject.request.rangeEnd
            $0.serializable = true
            $0.countOnly = true
        }
        let txn: Etcdserverpb_TxnRequest = .with { $0.failure = [.with { $0.requestRange = range }] }
        check = RetryingCall("KV/Txn", txn, as: downstream.caller, at: feeds.upstream) {
            [self] (result: Result<Etcdserverpb_TxnResponse, GRPCStatus>) in
            guard result.failure?.isOverQuota == true else { return checked(request, subject, result.map(\.header)) }
            // Old releases of etcd refuse every transaction while they are over their quota, so check with a range.
            check = RetryingCall("KV/Range", range, as: downstream.caller, at: feeds.upstream) {
                [self] (counted: Result<Etcdserverpb_RangeResponse, GRPCStatus>) in
                checked(request, subject, counted.map(\.header))
            }
        }
    }

    private func checked(
        _ request: Etcdserverpb_WatchCreateRequest, _ subject: Watcher.Subject,
        _ result: Result<Etcdserverpb_ResponseHeader, GRPCStatus>
    ) {
        check = nil
        switch result {
        case .success(let header): created(request, subject, header)
        // The client requires a leader, so it wants its stream to end when there is none.
        case .failure(let status) where status.isLackOfLeader: return downstream.end(status)
        case .failure(let status): refuse(status.cancelReason, Etcdserverpb_ResponseHeader())
        }
        work()
    }

    private func created(
        _ request: Etcdserverpb_WatchCreateRequest, _ subject: Watcher.Subject, _ header: Etcdserverpb_ResponseHeader
    ) {
        let key = subject.request.key
        let end = subject.request.rangeEnd
        guard end.isEmpty || end == Data([0]) || key.lexicographicallyPrecedes(end) else {
            return refuse("mvcc: watcher range is empty", header)
        }
        guard request.watchID == 0 || watchers[request.watchID] == nil else {
            return refuse("mvcc: duplicate watch ID provided on the WatchStream", header)
        }
        guard request.startRevision >= 0 else {
            return refuse("etcdserver: mvcc: required revision has been compacted", header)
        }
        guard watchers.count < Self.watcherLimit else { return refuse("etcdserver: too many requests", header) }
        var id: Int64 = request.watchID
        if id == 0 {
            while watchers[nextID] != nil { nextID += 1 }
            id = nextID
            nextID += 1
        }
        let next: Int64 = request.startRevision == 0 ? header.revision + 1 : request.startRevision
        let watcher: Watcher = Watcher(id: id, subject, request, next: next, on: self)
        watchers[id] = watcher
        send(
            Etcdserverpb_WatchResponse.with {
                $0.header = header
                $0.watchID = id
                $0.created = true
            }.bytes)
        feeds.attach(watcher, isAhead: next - 1 > header.revision)
    }

    private func refuse(_ reason: String, _ header: Etcdserverpb_ResponseHeader) {
        send(
            Etcdserverpb_WatchResponse.with {
                $0.header = header
                $0.watchID = -1
                $0.created = true
                $0.canceled = true
                $0.cancelReason = reason
            }.bytes)
    }

    /// Ends a watch that its client has not cancelled. The client may use the ID again. The proxy does not assign it to
    /// another watch, because the client may be about to cancel it.
    func end(_ id: Int64, as cause: Etcdserverpb_WatchResponse) {
        if id < Self.unreachableID { nextID = max(nextID, id + 1) }
        cancel(id, as: cause)
    }

    /// Removes a watcher, and tells the client that the watch is cancelled.
    /// - Parameter cause: the member's response if the member has cancelled the watch, otherwise an empty response.
    private func cancel(_ id: Int64, as cause: Etcdserverpb_WatchResponse) {
        guard let watcher = watchers.removeValue(forKey: id) else { return }
        watcher.detach()
        var response: Etcdserverpb_WatchResponse = cause
        response.watchID = id
        response.created = false
        response.canceled = true
        if !response.hasHeader { response.header.revision = watcher.next - 1 }
        send(response.bytes)
    }

    // MARK: Events and progress

    /// Forwards a watch response from the member to one client's watch, or pauses that watch if the client reads too
    /// slowly.
    /// - Parameters:
    ///   - response: the events, or none for a progress notification. It has no watch ID.
    ///   - bytes: the encoded `response`.
    ///   - last: the revision up to which the response is complete.
    func deliver(_ response: Etcdserverpb_WatchResponse, _ bytes: [UInt8], through last: Int64, to watcher: Watcher) {
        guard last + 1 >= watcher.next else { return }
        guard
            backlog == 0
                || backlog < Self.backlogLimit && downstream.connection.reserve(bytes.count, for: downstream.stream)
        else {
            // Skip the revisions that had no events for this watcher: they may be compacted by the time it resumes.
            watcher.next = max(watcher.next, response.events.first?.kv.modRevision ?? last + 1)
            watcher.detach()
            return paused.append(watcher)
        }
        let first: Int64 = exchange(&watcher.next, with: last + 1)
        func address(_ bytes: [UInt8]) {
            var message: [UInt8] = bytes
            // Protobuf fields may come in any order, so the watch ID can be appended to the encoded response.
            if watcher.id != 0 { Wire.appendVarintField(2, UInt64(bitPattern: watcher.id), to: &message) }
            send(message)
        }
        guard let oldest = response.events.first?.kv.modRevision else {
            return watcher.wantsProgress ? address(bytes) : ()
        }
        let isSplit: Bool = watcher.takesFragments && bytes.count > feeds.fragmentBytes
        if oldest >= first, !isSplit { return address(bytes) }
        var rest: ArraySlice<Mvccpb_Event> = response.events.drop { $0.kv.modRevision < first }
        while !rest.isEmpty {
            var part: Etcdserverpb_WatchResponse = .with { $0.header = response.header }
            var size = 0
            while let event = rest.first, case let more = isSplit ? event.bytes.count + 8 : 0,
                size == 0 || size + more < feeds.fragmentBytes
            {
                part.events.append(rest.removeFirst())
                size += more
            }
            part.fragment = !rest.isEmpty
            address(part.bytes)
        }
    }

    /// Answers a progress request with a revision that all watchers of this stream have reached. No answer is sent
    /// while one of the watchers lags.
    private func requestProgress() {
        let asked: [Watcher] = Array(watchers.values)
        var sources: [ObjectIdentifier: WatchFeed] = [:]
        for watcher in asked {
            guard let feed = watcher.feed else { return }
            sources[ObjectIdentifier(feed)] = feed
        }
        var headers: [Etcdserverpb_ResponseHeader] = []
        let known: Set<ObjectIdentifier> = Set(sources.keys)
        for feed in sources.values {
            feed.requestProgress(for: self) { [weak self] header in
                headers.append(header)
                guard let self, headers.count == known.count,
                    let oldest = headers.min(by: { $0.revision < $1.revision }),
                    watchers.values.allSatisfy({ watcher in
                        watcher.feed.map { known.contains(ObjectIdentifier($0)) } == true
                            && watcher.next <= oldest.revision + 1
                    })
                else { return }
                send(
                    Etcdserverpb_WatchResponse.with {
                        $0.header = oldest
                        $0.watchID = -1
                    }.bytes)
            }
        }
    }
}
