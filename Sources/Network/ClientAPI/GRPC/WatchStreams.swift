internal import Base
internal import MartletAdmission
internal import MartletAuth
internal import MartletConnections
internal import MartletEtcdProto
internal import MartletHTTP2
internal import MartletMVCC
internal import MartletMemberCore
internal import MartletWatch
internal import NIOCore
internal import SwiftProtobuf

/// Serves the `etcdserverpb.Watch/Watch` calls of one event loop. A `WatchHub` keeps the watches and matches events to
/// them. This class connects that hub to the clients on one side, and to the member on the other. Used on its event
/// loop only.
final class WatchStreams<Connection: CallConnection> {
    /// One watch stream. A client's stream has `call` and `connection`; a stream opened by the lock or election service
    /// has `local`. These are separate properties rather than an enum, because copying an enum with a generic payload
    /// looks up its type metadata each time.
    private final class Stream {
        let client: StreamClient
        let call: CallKey?
        /// The client's connection, or nil if the server's own lock or election service opened the stream.
        let connection: Connection?
        let local: (id: UInt64, events: LocalMember.Events.Continuation)?
        var isPaused = false
        /// The client's messages that wait behind the requests that the hub holds for their tenant's turn.
        var undecoded: ArraySlice<[UInt8]> = []
        /// The bytes of memory reserved for this stream's upcoming watch responses, which have not been sent yet.
        var reservedBytes = 0
        /// The bytes sent so far of a message that is being sent in pieces.
        var pieceBytes: Int = 0
        var progress: Scheduled<Void>?

        init(_ call: CallKey, _ connection: Connection, _ client: StreamClient) {
            self.call = call
            self.connection = connection
            self.client = client
            local = nil
        }

        init(local: UInt64, _ events: LocalMember.Events.Continuation, _ client: StreamClient) {
            self.local = (local, events)
            self.client = client
            call = nil
            connection = nil
        }
    }

    /// The maximum number of events processed in one step, so that a long backlog does not block the event loop.
    private static var workLimit: Int { 4_000 }
    /// The delay before requests are submitted again after the member's request queue was full.
    private static var retryDelay: TimeAmount { .milliseconds(10) }

    /// Watch streams that have failed are ended in batches, with this delay in between. Without it, the event loop
    /// would end all of them before it reads a socket again.
    private static var pauseAfterFailures: TimeAmount { .milliseconds(1) }

    /// While there are tenants, the steps of waiting work have this pause in between. An event loop reads its sockets
    /// only when no task is due.
    private static var pauseBetweenTurns: TimeAmount { .microseconds(100) }

    /// The upper bound on the configured progress interval, so that a deadline cannot overflow.
    private static var longestProgressInterval: TimeAmount { .hours(24 * 365) }

    private let eventLoop: any EventLoop
    private let limits: CallLimits
    /// Submits requests to the member, and returns false if the member's request queue is full.
    private let submit: ([ClientRequest]) -> Bool
    /// The callback that is told of the messages and events sent, each ended call and each refused watch.
    private let report: (Event) -> Void

    private let waitingOutput: Waiters<CallKey>
    private var hub: WatchHub
    private var streams: [Int: Stream] = [:]
    private var numbers: [CallKey: Int] = [:]
    /// For each watch opened by the lock or election service, the number of its stream in `streams`, by watch ID.
    private var locals: [UInt64: Int] = [:]
    private var lastLocal: UInt64 = 0
    /// Requests that the member has not accepted yet.
    private var feedRequests: [FeedRequest] = []
    private var workIsScheduled = false
    /// The streams whose backpressure may have changed.
    private var changed: [Int] = []

    enum Event {
        case sent(bytes: Int)
        case sentEvents(SentEvents, CallOrigin, at: NIODeadline)
        case ended(GRPCCode)
        case refused(String, CallOrigin)
    }

    init(
        eventLoop: any EventLoop, limits: CallLimits, waitingOutput: Waiters<CallKey>,
        submit: @escaping ([ClientRequest]) -> Bool, report: @escaping (Event) -> Void
    ) {
        self.eventLoop = eventLoop
        self.limits = limits
        self.waitingOutput = waitingOutput
        self.submit = submit
        self.report = report
        var watchLimits = WatchLimits()
        watchLimits.fragmentBytes = limits.fragmentBytes
        hub = WatchHub(limits: watchLimits, header: ResponseHeader(clusterID: .init(0), memberID: .none, term: .zero))
    }

    var streamCount: Int { streams.count }
    var watcherCount: Int { hub.watcherCount }
    var unsyncedCount: Int { hub.unsyncedCount }
    var eventsSent: UInt64 { hub.eventsSent }

    var tenantLoads: [String: TenantWatchLoad] {
        var loads: [String: TenantWatchLoad] = [:]
        hub.forEachTenant { name, watches, bytes in loads[name] = TenantWatchLoad(watches: watches, eventBytes: bytes) }
        return loads
    }

    // MARK: The client's side

    func open(_ key: CallKey, _ client: StreamClient, on connection: Connection) {
        // Some clients of the JSON gateway take each chunk of the body for a whole message.
        let number = hub.open(takesPieces: Connection.announcesLengths)
        streams[number] = Stream(key, connection, client)
        numbers[key] = number
        scheduleProgress(number)
    }

    /// Schedules the progress notifications of a stream's watchers.
    private func scheduleProgress(_ number: Int) {
        // Add jitter, so that the watches of many clients do not all report progress at once.
        let interval = min(limits.watchProgressInterval, Self.longestProgressInterval)
        let delay = interval + .nanoseconds(.random(in: 0...max(1, interval.nanoseconds / 10)))
        streams[number]?.progress = eventLoop.assumeIsolated().scheduleTask(in: delay) { [weak self] in
            guard let self else { return }
            hub.notifyProgress(of: number)
            scheduleProgress(number)
            processPending()
        }
    }

    /// Opens a watch for the server's own lock or election service.
    /// - Returns: the ID to pass to ``close(local:)``, which is never 0.
    func open(
        _ range: KeyRange, from revision: Int64, for credentials: CallCredentials,
        _ events: LocalMember.Events.Continuation
    ) -> UInt64 {
        let number = hub.open()
        lastLocal += 1
        locals[lastLocal] = number
        streams[number] = Stream(local: lastLocal, events, StreamClient(credentials: credentials))
        var description = WatchDescription(WatchSubject(range))
        description.startRevision = revision
        hub.receive(.create(description), on: number)
        processPending()
        return lastLocal
    }

    /// Ends a watch that the server's own lock or election service opened. Does nothing if the watch has already ended.
    func close(local: UInt64) {
        guard let number = locals[local] else { return }
        close(number, nil)
        processPending()
    }

    /// Decodes and handles a client's `WatchRequest`.
    /// - Returns: false if `key` does not name a watch stream.
    func receive(_ message: [UInt8], on key: CallKey) -> Bool {
        guard let number = numbers[key], let stream = streams[number] else { return false }
        changed.append(number)
        if stream.undecoded.isEmpty, !hub.holdsEnoughRequests(of: number) {
            decode(message, on: number)
        } else {
            stream.undecoded.append(message)
        }
        return true
    }

    private func decode(_ message: [UInt8], on number: Int) {
        do {
            let request = try Etcdserverpb_WatchRequest(serializedBytes: message)
            if let request = WatchRequest(request) { hub.receive(request, on: number) }
        } catch {
            fail(number, .malformedRequest)
        }
    }

    /// Passes a stream's waiting messages to the hub, until it holds enough of them again.
    private func decodeWaiting(of number: Int) {
        changed.append(number)
        while !hub.holdsEnoughRequests(of: number), let message = streams[number]?.undecoded.popFirst() {
            decode(message, on: number)
        }
        // An empty slice would keep its storage.
        if streams[number]?.undecoded.isEmpty == true { streams[number]?.undecoded = [] }
    }

    /// Closes a watch stream that the client has cancelled.
    /// - Returns: false if `key` does not name a watch stream.
    func cancelled(_ key: CallKey) -> Bool {
        guard let number = numbers[key] else { return false }
        close(number, .cancelled)
        processPending()
        return true
    }

    func drained(_ key: CallKey) -> Bool {
        guard let number = numbers[key] else { return false }
        if hub.drained(number) {
            changed.append(number)
            processPending()
        }
        return true
    }

    /// Fails a watch stream with `error`. Does nothing if `key` does not name an open watch stream.
    func end(_ key: CallKey, _ error: EtcdError) {
        guard let number = numbers[key] else { return }
        fail(number, error)
        processPending()
    }

    /// Fails all watch streams with `error`. Their clients must continue at another member.
    func endAll(_ error: EtcdError) {
        for number in streams.keys.sorted() { fail(number, error) }
        processPending()
    }

    private func fail(_ number: Int, _ error: EtcdError) {
        guard let stream = streams[number] else { return }
        if let call = stream.call, let connection = stream.connection {
            connection.fail(call.stream, code: error.code.rawValue, message: error.message)
            connection.flush()
        }
        stream.local?.events.finish(throwing: error)
        close(number, error.code)
    }

    private func close(_ number: Int, _ code: GRPCCode?) {
        guard let stream = streams.removeValue(forKey: number) else { return }
        stream.progress?.cancel()
        hub.close(number)
        if let call = stream.call {
            numbers[call] = nil
            waitingOutput.remove(call)
            if let code { report(.ended(code)) }
        }
        if let local = stream.local { locals[local.id] = nil }
    }

    // MARK: The member's side

    func receive(_ reports: [FeedMessage]) {
        adjustPartSize()
        for report in reports {
            switch report {
            case .leaderLost:
                for number in streams.keys.sorted() where streams[number]?.client.requiresLeader ?? false {
                    fail(number, .noLeader)
                }
            case .ended(let error): for number in streams.keys.sorted() { fail(number, error) }
            case .answer(let answer, let request, _):
                changed.append(request.stream)
                if case .refused(let reason, _) = answer, let stream = streams[request.stream], stream.call != nil {
                    self.report(.refused(reason, stream.client.origin))
                }
            case .permitted, .accessChanged, .tenantsChanged, .published, .changes, .compacted, .confirmedRevision:
                break
            }
            hub.receive(report, reserve: reserve)
        }
        processPending()
    }

    /// Does a limited amount of the pending work for all watches, and sends the resulting responses.
    func processPending() {
        // With tenants, only the scheduled task continues waiting work. Otherwise each answer of the member and each
        // completed write would begin another step, and the event loop would not get to its sockets.
        if hub.hasWork, !(workIsScheduled && hub.hasTenants) {
            adjustPartSize()
            for number in hub.work(limit: Self.workLimit, reserve: reserve) { decodeWaiting(of: number) }
        }
        let failures: [(stream: Int, error: EtcdError)] = hub.takeFailures()
        for (number, error) in failures { fail(number, error) }
        submitFeedRequests()
        reportSentEvents()
        var taken: [Int] = []
        let firstWithOutput: Int = changed.count
        hub.takeOutput { number, output in
            changed.append(number)
            guard let stream = streams[number] else { return }
            stream.reservedBytes = 0
            send(output, on: stream)
            if let events = stream.local?.events {
                for message in output.messages {
                    let bytes: [UInt8] = Array(output.bytes[message])
                    let response = Result { try Etcdserverpb_WatchResponse(serializedBytes: bytes) }
                    events.yield(with: response)
                    // A stream of the lock or election service has only one watch. So end the stream when a compaction
                    // cancels that watch.
                    if (try? response.get())?.canceled ?? false { events.finish() }
                }
                taken.append(number)
            }
        }
        for number in changed[firstWithOutput...] { holdRest(of: number) }
        for number in hub.takeNewPayers() { holdRest(of: number) }
        for number in taken { hub.drained(number) }
        pauseReading()
        if hub.hasWork { scheduleWork(in: failures.isEmpty ? .zero : Self.pauseAfterFailures) }
    }

    private func reportSentEvents() {
        if hub.sentEvents.isEmpty { return }
        let now: NIODeadline = .now()
        for sent in hub.sentEvents {
            guard let stream = streams[sent.stream], stream.call != nil else { continue }
            report(.sentEvents(sent, stream.client.origin, at: now))
        }
    }

    private func adjustPartSize() {
        hub.setUnsentByteLimit(max(limits.memory.partSize(), 2 * ClientLimits.smallestPart))
    }

    private func send(_ output: WatchOutput, on stream: Stream) {
        guard let call = stream.call, let connection = stream.connection else { return }
        for message in output.messages {
            if output.remainingBytes > 0, message == output.messages.last {
                connection.send(call.stream, piece: output.bytes[message], left: output.remainingBytes)
                stream.pieceBytes += message.count
            } else {
                connection.send(call.stream, message: output.bytes[message])
                report(.sent(bytes: exchange(&stream.pieceBytes, with: 0) + message.count))
            }
        }
        connection.flush()
    }

    /// Charges a stream's client for the memory that the unsent rest of a long watch response occupies.
    private func holdRest(of number: Int) {
        let bytes: Int = hub.heldBytes(of: number)
        guard bytes > 0, let stream = streams[number], let call = stream.call else { return }
        stream.reservedBytes = bytes
        stream.connection?.hold(bytes, for: call.stream)
    }

    /// Reserves `bytes` of memory for a stream's next responses, and returns whether that succeeded. If it did not, the
    /// stream is resumed once the memory is available.
    private func reserve(_ bytes: Int, for number: Int) -> Bool {
        guard let stream = streams[number], let call = stream.call, let connection = stream.connection else {
            return true
        }
        if connection.reserve(stream.reservedBytes + bytes, for: call.stream) {
            stream.reservedBytes += bytes
            return true
        }
        // There is not enough memory. Keep only what was reserved before this attempt, because streams that each held
        // part of what they need would wait for each other.
        _ = connection.reserve(stream.reservedBytes, for: call.stream)
        changed.append(number)
        waitingOutput.wait(call) { [unowned self] in
            guard connection.reserve(bytes, for: call.stream) else { return false }
            hub.resume(number)
            changed.append(number)
            processPending()
            // The watch may have ended while it waited for memory, so release whatever it has not used of the new
            // reservation.
            _ = connection.reserve(stream.reservedBytes, for: call.stream)
            return true
        }
        return false
    }

    private func submitFeedRequests() {
        feedRequests += hub.takeFeedRequests()
        if feedRequests.isEmpty { return }
        var requests: [ClientRequest] = []
        for request in feedRequests {
            var client = StreamClient()
            if case .revision(let id, _, _) = request, let stream = streams[id.stream] { client = stream.client }
            requests.append(
                ClientRequest(callID: 0, body: .watch(request), credentials: client.credentials.current))
        }
        // Empty `feedRequests` before submitting, because handling a response during `submit` may add to it.
        let refused = feedRequests
        feedRequests = []
        guard !submit(requests) else { return }
        feedRequests = refused + feedRequests
        scheduleWork(in: Self.retryDelay)
    }

    /// Applies backpressure: pauses reading from streams whose requests are waiting, or whose clients do not read.
    private func pauseReading() {
        defer { changed.removeAll(keepingCapacity: true) }
        for number in changed {
            guard let stream = streams[number] else { continue }
            guard stream.isPaused == (hub.takesRequests(number) && stream.undecoded.isEmpty) else { continue }
            guard let call = stream.call, let connection = stream.connection else { continue }
            stream.isPaused.toggle()
            if stream.isPaused { connection.pauseReading(call.stream) } else { connection.resumeReading(call.stream) }
        }
    }

    private func scheduleWork(in delay: TimeAmount) {
        guard !workIsScheduled else { return }
        workIsScheduled = true
        guard hub.hasTenants else { return continueWork(in: delay) }
        // The pause must begin after the writes to the sockets, which are queued as a task, or they would use it up.
        eventLoop.assumeIsolated().execute { [weak self] in self?.continueWork(in: max(delay, Self.pauseBetweenTurns)) }
    }

    private func continueWork(in delay: TimeAmount) {
        eventLoop.assumeIsolated().scheduleTask(in: delay) { [weak self] in
            self?.workIsScheduled = false
            self?.processPending()
        }
    }
}

extension WatchRequest {
    /// Converts a protobuf watch request. Returns nil for an empty request, which etcd ignores.
    fileprivate init?(_ request: Etcdserverpb_WatchRequest) {
        switch request.requestUnion {
        case .createRequest(let create):
            // An empty key stands for the smallest possible key, a single zero byte.
            let key = create.key.isEmpty ? [0] : Array(create.key)
            var subject = WatchSubject(KeyRange(key: key, rangeEnd: Array(create.rangeEnd)))
            subject.hasPrevious = create.prevKv
            subject.omitsPuts = create.filters.contains(.noput)
            subject.omitsDeletions = create.filters.contains(.nodelete)
            subject.allowsFragments = create.fragment
            var description = WatchDescription(subject)
            description.id = create.watchID
            description.startRevision = create.startRevision
            description.notifiesProgress = create.progressNotify
            self = .create(description)
        case .cancelRequest(let cancel): self = .cancel(cancel.watchID)
        case .progressRequest: self = .progress
        case nil: return nil
        }
    }
}
