internal import CoreMetrics
internal import Logging
package import MartletEtcdProto
internal import SwiftProtobuf
internal import Synchronization

/// Performs the I/O for a `WatchTable`: runs each of its gRPC streams in a task, and wakes the readers of its watches.
/// `subscribe` adds a watch.
final class SharedWatches: Sendable {
    private typealias StreamID = WatchTable.StreamID
    private typealias Requests = AsyncStream<Etcdserverpb_WatchRequest>

    private struct State {
        var table: WatchTable
        var readers: [WatchTable.WatchID: CheckedContinuation<Void, Never>] = [:]
        var streams: [StreamID: (task: Task<Void, Never>, requests: Requests.Continuation)] = [:]
        var hasContact: Bool = true
    }

    /// The minimum time between opening a stream and replacing it. It prevents a tight retry loop against a member that
    /// closes each stream at once.
    private static let shortestStream: Duration = .milliseconds(100)

    /// The interval between progress requests. It is short because a member that has lost its leader reports progress
    /// for only three election timeouts, and then closes the stream.
    private static let progressInterval: Duration = .seconds(1)

    let departures: Departures = Departures()
    private let connections: Connections
    private let pinned: Endpoint?
    private let state: Mutex<State>

    init(_ connections: Connections, at pinned: Endpoint?) {
        self.connections = connections
        self.pinned = pinned
        state = Mutex(State(table: WatchTable(canLogIn: connections.canLogIn)))
    }

    func subscribe(_ create: Etcdserverpb_WatchCreateRequest, seen: WatchTable.Point = .init()) -> Subscription {
        Subscription(id: change { $0.table.add(create, seen: seen) }, watches: self)
    }

    func requestProgress() { change { $0.table.requestProgress() } }

    fileprivate func remove(_ id: WatchTable.WatchID) { change { $0.table.remove(id) } }

    fileprivate func next(of id: WatchTable.WatchID) async throws -> WatchNotice {
        while true {
            try Task.checkCancellation()
            if let taken = change({ $0.table.take(id) }) { return try taken.get() }
            await withTaskCancellationHandler {
                await withCheckedContinuation { reader in
                    let waits = state.withLock { state in
                        guard !Task.isCancelled, !state.table.hasNews(for: id) else { return false }
                        state.readers[id] = reader
                        return true
                    }
                    if !waits { reader.resume() }
                }
            } onCancel: {
                state.withLock { $0.readers.removeValue(forKey: id) }?.resume()
            }
        }
    }

    /// Runs `body` under the lock, and carries out the I/O actions that `WatchTable` has queued. Other tasks are
    /// resumed or cancelled only after the lock is released. Doing so earlier could deadlock, because a cancellation
    /// handler takes this lock while it holds its task's lock.
    private func change<Result>(_ body: (inout State) throws -> Result) rethrows -> Result {
        var effects: [() -> Void] = []
        var woken: [CheckedContinuation<Void, Never>] = []
        let result = try state.withLock { state in
            let result = try body(&state)
            for action in state.table.takeActions() {
                switch action {
                case .open(let stream, let key):
                    let (requests, sink) = Requests.makeStream()
                    state.streams[stream] = (Task.detached { await self.run(stream, reading: key, requests) }, sink)
                case .send(let stream, let request):
                    if let sink = state.streams[stream]?.requests { effects.append { sink.yield(request) } }
                case .close(let stream):
                    if let task = state.streams.removeValue(forKey: stream)?.task { effects.append { task.cancel() } }
                case .wake(let id):
                    if let reader = state.readers.removeValue(forKey: id) { woken.append(reader) }
                }
            }
            return result
        }
        for effect in effects { effect() }
        for reader in woken { reader.resume() }
        return result
    }

    private func run(_ stream: StreamID, reading key: ByteString, _ requests: Requests) async {
        let earliestEnd = ContinuousClock.now + Self.shortestStream
        var failure = ClientError(.unavailable, "the member has ended the watch")
        do {
            try await connections.attempting(.retryable, within: connections.backgroundTimeout, at: pinned) {
                attempt in
                let start = try await connections.catchUp(attempt, reading: key)
                attempt.hasDelivered()
                change { $0.table.opened(stream, at: start) }
                try await withThrowingTaskGroup(of: Void.self) { group in
                    group.addTask { try await self.exchange(stream, requests, Attempt(following: attempt)) }
                    group.addTask { try await self.check(stream, of: attempt, reading: key) }
                    group.addTask { try await self.followProgress(stream, of: attempt) }
                    defer { group.cancelAll() }
                    try await group.next()
                }
            }
        } catch {
            failure = error as? ClientError ?? ClientError(.unavailable, "\(error)")
        }
        guard failure.isTransient else { return change { $0.table.failed(stream, failure) } }
        guard (try? await Task.sleep(until: earliestEnd)) != nil, !Task.isCancelled else { return }
        let hadContact = change { state in
            state.table.broke(stream, failure)
            defer { state.hasContact = false }
            return state.hasContact
        }
        guard hadContact else { return }
        connections.telemetry.watchInterruptions.increment()
        connections.logger.warning("watches have lost contact; trying again", metadata: ["error": "\(failure)"])
    }

    private func exchange(_ stream: StreamID, _ requests: Requests, _ attempt: Attempt) async throws {
        try await attempt.stream("Watch/Watch", isTimed: false, isResumable: true) { write in
            for await request in requests {
                if case .createRequest = request.requestUnion { attempt.expectResponse(true) }
                try write(request, false)
            }
        } receive: { [self] (responses: [Etcdserverpb_WatchResponse]) in
            if responses.contains(where: { $0.created }) { attempt.expectResponse(false) }
            let hadContact = try change { state in
                for response in responses { try state.table.received(response, on: stream) }
                defer { state.hasContact = true }
                return state.hasContact
            }
            if !hadContact {
                connections.logger.info(
                    "watches have contact again", metadata: ["endpoint": "\(attempt.endpoint.name)"])
            }
        }
    }

    /// Requests progress periodically, so that quiet watches stay ahead of compactions and can resume.
    private func followProgress(_ stream: StreamID, of opening: Attempt) async throws {
        var isExact: Bool? = connections.configuration.keepaliveInterval == nil ? false : nil
        while isExact != false {
            try await Task.sleep(for: Self.progressInterval)
            if isExact == nil { isExact = await hasExactProgress(opening.endpoint) }
            if isExact == true { change { $0.table.advanceQuietWatches(on: stream) } }
        }
        try await Latch().wait()
    }

    /// Returns whether the member's version sends progress only after all earlier events, or nil if the member does not
    /// answer for now.
    private func hasExactProgress(_ endpoint: Endpoint) async -> Bool? {
        do {
            let status: Etcdserverpb_StatusResponse = try await connections.attempting(
                .local, within: connections.backgroundTimeout, at: endpoint
            ) { try await $0.unary("Maintenance/Status", Etcdserverpb_StatusRequest()) }
            return WatchTable.hasExactProgress(version: status.version)
        } catch {
            return (error as? ClientError)?.isTransient == true ? nil : false
        }
    }

    /// Checks periodically with a linearizable read that the stream's member still serves, and throws if it does not. A
    /// member whose disk hangs may still answer pings and know a leader, but send no more events.
    private func check(_ stream: StreamID, of opening: Attempt, reading key: ByteString) async throws {
        let settings = connections.configuration
        let endpoint = opening.endpoint
        guard let interval = settings.keepaliveInterval?.bounded else { return try await Latch().wait() }
        var due = ContinuousClock.now
        while true {
            try await Task.sleep(until: due + interval)
            due = .now
            let reached = change { $0.table.reached(by: stream) }
            var point = WatchTable.Point()
            do {
                point = try await connections.attempting(.retryable, within: settings.keepaliveTimeout, at: endpoint) {
                    try await connections.catchUp($0, reading: key)
                }
            } catch let error as ClientError where error.code == .unauthenticated {
                // A failed login is ignored. It means that the password has been changed, which does not end existing
                // watches.
            } catch let error as ClientError where error.code == .refused {
                throw ClientError(.unavailable, "\(endpoint.name): \(error)")
            }
            // A stream to a proxy survives a restore of the cluster. So compare the cluster ID and revision that were
            // just read with those that the stream has seen.
            if point.contradicts(reached) { throw ClientError(.unavailable, "\(endpoint.name) has another history") }
            // If the watch stream's connection was replaced, the read above proves nothing: a load balancer may have
            // sent it to a different member.
            guard opening.dial.link?.connectedSince != nil else {
                throw ClientError(.unavailable, "\(endpoint.name): the connection has been replaced")
            }
            guard !change({ $0.table.isStuck(stream) }) else {
                throw ClientError(.timedOut, "\(endpoint.name) does not answer a request for a watch")
            }
        }
    }
}

/// The reader's handle for one watch. Read from it with `next()`; releasing the handle cancels the watch.
package final class Subscription: Sendable {
    private let id: WatchTable.WatchID
    private let watches: SharedWatches

    fileprivate init(id: WatchTable.WatchID, watches: SharedWatches) {
        self.id = id
        self.watches = watches
    }

    deinit { watches.remove(id) }

    package func next() async throws -> WatchNotice {
        defer { withExtendedLifetime(self) {} }
        return try await watches.next(of: id)
    }

    /// Calls `receive` for each response of the watch. This includes the response that ends the watch, but not the
    /// confirmation of its creation.
    package func forEach(_ receive: (Etcdserverpb_WatchResponse) async throws -> Void) async throws -> Never {
        while true { if case .response(let response) = try await next() { try await receive(response) } }
    }
}
