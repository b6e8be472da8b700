internal import MartletEtcdProto
internal import MartletHTTP2
internal import NIOCore

/// The requests of one source, and when they are sent.
struct Traffic: Sendable {
    enum Pace: Sendable {
        /// A new request follows each response, with this many under way on each connection.
        case closedLoop(streams: Int)
        /// Requests are due at a fixed rate, and their latency counts from then, however late the server is.
        case openLoop(perSecond: Double)
    }

    enum End: Sendable {
        case after(seconds: Double)
        case requests(Int)
    }

    struct Outcome: Sendable {
        var latencies: LatencyHistogram = LatencyHistogram()
        var seconds: Double = 0

        var requests: Int { latencies.count }
    }

    let source: any RequestSource
    let connections: Int
    let pace: Pace

    init(_ source: any RequestSource, connections: Int = 1, _ pace: Pace) {
        self.source = source
        self.connections = connections
        self.pace = pace
    }

    /// - Returns: fails with the first call that fails, or whose response is wrong.
    func run(on connections: [GRPCClientConnection], until end: End) -> EventLoopFuture<Outcome> {
        connections[0].eventLoop.flatSubmit { TrafficRun(self, connections, end).start() }
    }
}

/// Confined to the event loop of its connections.
private final class TrafficRun {
    private var source: any RequestSource
    private let pace: Traffic.Pace
    private let end: Traffic.End
    private let connections: [GRPCClientConnection]
    private let done: EventLoopPromise<Traffic.Outcome>
    private let began: NIODeadline = .now()
    private var outcome: Traffic.Outcome = Traffic.Outcome()
    private var sent: Int = 0
    private var hasSentAll: Bool = false

    init(_ traffic: Traffic, _ connections: [GRPCClientConnection], _ end: Traffic.End) {
        (source, pace) = (traffic.source, traffic.pace)
        self.end = end
        self.connections = connections
        done = connections[0].eventLoop.makePromise()
    }

    func start() -> EventLoopFuture<Traffic.Outcome> {
        switch pace {
        case .closedLoop(let streams):
            for connection in connections {
                for _ in 0..<streams { send(on: connection, due: .now()) }
            }
        case .openLoop(let rate): sendDue(rate)
        }
        return done.futureResult
    }

    private func sendDue(_ rate: Double) {
        while !hasSentAll {
            let due: NIODeadline = began + .nanoseconds(Int64(Double(sent) / rate * 1e9))
            guard due <= .now() else {
                connections[0].eventLoop.assumeIsolated().scheduleTask(deadline: due) { self.sendDue(rate) }
                return
            }
            send(on: connections[sent % connections.count], due: due)
        }
    }

    private func send(on connection: GRPCClientConnection, due: NIODeadline) {
        switch end {
        case .after(let seconds): if Double((due - began).nanoseconds) >= seconds * 1e9 { hasSentAll = true }
        case .requests(let count): if sent == count { hasSentAll = true }
        }
        if hasSentAll { return finishIfDone() }
        sent += 1
        let (request, tag): (Request, Int) = source.next()
        connection.call(path: request.path, message: request.message).assumeIsolated().whenComplete { [self] result in
            let now: NIODeadline = .now()
            do {
                try source.receive(WireMessage(result.get()), tag: tag)
            } catch {
                hasSentAll = true
                return done.fail(error)
            }
            outcome.latencies.record(microseconds: Int((now - due).nanoseconds / 1000))
            outcome.seconds = Double((now - began).nanoseconds) / 1e9
            if case .closedLoop = pace { send(on: connection, due: now) } else { finishIfDone() }
        }
    }

    private func finishIfDone() {
        if hasSentAll, outcome.requests == sent { done.succeed(outcome) }
    }
}
