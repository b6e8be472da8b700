internal import NIOCore
internal import Synchronization

/// One connection to one resolved address, as all threads see it. `run` opens it. `notify` passes calls to its
/// `CallHandler` on the event loop, in batches.
///
/// A link never reconnects, because its address may belong to another cluster by then.
final class Link: Sendable {
    private struct State {
        /// The connection's handler; nil before it is created, and after the connection has closed.
        var handler: NIOLoopBound<CallHandler>?
        /// Whether the other side has accepted the TCP connection.
        var isAccepted: Bool = false
        /// When the server's first frame arrived; nil before that, and again once the link accepts no new calls.
        var connected: ContinuousClock.Instant?
        /// The last time that a read ended in the middle of a message, which shows that a large response is arriving.
        var receiving: ContinuousClock.Instant?
        var isRetired: Bool = false
        /// The calls that have news for the handler. While there are any, a task on the event loop is due to take them.
        var inbox: [Call] = []
        /// The number of calls that the handler has been given since the connection was last read.
        var backlog: Int = 0
    }

    /// The backlog at which the link pauses. NIO reads no socket while it has tasks to run. Cancelled calls never wait
    /// for a socket, so without a pause a flood of them would keep every response unread.
    private static let maxBacklog: Int = 1024
    private static let pause: TimeAmount = .microseconds(100)

    let address: String
    private let route: Route
    private let loop: any EventLoop
    private let disconnected: @Sendable () -> Void
    private let state: Mutex<State> = Mutex(State())

    /// - Parameter disconnected: called when a connection that had worked is lost.
    init(to address: String, _ route: Route, disconnected: @escaping @Sendable () -> Void) {
        self.address = address
        self.route = route
        self.disconnected = disconnected
        loop = route.executor.loop
    }

    var isAccepted: Bool { state.withLock { $0.isAccepted } }

    /// When the link was established; nil unless the link accepts new calls.
    var connectedSince: ContinuousClock.Instant? { state.withLock { $0.isRetired ? nil : $0.connected } }

    /// Whether responses have lately arrived in pieces, as large ones do.
    func isReceiving(within time: Duration) -> Bool {
        state.withLock { $0.receiving }.map { .now - $0 < time } ?? false
    }

    /// Connects, and returns when the connection has closed. Cancellation closes the connection.
    /// - Parameter report: called once, when the server has answered or the attempt has failed.
    func run(report: @escaping @Sendable (Result<Void, any Error>) -> Void) async {
        let answered: EventLoopPromise<Void> = loop.makePromise()
        await withTaskCancellationHandler {
            do {
                let channel: any Channel = try await route.connect(to: address) { try self.prepare($0, answered) }
                state.withLock { $0.isAccepted = true }
                answered.futureResult.whenComplete(report)
                try? await channel.closeFuture.get()
            } catch {
                answered.fail(error)
                report(.failure(error))
            }
        } onCancel: {
            abort()
        }
    }

    /// Has the handler look at a call that is new, has more to send, has room for more responses, or is cancelled.
    func notify(_ call: Call) {
        enum Step { case refuse, schedule, pause, nothing }
        let step: Step = state.withLock { state in
            guard state.handler != nil else { return .refuse }
            state.inbox.append(call)
            guard state.inbox.count == 1 else { return .nothing }
            // Other work of the loop can use up a pause, so each batch pauses until there has been a read.
            return state.backlog >= Self.maxBacklog ? .pause : .schedule
        }
        switch step {
        case .refuse: call.end(.closed)
        case .schedule: loop.execute { self.emptyInbox() }
        case .pause: loop.execute { self.emptyInboxAfterPause() }
        case .nothing: break
        }
    }

    /// The previous batch may have queued its flush behind this task. The pause begins only after that flush, which can
    /// take longer than the pause and would leave the loop no time to read.
    private func emptyInboxAfterPause() {
        loop.execute { self.loop.scheduleTask(in: Self.pause) { self.emptyInbox() } }
    }

    private func emptyInbox() {
        let (calls, handler): ([Call], NIOLoopBound<CallHandler>?) = state.withLock { state in
            state.backlog += state.inbox.count
            defer { state.inbox = [] }
            return (state.inbox, state.handler)
        }
        handler?.value.attend(to: calls)
    }

    /// Closes the link once its calls in flight have finished.
    func retire() { end { $0.drain() } }

    func abort() { end { $0.abort(CallError.closed) } }

    private func end(_ how: @escaping @Sendable (CallHandler) -> Void) {
        let handler: NIOLoopBound<CallHandler>? = state.withLock { state in
            state.isRetired = true
            return state.handler
        }
        if let handler { loop.execute { how(handler.value) } }
    }

    private func prepare(_ channel: any Channel, _ answered: EventLoopPromise<Void>) throws {
        var hasWorked: Bool = false
        let handler = CallHandler(route) { [self] event in
            switch event {
            case .established:
                hasWorked = true
                state.withLock { $0.connected = .now }
                answered.succeed()
            case .read(let isInsideMessage):
                state.withLock { state in
                    state.backlog = 0
                    if isInsideMessage { state.receiving = .now }
                }
            case .draining: state.withLock { $0.connected = nil }
            case .closed(let error):
                let (isRetired, calls): (Bool, [Call]) = state.withLock { state in
                    state.handler = nil
                    state.connected = nil
                    defer { state.inbox = [] }
                    return (state.isRetired, state.inbox)
                }
                if hasWorked, !isRetired { disconnected() }
                answered.fail(error ?? CallHandler.unanswered)
                for call in calls { call.end(.closed) }
            }
        }
        try handler.install(on: channel)
        let bound: NIOLoopBound<CallHandler> = NIOLoopBound(handler, eventLoop: loop)
        try state.withLock { state in
            if state.isRetired { throw CancellationError() }
            state.handler = bound
        }
        try route.wrap(channel)
    }
}
