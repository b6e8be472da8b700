internal import MartletAuth
internal import MartletEtcdProto
internal import MartletHTTP2
internal import MartletMVCC
internal import MartletMemberCore
internal import NIOCore
internal import Platform
internal import SwiftProtobuf

/// Runs the calls that the server builds from several requests to the member: locks, elections, and auth calls with
/// passwords. Each call is a task that submits its requests through one event loop's ``CallService``. Used on that loop
/// only.
final class ComposedCalls<Connection: CallConnection> {
    private unowned let service: CallService<Connection>
    private let eventLoop: any EventLoop
    private var tasks: [CallKey: Task<Void, Never>] = [:]
    /// The calls whose client requires a leader, and that have not yet sent the member a request. Only a call's first
    /// request checks for a leader, because etcd checks once, when the call arrives.
    private var awaitingLeader: Set<CallKey> = []
    /// The background tasks that retry deleting the key of a `Lock` or `Campaign` call that has ended, by serial
    /// number. Each task is for a key that was written through this member.
    private var cleanUps: [UInt64: Task<Void, Never>] = [:]
    private var lastCleanUp: UInt64 = 0

    init(_ service: CallService<Connection>) {
        self.service = service
        eventLoop = service.eventLoop
    }

    var runningTasks: [Task<Void, Never>] { Array(tasks.values) + cleanUps.values }

    func cancelAll() { for task in runningTasks { task.cancel() } }

    /// Cancels the task of a call that the client has cancelled.
    /// - Returns: false if `key` does not name a running lock, election or password call.
    func cancelled(_ key: CallKey) -> Bool {
        guard let task = tasks[key] else { return false }
        task.cancel()
        service.cancelAtMember(key)
        return true
    }

    func begin(
        _ call: UnaryCall, _ method: Method, _ credentials: CallCredentials, _ origin: CallOrigin,
        on connection: Connection
    ) {
        let key = CallKey(connection: connection.id, stream: call.stream)
        let bound = NIOLoopBound((service: service, connection: connection, origin: origin), eventLoop: eventLoop)
        let eventLoop = eventLoop
        let message = call.message
        // A login ignores the call's credentials, because a client may send an expired token along with it.
        let member = localMember(
            method == .authenticate ? CallCredentials() : credentials, for: key, of: connection.client(of: call.stream))
        if call.metadata?.requiresLeader ?? false { awaitingLeader.insert(key) }
        let auth = AuthService(
            member: member, tokens: service.logins.tokens, passwords: service.logins.passwords, logger: service.logger)
        let start = NIODeadline.now()
        let throughGateway = call.metadata?.throughGateway ?? false
        let send: @Sendable ([UInt8]) async -> Void = { message in
            try? await eventLoop.submit {
                bound.value.connection.send(key.stream, message: message[...])
                bound.value.connection.flush()
                bound.value.service.counters.send(method, bytes: message.count)
            }.get()
        }
        let end: @Sendable (Result<[UInt8]?, any Error>) -> Void = { result in
            eventLoop.execute {
                if !method.waitsForOtherCalls { bound.value.connection.endWork(requestBytes: message.count) }
                bound.value.service.observe(method, of: bound.value.origin, request: message, result)
                bound.value.service.composed.ended(
                    key, method, since: start, result, throughGateway: throughGateway, on: bound.value.connection)
            }
        }
        if !method.waitsForOtherCalls { connection.beginWork(requestBytes: message.count) }
        tasks[key] = Task.detached {
            do {
                end(
                    .success(
                        try await ComposedMethods.respond(to: method, message, from: member, auth: auth, send: send))
                )
            } catch {
                end(.failure(error))
            }
        }
        if service.isDraining { tasks[key]?.cancel() }
    }

    private func ended(
        _ key: CallKey, _ method: Method, since start: NIODeadline, _ result: Result<[UInt8]?, any Error>,
        throughGateway: Bool, on connection: Connection
    ) {
        let time = NIODeadline.now() - start
        service.cancellable[key] = nil
        let isLeaderUnchecked: Bool = awaitingLeader.remove(key) != nil
        guard tasks.removeValue(forKey: key)?.isCancelled == false else {
            // The task was cancelled either by the server's shutdown or by the client. Sending `stopped` is right in
            // both cases, because a stream that the client has closed ignores it.
            connection.fail(key.stream, code: EtcdError.stopped.code.rawValue, message: EtcdError.stopped.message)
            connection.flush()
            return service.counters.finish(method, .cancelled, after: time)
        }
        switch result {
        case .success(let message?):
            connection.respond(key.stream, message: message[...])
            service.counters.finish(method, .ok, bytes: message.count, after: time)
        case .success(nil):
            connection.end(key.stream)
            service.counters.finish(method, .ok)
        case .failure(var error):
            if error is BinaryDecodingError { error = EtcdError.malformedRequest }
            let failedToDecode: Bool = !method.isServerStream && error as? EtcdError == .malformedRequest
            if isLeaderUnchecked, !failedToDecode, service.lacksLeader { error = EtcdError.noLeader }
            let code: GRPCCode =
                switch error {
                // These errors keep their gRPC codes instead of becoming UNKNOWN, because etcd sends them before its
                // lock or election service sees the call.
                case let error as EtcdError where [.malformedRequest, .noLeader].contains(error): error.code
                case let error as EtcdError where error == .accessChanged: error.code
                // etcd sends this error as UNKNOWN, which would be HTTP status 500. Give clients of the JSON gateway a
                // better code, as for an `UnlistedError`. The auth store throws it, so it is an `EtcdError`.
                case let error as EtcdError where throughGateway && error == .noPasswordUser: .invalidArgument
                case let error as EtcdError where method.keepsErrorCodes || throughGateway: error.code
                case let error as UnlistedError where throughGateway: error.code
                default: .unknown
                }
            connection.fail(key.stream, code: code.rawValue, message: "\(error)")
            service.counters.finish(method, code, after: time)
        }
        connection.flush()
    }

    private func localMember(_ credentials: CallCredentials, for call: CallKey, of client: UInt32) -> LocalMember {
        let eventLoop = eventLoop
        let bound = NIOLoopBound(service, eventLoop: eventLoop)
        return LocalMember(
            credentials,
            call: { method, message, credentials in
                try await eventLoop.flatSubmit {
                    bound.value.composed.submit(for: call, of: client, credentials) { service throws(EtcdError) in
                        try service.requestBody(method, message)
                    }
                }.get()
            },
            auth: { operation, credentials in
                try await eventLoop.flatSubmit {
                    bound.value.composed.submit(for: call, of: client, credentials) { _ in .auth(operation) }
                }.get()
            },
            watch: { key, rangeEnd, revision, credentials in
                let range = KeyRange(key: Array(key), rangeEnd: Array(rangeEnd))
                let (events, continuation) = LocalMember.Events.makeStream()
                // The box holds the watch's ID once the watch is open. It holds 0 if the consumer of `events` finished
                // first, so that the watch is never opened.
                let local = NIOLoopBoundBox<UInt64?>.makeEmptyBox(eventLoop: eventLoop)
                continuation.onTermination = { _ in
                    eventLoop.execute {
                        if let open = local.value { bound.value.watches.close(local: open) } else { local.value = 0 }
                    }
                }
                eventLoop.execute {
                    guard local.value == nil else { return }
                    local.value = bound.value.watches.open(range, from: revision, for: credentials, continuation)
                }
                return events
            },
            retryInBackground: { attempt in eventLoop.execute { bound.value.composed.retryInBackground(attempt) } })
    }

    private func retryInBackground(_ attempt: @escaping LocalMember.Attempt) {
        guard !service.isDraining else { return }
        lastCleanUp += 1
        let number = lastCleanUp
        let eventLoop = eventLoop
        let bound = NIOLoopBound(service, eventLoop: eventLoop)
        cleanUps[number] = Task.detached {
            var pause: Duration = .milliseconds(100)
            while (try? await Task.sleep(for: pause)) != nil, await !attempt() { pause = min(pause * 2, .seconds(2)) }
            eventLoop.execute { bound.value.composed.cleanUps[number] = nil }
        }
    }

    /// Submits one of the requests from which a call such as `Lock` is built. The request is validated as if a client
    /// had sent it, because its keys do come from a client.
    private func submit(
        for call: CallKey, of client: UInt32, _ credentials: CallCredentials,
        _ body: (CallService<Connection>) throws(EtcdError) -> ClientRequest.Body
    ) -> EventLoopFuture<[UInt8]> {
        let promise = eventLoop.makePromise(of: [UInt8].self)
        do throws(EtcdError) {
            let body = try body(service)
            let mayBeHeld = !service.member.servesClients
            if mayBeHeld, tasks[call]?.isCancelled ?? true { throw .canceled }
            let callID: UInt64 = service.pendingCalls.insert(.local(promise))
            // A step that waits for its tenant's rate ends with its call, or it would take a lock that nobody wants.
            if mayBeHeld || body.changesKeys && tasks[call]?.isCancelled == false {
                let end: ClientRequest.Body = mayBeHeld ? .cancel : .withdraw
                service.cancellable[call] = ClientRequest(callID: callID, client: client, body: end)
            }
            let requiresLeader = awaitingLeader.remove(call) != nil
            service.requests = [
                ClientRequest(
                    callID: callID, client: client, body: body, requiresLeader: requiresLeader,
                    credentials: credentials.current)
            ]
            service.submit()
        } catch {
            promise.fail(error)
        }
        return promise.futureResult
    }
}

extension Method {
    /// Whether the call may block until its own client makes another call. Such a call must not count against the
    /// client's limit on calls in progress, or the other call could wait behind it.
    fileprivate var waitsForOtherCalls: Bool { self == .lock || self == .campaign || self == .observe }
}

private enum ComposedMethods {
    /// Runs a lock, election or password call. Returns the encoded response, or nil when a streamed response has ended.
    static func respond(
        to method: Method, _ message: [UInt8], from member: LocalMember, auth: AuthService,
        send: @escaping @Sendable ([UInt8]) async -> Void
    ) async throws -> [UInt8]? {
        let locks = LockService(member: member)
        let elections = ElectionService(member: member)
        switch method {
        case .lock: return try await locks.lock(message)
        case .unlock: return try await locks.unlock(message)
        case .campaign: return try await elections.campaign(message)
        case .proclaim: return try await elections.proclaim(message)
        case .leader: return try await elections.leader(message)
        case .resign: return try await elections.resign(message)
        case .authenticate: return try await auth.authenticate(message)
        case .userAdd: return try await auth.addUser(message)
        case .userChangePassword: return try await auth.changePassword(message)
        case .observe:
            try await elections.observe(message, send)
            return nil
        default: preconditionFailure("\(method) is a call of its own")
        }
    }
}
