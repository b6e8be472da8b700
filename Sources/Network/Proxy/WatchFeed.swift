internal import FoundationEssentials
internal import MartletEtcdProto
internal import MartletHTTP2
internal import NIOCore
internal import SwiftProtobuf

/// One watch of a proxy's client. Its events come from a `WatchFeed`, a watch that the proxy has open at the member and
/// that several clients may share.
final class Watcher {
    /// The properties that clients' watches must have in common to share one watch at the member. They include the auth
    /// token, so that no user gets events that were meant for another.
    struct Subject: Hashable {
        var caller: Caller
        /// The client's request to create the watch, with the proxy's `--namespace` prefix added to its keys. The watch
        /// ID, the start revision and the options for progress and fragments are left out.
        var request: Etcdserverpb_WatchCreateRequest
    }

    let id: Int64
    let subject: Subject
    let wantsProgress: Bool
    let takesFragments: Bool
    /// The client's stream. This strong reference does not leak, because the stream drops its watchers when it closes.
    let stream: WatchStream
    /// The first revision that has not been sent to the client yet.
    var next: Int64
    /// The proxy's watch at the member from which this client gets its events. It is nil while delivery is paused
    /// because the client reads too slowly.
    fileprivate(set) weak var feed: WatchFeed?

    init(id: Int64, _ subject: Subject, _ request: Etcdserverpb_WatchCreateRequest, next: Int64, on stream: WatchStream)
    {
        self.id = id
        self.subject = subject
        wantsProgress = request.progressNotify
        takesFragments = request.fragment
        self.next = next
        self.stream = stream
    }

    func detach() { feed.take()?.remove(self) }
}

/// The set of watches (feeds) that one event loop has open at the member. It attaches each client's watcher to a
/// suitable feed, and opens a new feed if there is none.
///
/// The proxy stores no events. A watcher that lags gets a feed of its own, which reads from the member's history. That
/// feed is merged with another one when both have reached the same revision.
final class WatchFeeds {
    /// Watch streams that require a leader are ended once the proxy has found no working member for the time `limit`.
    /// `pause` is the time between two probes of the cluster.
    private static let outage: (limit: TimeAmount, pause: TimeAmount) = (.seconds(20), .seconds(5))
    /// The timeout of a probe, which is long enough for a cluster that is merely slow.
    private static let probeTime: TimeAmount = .seconds(8)

    let upstream: Upstream
    let namespace: Namespace
    let counters: ProxyCounters
    let fragmentBytes: Int
    fileprivate var feeds: [Watcher.Subject: [WatchFeed]] = [:]
    private var isSupervising: Bool = false

    init(_ upstream: Upstream, _ namespace: Namespace, _ counters: ProxyCounters, fragmentBytes: Int) {
        self.upstream = upstream
        self.namespace = namespace
        self.counters = counters
        self.fragmentBytes = fragmentBytes
    }

    /// Lets a watcher get its events from the newest feed that has them all.
    /// - Parameter isAhead: whether the watcher starts at a future revision. It then shares only a feed with the same
    ///   start, because the member must see that revision to cancel a watch from before a restore.
    func attach(_ watcher: Watcher, isAhead: Bool = false) {
        let usable: WatchFeed? = feeds[watcher.subject]?
            .filter { isAhead ? $0.next == watcher.next : $0.next <= watcher.next }.max { $0.next < $1.next }
        let feed: WatchFeed = usable ?? WatchFeed(watcher.subject, from: watcher.next, in: self)
        if usable == nil { feeds[watcher.subject, default: []].append(feed) }
        feed.add(watcher)
        if watcher.subject.caller.requiresLeader, !exchange(&isSupervising, with: true) { supervise() }
    }

    /// Probes the cluster periodically, and ends the streams that require a leader after a long outage. Clients cannot
    /// detect the outage themselves: members that hang or are down end no stream, and the proxy answers the clients'
    /// pings.
    private func supervise(unservedSince: NIODeadline? = nil) {
        upstream.loop.assumeIsolated().scheduleTask(in: Self.outage.pause) { [self] in
            isSupervising = feeds.keys.contains(where: \.caller.requiresLeader)
            guard isSupervising else { return }
            let since: NIODeadline = unservedSince ?? .now()
            upstream.choice.findServing(within: Self.probeTime) { [self] result in
                guard let fault = result.failure else { return supervise() }
                guard .now() - since >= Self.outage.limit else { return supervise(unservedSince: since) }
                for feed in feeds.filter(\.key.caller.requiresLeader).values.joined() {
                    feed.endStreams(.retryable("grpc-proxy: no member serves: \(fault.message)"))
                }
                supervise()
            }
        }
    }
}

/// One watch that the proxy has open at the member. It serves all clients' watches that have the same keys, options and
/// auth token, and that need no revision before `next`.
final class WatchFeed {
    private let subject: Watcher.Subject
    private unowned let all: WatchFeeds
    private(set) var next: Int64
    /// The revision at which to resume the watch after a reconnect: one past the member's last answer to a progress
    /// request. It is not used to filter events, because an old etcd may send that answer ahead of earlier events.
    private var confirmed: Int64 = 0
    private var watchers: [ObjectIdentifier: Watcher] = [:]
    private var call: UpstreamCall?
    /// The callbacks that wait for a progress response. They are keyed by stream, so a client that asks repeatedly has
    /// only one entry.
    private var awaitingProgress: [ObjectIdentifier: (Etcdserverpb_ResponseHeader) -> Void] = [:]

    fileprivate init(_ subject: Watcher.Subject, from next: Int64, in all: WatchFeeds) {
        self.subject = subject
        self.next = next
        self.all = all
        all.counters.add(1, to: .feeds)
        open()
    }

    fileprivate func add(_ watcher: Watcher) {
        watchers[ObjectIdentifier(watcher)] = watcher
        watcher.feed = self
        all.counters.add(1, to: .watchers)
    }

    fileprivate func remove(_ watcher: Watcher) {
        watchers[ObjectIdentifier(watcher)] = nil
        all.counters.add(-1, to: .watchers)
        guard watchers.isEmpty else { return }
        call.take()?.cancel()
        all.counters.add(-1, to: .feeds)
        all.feeds[subject]?.removeAll { $0 === self }
        if all.feeds[subject]?.isEmpty == true { all.feeds[subject] = nil }
    }

    /// Requests a progress notification from the member. A member that is still catching up does not answer, just as it
    /// would not answer the client directly.
    func requestProgress(for stream: WatchStream, _ waiter: @escaping (Etcdserverpb_ResponseHeader) -> Void) {
        awaitingProgress[ObjectIdentifier(stream)] = waiter
        askForProgress()
    }

    private func askForProgress() { call?.send(Etcdserverpb_WatchRequest.with { $0.progressRequest = .init() }.bytes) }

    private func open() {
        next = max(next, confirmed)
        var request: Etcdserverpb_WatchRequest = .with { $0.createRequest = subject.request }
        request.createRequest.startRevision = next
        request.createRequest.progressNotify = true
        call = all.upstream.open(
            "/etcdserverpb.Watch/Watch", request.bytes, headers: subject.caller.headers, endsRequests: false
        ) {
            [self] event in
            switch event {
            case .message(let bytes):
                guard let response = try? Etcdserverpb_WatchResponse(serializedBytes: bytes) else {
                    return endStreams(.undecodable)
                }
                take(response)
            case .ended(let status): lost(status)
            }
        }
    }

    private func lost(_ status: GRPCStatus) {
        call = nil
        if status.isTooLarge {
            // A retry would get the same oversized response, so cancel the clients' watches. A client that needs only
            // later revisions may be unaffected, and is moved to another watch at the member.
            let cause: Etcdserverpb_WatchResponse = .with { $0.cancelReason = status.cancelReason }
            return dissolve(as: cause, keepingFrom: next == .max ? nil : next + 1)
        }
        if status.answer == .accessChanged { return endStreams(status) }
        if status.code == GRPCStatus.unauthenticated { return endStreams(Self.stale) }
        guard status.isLackOfLeader else { return reopen() }
        // Go's client gives up all watches of a stream after "no leader", so send that only if no member serves.
        all.upstream.awaitService { [self] fault in
            if fault == nil { reopen() } else { endStreams(status) }
        }
    }

    private func reopen() {
        all.upstream.loop.assumeIsolated().scheduleTask(in: Upstream.retryInterval) { [self] in
            if !watchers.isEmpty { open() }
        }
    }

    /// The status that ends a stream whose token has expired. Clients react by reopening their watches with their
    /// current tokens.
    private static let stale: GRPCStatus = .retryable("grpc-proxy: the token of a watch has expired")

    fileprivate func endStreams(_ status: GRPCStatus) {
        for watcher in Array(watchers.values) where watcher.feed === self {
            watcher.stream.downstream.end(status)
        }
    }

    private func take(_ response: Etcdserverpb_WatchResponse) {
        if response.canceled || response.compactRevision != 0 { return cancelled(response) }
        // Resend a pending progress request, which may have been lost with the previous call.
        if response.created { return awaitingProgress.isEmpty ? () : askForProgress() }
        if response.events.isEmpty, response.watchID == -1 {
            confirmed = response.header.revision + 1
            for waiter in exchange(&awaitingProgress, with: [:]).values { waiter(response.header) }
            return
        }
        var shared: Etcdserverpb_WatchResponse = .with { $0.header = response.header }
        // A lagging member of an old version may send events from before the requested revision.
        shared.events = response.events.filter { $0.kv.modRevision >= next }
        guard let last = response.events.isEmpty ? response.header.revision : shared.events.last?.kv.modRevision,
            last + 1 >= next
        else { return }
        if !all.namespace.prefix.isEmpty {
            for index in shared.events.indices { all.namespace.strip(&shared.events[index]) }
        }
        next = last + 1
        confirmed = 0
        let bytes: [UInt8] = shared.bytes
        all.counters.add(shared.events.count * (watchers.count - 1), to: .mergedEvents)
        // Iterate over a copy, because delivering an event can pause a watcher or close its stream, which removes it
        // from `watchers`.
        for watcher in Array(watchers.values) where watcher.feed === self {
            watcher.stream.deliver(shared, bytes, through: last, to: watcher)
        }
        guard let twin = all.feeds[subject]?.first(where: { $0 !== self && $0.next == next }) else { return }
        let (smaller, larger): (WatchFeed, WatchFeed) =
            twin.watchers.count < watchers.count ? (twin, self) : (self, twin)
        for watcher in Array(smaller.watchers.values) {
            watcher.detach()
            larger.add(watcher)
        }
    }

    private func cancelled(_ response: Etcdserverpb_WatchResponse) {
        let answer: EtcdError? = EtcdError.recognized(cancelReason: response.cancelReason)
        if answer?.isStaleLogin == true { return endStreams(Self.stale) }
        // A compacted revision below `next` means that the watch starts far ahead of the cluster, and so do the
        // watches of all its clients.
        dissolve(as: response, keepingFrom: response.compactRevision < next ? nil : response.compactRevision)
    }

    /// Cancels the clients' watches that share this watch at the member, but leaves the clients' streams open.
    /// - Parameter revision: a client that needs only this revision or later ones has lost no events. It is moved to
    ///   another watch at the member instead of being cancelled.
    private func dissolve(as cause: Etcdserverpb_WatchResponse, keepingFrom revision: Int64?) {
        let leaving: [Watcher] = Array(watchers.values)
        for watcher in leaving { watcher.detach() }
        for watcher in leaving {
            if let revision, watcher.next >= revision {
                all.attach(watcher)
            } else {
                watcher.stream.end(watcher.id, as: cause)
            }
        }
    }
}

extension GRPCStatus {
    /// The status as the text that etcd puts in the response that cancels a watch.
    var cancelReason: String { "rpc error: code = \((GRPCCode(rawValue: code) ?? .unknown).name) desc = \(message)" }
}
