internal import Base
package import Logging
package import MartletAdmission
internal import MartletBackend
internal import MartletConnections
internal import MartletEtcdProto
package import MartletHTTP2
internal import MartletMVCC
internal import MartletMemberCore
internal import MartletWatch
package import NIOCore
internal import Platform

/// Serves the gRPC calls of one event loop, and is used on that loop only. The service validates the calls, submits all
/// calls from one socket read to the member as a batch, and sends the member's responses to the clients.
///
/// A call keeps its ID from its submission until the member responds, even if the client cancels it.
package final class CallService<Connection: CallConnection> {
    /// The recipient of the member's response to a submitted request.
    enum Waiter {
        case call(Call)
        case part(ReadCalls<Connection>.Reader)
        case probe(EventLoopPromise<EtcdError?>)
        case keepAlive(KeepAliveStream<Connection>, number: Int)
        /// A newly opened stream that requires a leader. It is ended if the member answers with an error.
        case openedStream(CallKey)
        /// A request of the lock, election or auth service, which run inside the server.
        case local(EventLoopPromise<[UInt8]>)
        case inner(InnerReceiver)
    }

    /// A callback that receives the member's raw response, and the bytes of the batch that the response points into.
    typealias InnerReceiver = (ResponseBatch.Response, [UInt8]) -> Void

    struct Call {
        var connection: Connection
        var stream: StreamID
        var method: Method
        var requestBytes: Int
        var start: NIODeadline
        var deadline: NIODeadline?
        /// The client's `traceparent` header. It is set only while tracing is on.
        var traceParent: String?
        /// Whether the call is a `RangeStream` sorted by something other than the key. The member then reads it like a
        /// unary `Range`.
        var isSortedStream = false
        /// Whether the response may contain a whole range of keys.
        var isLong: Bool = false
        var isChange: Bool = false
        /// How many bytes of a long response are fetched from the member at a time; see ``ClientRequest/partSize``. The
        /// value is 0 for a call whose response is never split, such as a put.
        var partSize: Int = 0
        /// The encoded request, kept for the slow-request log, the audit log and the activity counters.
        var message: [UInt8] = []
        var origin = CallOrigin()
    }

    /// The values from a call's gRPC metadata that the service uses, in parsed form.
    struct ParsedMetadata {
        var version = 0
        var token: CallCredentials?
        /// The client's staleness bound, or nil if it set none. An invalid value fails only the calls that read keys,
        /// because the bound applies to no others.
        var maxStaleness: Result<Duration, EtcdError>?
    }

    package let eventLoop: any EventLoop
    let member: any MemberHandle
    let limits: CallLimits
    let logger: Logger
    let logins: Logins
    let observation: CallObservation?
    /// The common name in each client's TLS certificate, which is the client's user, by connection ID.
    var certificateNames: [UInt32: String] = [:]
    let siblings: @Sendable () -> EventLoopFuture<CallCounters>
    private var sink: LoopSink?
    var pendingCalls: PendingCalls<Waiter> = PendingCalls()
    private var cancellations: Set<CallKey> = []
    /// For each call that reads many keys or may have to wait in the member, a prepared request that cancels it there.
    var cancellable: [CallKey: ClientRequest] = [:]
    /// Whether the most recent request decoded by `requestBody` may read many keys.
    private var readsMany = false
    private var snapshots: [CallKey: SnapshotStream<Connection>] = [:]
    /// The number of responses that are being computed on the thread pool.
    var computationsInFlight = 0
    private(set) lazy var reads: ReadCalls<Connection> = ReadCalls(self)
    private(set) lazy var composed: ComposedCalls<Connection> = ComposedCalls(self)
    let waitingOutput: Waiters<CallKey>
    private var txnCheck: TxnCheck
    package internal(set) var counters: CallCounters
    var keepAlives = KeepAliveStreams<Connection>()
    var healthWatches = HealthWatches<Connection>()
    var reflections = ReflectionStreams<Connection>()
    /// Whether the server is shutting down.
    var isDraining = false
    private var watchStreams: WatchStreams<Connection>?
    /// The metadata that was parsed last. It is cached because most calls on a connection share the same metadata.
    private var lastMetadata: (value: CallMetadata, parsed: ParsedMetadata)?
    private var logsEachCall = false
    private var batches: [ResponseBatch] = []
    var requests: [ClientRequest] = []

    /// - Parameter siblings: returns the sum of the call counters of all event loops.
    package init(
        eventLoop: any EventLoop, member: any MemberHandle, limits: CallLimits, logins: Logins, logger: Logger,
        siblings: @escaping @Sendable () -> EventLoopFuture<CallCounters>
    ) {
        self.eventLoop = eventLoop
        self.member = member
        self.limits = limits
        self.logins = logins
        observation = limits.observesCalls ? CallObservation(audit: limits.audit) : nil
        self.logger = logger
        self.siblings = siblings
        waitingOutput = Waiters(eventLoop: eventLoop)
        counters = CallCounters(measuresCalls: limits.measuresCalls)
        txnCheck = TxnCheck(operationLimit: limits.txnOperations)
        let bound = NIOLoopBound(Weak(self), eventLoop: eventLoop)
        sink = LoopSink(eventLoop: eventLoop) { bound.value.service?.processResponses() }
        watchStreams = WatchStreams(
            eventLoop: eventLoop, limits: limits, waitingOutput: waitingOutput,
            submit: { [unowned self] in submit($0) },
            report: { [unowned self] in count($0) })
    }

    /// A weak reference to the service, so that the callback for the member's responses does not keep the service
    /// alive.
    private struct Weak {
        weak var service: CallService<Connection>?
        init(_ service: CallService<Connection>) { self.service = service }
    }

    var responseSink: LoopSink {
        guard let sink else { preconditionFailure("used before it was made") }
        return sink
    }

    /// This event loop's call counters, together with the current watch gauges.
    var metrics: CallCounters {
        var metrics = counters
        metrics.watches = .init(
            streams: watches.streamCount, watchers: watches.watcherCount, unsynced: watches.unsyncedCount,
            eventsSent: watches.eventsSent)
        metrics.tenantWatches = watches.tenantLoads
        return metrics
    }

    var watches: WatchStreams<Connection> {
        guard let watchStreams else { preconditionFailure("used before it was made") }
        return watchStreams
    }

    /// The number of requests that were submitted to the member and are not answered yet.
    package var callsInFlight: Int { pendingCalls.count }
}

// MARK: Calls

extension CallService: GRPCService where Connection == ServerConnection {}

extension CallService {
    package func resolve(_ path: [UInt8]) -> MethodResolution {
        let text = String(decoding: path, as: UTF8.self)
        if let method = Method.allCases.first(where: { $0.path == text }) {
            return method.isClientStream ? .streaming(method.rawValue) : .unary(method.rawValue)
        }
        guard let slash = text.lastIndex(of: "/") else { return .unknownService }
        return Method.services.contains(String(text[..<slash].dropFirst())) ? .unknownMethod : .unknownService
    }

    package func cancelled(_ stream: StreamID, on connection: Connection) {
        let key = CallKey(connection: connection.id, stream: stream)
        waitingOutput.remove(key)
        if cancelledStream(key) { return }
        guard let snapshot = snapshots.removeValue(forKey: key) else {
            cancellations.insert(key)
            return cancelAtMember(key)
        }
        snapshot.cancel()
        reads.count(reads: -1)
        counters.finish(.snapshot, .cancelled)
    }

    func cancelAtMember(_ key: CallKey) {
        if let cancellation = cancellable.removeValue(forKey: key) { _ = submit([cancellation]) }
    }

    /// Ends a call if it is a write that still waits for its tenant's rate. Any other call goes on.
    func withdraw(_ key: CallKey) {
        guard var request = cancellable[key] else { return }
        request.body = .withdraw
        _ = submit([request])
    }

    package func drained(_ stream: StreamID, on connection: Connection) {
        let key = CallKey(connection: connection.id, stream: stream)
        if watches.drained(key) || reads.drained(key) || continueReflection(key) { return }
        snapshots[key]?.drained()
    }

    package func receive(_ calls: inout [UnaryCall], on connection: Connection) {
        let now = NIODeadline.now()
        let mayBeHeld = !member.servesClients
        requests.removeAll(keepingCapacity: true)
        for call in calls { accept(call, on: connection, start: now, mayBeHeld: mayBeHeld) }
        submit()
    }

    /// Validates a unary call and adds its request to `requests`. An invalid call fails here.
    private func accept(_ call: UnaryCall, on connection: Connection, start: NIODeadline, mayBeHeld: Bool) {
        guard let method = Method(rawValue: call.method) else { preconditionFailure("method \(call.method)") }
        let requestBytes = call.message.count
        var origin = CallOrigin()
        do throws(EtcdError) {
            let parsed = try parseMetadata(of: call.metadata)
            counters.start(method, bytes: requestBytes, version: parsed.version)
            let credentials = credentials(parsed, call.metadata, on: connection)
            origin = self.origin(credentials, connection.remoteAddress(of: call.stream))
            if method.isComposed {
                composed.begin(call, method, credentials, origin, on: connection)
                return
            }
            if method.isHealth {
                try serveHealth(call, method, on: connection)
                return
            }
            let body = try requestBody(method, call.message, call.metadata)
            var pending = Call(
                connection: connection, stream: call.stream, method: method, requestBytes: requestBytes,
                start: start, deadline: call.deadline)
            if method == .rangeStream, case .range = body { pending.isSortedStream = true }
            pending.message = call.message
            pending.origin = origin
            if limits.audit != nil, let change = body.canonicalChange { pending.message = change }
            pending.isLong = readsMany || method == .deleteRange
            pending.isChange = body.changesKeys
            // A write's response is not split into parts while the audit log is on, because the log needs all of it.
            if body.readsKeys || pending.isChange && method != .put && limits.audit == nil {
                pending.partSize = reads.partSize(on: connection, isLong: pending.isLong)
            }
            if limits.tracer != nil { pending.traceParent = call.metadata?.traceParent }
            let maxStaleness = body.readsKeys ? try parsed.maxStaleness?.get() : nil
            let callID = register(pending)
            if readsMany || mayBeHeld || body.changesKeys || method == .leaseTimeToLive || method == .leaseLeases {
                cancellable[CallKey(connection: connection.id, stream: call.stream)] = ClientRequest(
                    callID: callID, client: connection.client(of: call.stream), body: .cancel)
            }
            requests.append(
                ClientRequest(
                    callID: callID, client: connection.client(of: call.stream), body: body,
                    deadline: call.deadline.map { Instant(nanoseconds: UInt64($0.uptimeNanoseconds)) },
                    requiresLeader: call.metadata?.requiresLeader ?? false, credentials: credentials.current,
                    maxStaleness: maxStaleness))
            requests[requests.count - 1].partSize = UInt32(pending.partSize)
        } catch let failure {
            let error: EtcdError = firstError(failure, of: method, call.metadata)
            observe(method, of: origin, request: call.message, .failure(error))
            connection.fail(call.stream, code: error.code.rawValue, message: error.message)
            counters.finish(method, error.code)
        }
    }

    /// Assigns an ID to a call that goes to the member.
    private func register(_ call: Call) -> UInt64 {
        if call.partSize > 0 { reads.count(reads: 1, isLong: call.isLong) }
        call.connection.beginWork(requestBytes: call.requestBytes)
        return pendingCalls.insert(.call(call))
    }

    package func refused(_ reason: RefusalCause) { counters.refusals[reason, default: 0] += 1 }

    /// Counts a refused call in the metrics, and returns the error to send to the client.
    func refusal(_ reason: RefusalCause) -> EtcdError {
        // A member that has stopped refuses requests as if its queue were full. Report `stopped` then, because
        // `tooManyRequests` would not make clients move to another member.
        if reason == .mailbox, isDraining { return .stopped }
        refused(reason)
        return .tooManyRequests
    }

    private func unregister(_ call: Call) {
        if call.partSize > 0 { reads.count(reads: -1, isLong: call.isLong) }
        call.connection.endWork(requestBytes: call.requestBytes)
        if !cancellable.isEmpty { cancellable[CallKey(connection: call.connection.id, stream: call.stream)] = nil }
    }

    /// Submits `requests` to the member as one batch. If the member does not accept the batch, all its calls fail.
    func submit() {
        if requests.isEmpty { return }
        let sink = responseSink
        // If this is the event loop's only pending call, let the member do its work on this thread. That is faster than
        // waking another thread.
        let isAccepted = sink.withoutWakeups { member.submit(requests, sink: sink, isIdle: pendingCalls.count == 1) }
        if isAccepted { return processResponses() }
        for request in requests { fail(request.callID, with: refusal(.mailbox)) }
    }

    /// Submits requests to the member. Unlike `submit()`, this may be called while responses are being processed.
    /// - Returns: false if the member's request queue is full.
    func submit(_ requests: [ClientRequest]) -> Bool {
        let sink = responseSink
        guard sink.withoutWakeups({ member.submit(requests, sink: sink, isIdle: false) }) else { return false }
        // The member may have responded already. Process those responses later, after the caller has returned.
        eventLoop.assumeIsolated().execute { [weak self] in self?.processResponses() }
        return true
    }

    private func count(_ event: WatchStreams<Connection>.Event) {
        switch event {
        case .sent(let bytes): counters.send(.watch, bytes: bytes)
        case .sentEvents(let events, let origin, let now):
            count(eventBytes: events.bytes, key: events.key, of: origin, now)
        case .ended(let code): counters.finish(.watch, code)
        case .refused(let reason, let origin): observe(watchRefusal: reason, of: origin)
        }
    }

    func parseMetadata(of metadata: CallMetadata?) throws(EtcdError) -> ParsedMetadata {
        guard let metadata else { return ParsedMetadata() }
        if let lastMetadata, lastMetadata.value === metadata { return lastMetadata.parsed }
        var parsed = ParsedMetadata()
        if let bytes = metadata.clientAPIVersion {
            guard let text = String(validating: bytes, as: UTF8.self) else { throw .invalidClientAPIVersion }
            parsed.version = counters.version(text)
        }
        parsed.token = CallCredentials(metadata, logins.tokens)
        parsed.maxStaleness = metadata.maxStaleness.map { value in
            Result { () throws(EtcdError) in try StalenessBound.parse(value) }
        }
        lastMetadata = (metadata, parsed)
        return parsed
    }

    /// Decodes and validates a client's message, and returns the request to submit to the member.
    func requestBody(
        _ method: Method, _ message: [UInt8], _ metadata: CallMetadata? = nil
    ) throws(EtcdError) -> ClientRequest.Body {
        readsMany = false
        do {
            switch method {
            case .range:
                let command = try RangeCommand(message)
                guard command.form < .disputed else { throw EtcdError.malformedRequest }
                try command.check()
                readsMany = !command.rangeEnd.isEmpty
                return .range(message)
            case .rangeStream:
                let command = try RangeCommand(message)
                guard command.form < .disputed else { throw EtcdError.malformedRequest }
                try command.checkStream()
                readsMany = true
                return command.sortTarget == .key ? .rangeStream(message) : .range(message)
            case .put:
                let command = try PutCommand(message)
                let canonical = try CanonicalRequest.put(message, command.form)
                try command.check()
                return .put(canonical)
            case .deleteRange:
                let command = try DeleteRangeCommand(message)
                let canonical = try CanonicalRequest.deleteRange(message, command.form)
                try command.check()
                return .deleteRange(canonical)
            case .txn:
                try txnCheck.read(message.span)
                let command = txnCheck.command
                let path: ClientRequest.TxnPath =
                    !command.isReadOnly ? .write : command.isSerializable ? .serializableRead : .linearizableRead
                readsMany =
                    command.isReadOnly
                    || command.operations.contains {
                        if case .range(let range) = $0 { !range.rangeEnd.isEmpty } else { false }
                    }
                return .txn(try CanonicalRequest.txn(message, command.form), path)
            case .compact:
                return .compaction(try CanonicalRequest.compaction(message, try CompactionCommand(message).form))
            case .alarm:
                return .alarm(try CanonicalRequest.alarm(message, try AlarmCommand(message).form))
            case .memberList, .memberAdd, .memberUpdate, .memberRemove, .memberPromote, .moveLeader, .hash, .hashKV,
                .snapshot, .defragment, .status, .downgrade:
                readsMany = method == .hashKV
                return try clusterRequest(method, message, token: metadata?.token ?? metadata?.authorization)
            case .leaseGrant, .leaseRevoke, .leaseTimeToLive, .leaseLeases: return try leaseRequest(method, message)
            case .authEnable, .authDisable, .authStatus, .userGet, .userList, .userDelete, .userGrantRole,
                .userRevokeRole, .roleAdd, .roleGet, .roleList, .roleDelete, .roleGrantPermission,
                .roleRevokePermission:
                return .auth(try AuthRequests.operation(method, message))
            case .healthCheck, .healthWatch, .healthList, .reflection, .reflectionAlpha, .watch, .leaseKeepAlive, .lock,
                .unlock, .campaign, .proclaim, .leader, .observe, .resign, .authenticate, .userAdd, .userChangePassword:
                preconditionFailure("\(method) is more than a request")
            }
        } catch let error as EtcdError {
            throw error
        } catch {
            throw .malformedRequest
        }
    }
}

// MARK: Responses

extension CallService {
    /// Delivers the responses that the member has queued for this event loop. This must also run after each call into
    /// the member: the member may do its work on the calling thread, and does not wake the loop for those responses.
    func processResponses() {
        responseSink.drain(into: &batches)
        if batches.isEmpty { return }
        let now = NIODeadline.now()
        logsEachCall = logger.logLevel <= .debug
        for batch in batches {
            for (callID, party) in batch.parties {
                if case .call(let call)? = pendingCalls[callID] { call.connection.serve(party, at: now) }
            }
            var stages = batch.stages[...]
            var receipts = batch.receipts[...]
            for response in batch.responses {
                let receipt = receipts.first?.callID == response.callID ? receipts.popFirst() : nil
                pass(
                    response, batch.bytes, stages.first?.callID == response.callID ? stages.popFirst() : nil, now,
                    waited: receipt?.waited)
            }
            if batch.revokedPinRevision > 0 { reads.revokePins(through: batch.revokedPinRevision) }
            if batch.watches.isEmpty { continue }
            for case .leaderLost in batch.watches { endKeepAlivesThatRequireLeader() }
            watches.receive(batch.watches)
        }
        batches.removeAll(keepingCapacity: true)
    }

    /// Passes a response of the member to whoever waits for it.
    /// - Parameter waited: how long a write has waited for its tenant's rate or turn. The metrics and the log of slow
    ///   calls leave that time out, so that one tenant's backlog neither floods the log nor raises the alerts.
    func pass(
        _ response: ResponseBatch.Response, _ bytes: [UInt8], _ stages: RequestStages?, _ now: NIODeadline,
        waited: Duration? = nil
    ) {
        if let plan = response.plan { return reads.read(plan, for: response.callID) }
        guard let waiter = pendingCalls.remove(response.callID) else { return }
        switch waiter {
        case .probe(let promise):
            promise.succeed(response.error)
        case .keepAlive(let stream, let number):
            renewed(stream, number, response.error.map { .failure($0) } ?? .success(bytes[response.range]))
        case .openedStream(let key):
            if let error = response.error { endStream(key, error) }
        case .local(let promise):
            // The lock, election and auth services need a response in one piece. One that the member has split because
            // of its length is reported as too large.
            let error = response.error ?? response.next.map { .responseTooLarge(response.range.count + ($0.left ?? 0)) }
            if let error { promise.fail(error) } else { promise.succeed(Array(bytes[response.range])) }
        case .inner(let receive): receive(response, bytes)
        case .part(let reader): reads.receive(response, bytes, for: reader)
        case .call(var call):
            if let waited { call.start = min(now, call.start + TimeAmount(waited)) }
            observe(call, response, bytes, now, isPart: response.next != nil)
            unregister(call)
            if isCancelled(call, now) {
                response.snapshot?.copy.close()
                return
            }
            if let error = response.error ?? tooLate(response) {
                fail(call, with: reported(error, to: call, at: now), after: now - call.start)
            } else if let snapshot = response.snapshot {
                stream(snapshot, to: call)
                return
            } else if let work = response.work {
                computeInBackground(work, for: call)
                return
            } else if response.next != nil || call.method == .rangeStream {
                reads.begin(call, with: ReadCalls<Connection>.part(response, in: bytes), next: response.next, now)
                if call.method == .rangeStream { return }
            } else {
                // Reserve the response's memory without checking the limits. The memory budget has already allowed for
                // a response of up to twice `partSize`.
                if response.range.count > ClientLimits.smallResponseBytes, response.range.count / 2 <= call.partSize {
                    call.connection.hold(response.range.count + ClientLimits.narrowWindow, for: call.stream)
                }
                call.connection.respond(call.stream, message: bytes[response.range])
                counters.finish(call.method, .ok, bytes: response.range.count, after: now - call.start)
            }
            call.connection.flush()
            if now - call.start > limits.slowCall || logsEachCall {
                logStatistics(call, bytes[response.range], left: response.next?.left ?? 0, stages, now - call.start)
            }
            limits.tracer?.record(call.method, from: call.start, to: now, stages, response.error, call.traceParent)
        }
    }

    /// Returns the error to send to the client for an error from the member.
    func reported(_ error: EtcdError, to call: Call, at now: NIODeadline) -> EtcdError {
        // The member may notice the client's expired deadline before the connection's timer fires.
        if error.isTimeout, let deadline = call.deadline, deadline <= now { return .deadlineExceeded }
        return isDraining && error == .canceled ? .stopped : error
    }

    /// Ends a call with an error. The caller flushes.
    private func fail(_ call: Call, with error: EtcdError, after time: TimeAmount = .zero) {
        call.connection.fail(call.stream, code: error.code.rawValue, message: error.message)
        counters.finish(call.method, error.code, after: time)
    }

    /// Returns an error if a read's result is now older than the staleness limit that its client set, and nil
    /// otherwise. A result can age after it leaves the member, if the process is paused or this event loop is busy.
    private func tooLate(_ response: ResponseBatch.Response) -> EtcdError? {
        guard let age = response.age else { return nil }
        let now = Instant(nanoseconds: UInt64(NIODeadline.now().uptimeNanoseconds))
        if age.isKept(at: now) { return nil }
        counters.boundedReadsLate += 1
        return age.refusal(at: now)
    }

    private func stream(_ snapshot: BackendSnapshot, to call: Call) {
        let key = CallKey(connection: call.connection.id, stream: call.stream)
        reads.count(reads: 1)
        snapshots[key] = SnapshotStream(
            snapshot, to: call.stream, on: call.connection, eventLoop: eventLoop,
            stallTimeout: limits.snapshotStallTimeout,
            logger: logger, partSize: { [weak self] in self?.reads.partSize(on: call.connection) ?? 0 }
        ) { [weak self] event in
            guard let self else { return }
            switch event {
            case .sent(let bytes): counters.send(.snapshot, bytes: bytes)
            case .ended(let code):
                counters.finishSnapshot(code, after: NIODeadline.now() - call.start)
                reads.count(reads: -1)
                snapshots[key] = nil
            }
        }
    }

    /// Fails a pending call without waiting for the member. The caller must flush the connection, unless this runs
    /// inside ``receive(_:on:)``.
    func fail(_ callID: UInt64, with error: EtcdError) {
        switch pendingCalls.remove(callID) {
        case .inner(let receive): receive(.init(callID: callID, range: 0..<0, error: error), [])
        case .call(let call):
            observe(call.method, of: call.origin, request: call.message, .failure(error))
            unregister(call)
            fail(call, with: error)
        case .part(let reader): reads.fail(reader, error)
        case .probe(let promise): promise.succeed(error)
        case .keepAlive(let stream, let number): renewed(stream, number, .failure(error))
        case .openedStream(let key): endStream(key, error)
        case .local(let promise): promise.fail(error)
        case nil: break
        }
    }

    /// Fails all pending calls with `stopped`.
    /// - Returns: the tasks that serve lock, election and password calls. These tasks no longer wait for the member,
    ///   but the event loop must keep running until they finish.
    func failPendingCalls() -> [Task<Void, Never>] {
        composed.cancelAll()
        for callID in pendingCalls.callIDs { fail(callID, with: .stopped) }
        return composed.runningTasks
    }

    func isCancelled(_ call: Call, _ now: NIODeadline) -> Bool {
        if cancellations.isEmpty { return false }
        let key = CallKey(connection: call.connection.id, stream: call.stream)
        guard cancellations.remove(key) != nil else { return false }
        let isLate = call.deadline.map { $0 <= now } ?? false
        counters.finish(call.method, isLate ? .deadlineExceeded : .cancelled, after: now - call.start)
        return true
    }

    private func logStatistics(
        _ call: Call, _ response: ArraySlice<UInt8>, left: Int, _ stages: RequestStages?, _ time: TimeAmount
    ) {
        let summary = RequestSummary(call.method, request: call.message, response: left > 0 ? [] : response)
        var fields: Logger.Metadata = [
            "time spent": "\(Double(time.nanoseconds) / 1e6)ms",
            "remote": "\(NetworkErrorText.text(call.connection.remoteAddress))",
            "response type": "\(call.method.path)",
            "request count": .stringConvertible(summary.requestCount),
            "request size": .stringConvertible(call.requestBytes),
            "response count": .stringConvertible(summary.responseCount),
            "response size": .stringConvertible(response.count + left),
            "request content": .string(summary.content),
        ]
        if let stages {
            let times = CallStage.all(stages, from: call.start, to: call.start + time)
            fields["stages"] = .dictionary(
                Dictionary(
                    uniqueKeysWithValues: times.map { ($0.name, "\(Double($0.duration.inNanoseconds) / 1e6)ms") }))
            fields["slowest stage"] = times.max { $0.duration < $1.duration }.map { "\($0.name)" }
        }
        logger.log(level: time > limits.slowCall ? .warning : .debug, "request stats", metadata: fields)
    }
}
