internal import Base
internal import Foundation
internal import MartletEtcdProto
internal import MartletHTTP2
internal import NIOCore

/// One kind of load: a source of requests and the pace at which they are sent. `run(on:until:)` sends them and measures
/// their latencies.
struct Traffic: Sendable {
    enum Pace: Sendable {
        /// Each response triggers a new request, which keeps `streams` requests in flight on each connection.
        case closedLoop(streams: Int)
        /// Requests are scheduled at a fixed rate. Latency counts from the scheduled time, however late the server is.
        case openLoop(perSecond: Double)
        /// Requests are scheduled as in an open loop, but at random times: a Poisson process with this mean rate.
        case random(_ perSecond: Double, seed: UInt64)

        /// The schedule of the requests; nil for a closed loop, which has no schedule.
        var dueTimes: DueTimes? {
            switch self {
            case .closedLoop: nil
            case .openLoop(let rate): DueTimes(rate: rate, seed: nil)
            case .random(let rate, let seed): DueTimes(rate: rate, seed: seed)
            }
        }
    }

    /// Generates the times at which the requests of an open loop are due.
    struct DueTimes: Sendable {
        private let rate: Double
        private var generator: SeededGenerator?
        /// The time at which the next request is due, in seconds from the start of the run.
        private(set) var seconds: Double = 0

        /// - Parameter seed: the seed for random gaps between requests; nil for equal gaps.
        fileprivate init(rate: Double, seed: UInt64?) {
            self.rate = rate
            generator = seed.map { SeededGenerator(seed: $0) }
            if seed != nil { advance() }
        }

        mutating func advance() {
            guard var random = generator else { return seconds += 1 / rate }
            seconds -= log(1 - Double.random(in: 0..<1, using: &random)) / rate
            generator = random
        }
    }

    /// A limit that ends a run with an ``Overload`` once more than `count` responses have taken `latency` or longer.
    struct SlowLimit: Sendable {
        let latency: TimeAmount
        var count: Int
    }

    struct Overload: Error {
        /// The time from the start of the run until the overload.
        let seconds: Double
    }

    enum End: Sendable {
        case after(seconds: Double)
        case requests(Int)
    }

    struct Outcome: Sendable {
        /// The request source in its state after the last response, so that a later run can continue with it.
        var source: (any RequestSource)?
        var latencies: LatencyHistogram = LatencyHistogram()
        var seconds: Double = 0

        var requests: Int { latencies.count }
    }

    let source: any RequestSource
    let connections: Int
    let pace: Pace
    let slowLimit: SlowLimit?

    init(_ source: any RequestSource, connections: Int = 1, _ pace: Pace, slowLimit: SlowLimit? = nil) {
        self.slowLimit = slowLimit
        self.source = source
        self.connections = connections
        self.pace = pace
    }

    /// Sends the traffic until `end`. The future fails on the first call that fails or gets a wrong response.
    func run(on connections: [GRPCClientConnection], until end: End) -> EventLoopFuture<Outcome> {
        connections[0].eventLoop.flatSubmit { TrafficRun(self, connections, end).start() }
    }
}

/// The state of one run of `Traffic`. It is confined to the event loop of its connections.
private final class TrafficRun {
    private var source: any RequestSource
    private let pace: Traffic.Pace
    private let end: Traffic.End
    private let connections: [GRPCClientConnection]
    private let done: EventLoopPromise<Traffic.Outcome>
    private let began: NIODeadline = .now()
    private var outcome: Traffic.Outcome = Traffic.Outcome()
    private var sent: Int = 0
    private var slowLimit: Traffic.SlowLimit?
    private var hasSentAll: Bool = false

    init(_ traffic: Traffic, _ connections: [GRPCClientConnection], _ end: Traffic.End) {
        source = traffic.source
        pace = traffic.pace
        slowLimit = traffic.slowLimit
        self.end = end
        self.connections = connections
        done = connections[0].eventLoop.makePromise()
    }

    func start() -> EventLoopFuture<Traffic.Outcome> {
        if let times = pace.dueTimes { sendDue(times) }
        if case .closedLoop(let streams) = pace {
            for connection in connections {
                for _ in 0..<streams { send(on: connection, due: .now()) }
            }
        }
        return done.futureResult
    }

    private func sendDue(_ first: Traffic.DueTimes) {
        var times: Traffic.DueTimes = first
        while !hasSentAll {
            var dueSeconds: Double = times.seconds
            if case .after(let seconds) = end { dueSeconds = min(dueSeconds, seconds + 0.001) }
            let due: NIODeadline = began + .nanoseconds(Int64(dueSeconds * 1e9))
            guard due <= .now() else {
                connections[0].eventLoop.assumeIsolated().scheduleTask(deadline: due) { self.sendDue(times) }
                return
            }
            send(on: connections[sent % connections.count], due: due)
            times.advance()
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
        connection.response(to: request).assumeIsolated().whenComplete { [self] result in
            let now: NIODeadline = .now()
            do {
                try source.receive(WireMessage(result.get()), tag: tag)
                try countIfSlow(now - due)
            } catch {
                hasSentAll = true
                return done.fail(error)
            }
            outcome.latencies.record(microseconds: Int((now - due).nanoseconds / 1000))
            outcome.seconds = Double((now - began).nanoseconds) / 1e9
            if case .closedLoop = pace { send(on: connection, due: now) } else { finishIfDone() }
        }
    }

    private func countIfSlow(_ latency: TimeAmount) throws(Traffic.Overload) {
        guard let limit = slowLimit, latency >= limit.latency else { return }
        guard limit.count > 0 else { throw Traffic.Overload(seconds: outcome.seconds) }
        slowLimit?.count -= 1
    }

    private func finishIfDone() {
        guard hasSentAll, outcome.requests == sent else { return }
        outcome.source = source
        done.succeed(outcome)
    }
}
