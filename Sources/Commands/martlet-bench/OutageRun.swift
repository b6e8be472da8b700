internal import MartletEtcdProto
internal import MartletHTTP2
internal import NIOCore
internal import NIOPosix

/// Measures the longest time without an acknowledged put while members fail. It is confined to one event loop.
///
/// It sends puts at a constant rate to the endpoints in turn, independent of the results of earlier ones, so that the
/// result depends on the cluster and not on a client's retries.
final class OutageRun {
    struct Result: Sendable {
        /// The longest time without an acknowledged put, in milliseconds.
        var longest: Int64
    }

    /// The error of a run in which no put was acknowledged, so that there is no gap to measure.
    struct NoAcknowledgement: Error, CustomStringConvertible {
        var description: String { "the cluster has not acknowledged any put" }
    }

    /// After an outage, the run ends once puts have been acknowledged again for this long.
    private static let settled = TimeAmount.milliseconds(500)
    private static let callTimeout = TimeAmount.seconds(1)

    private let done: EventLoopPromise<Result>
    private let addresses: [(host: String, port: Int)]
    private let loop: any EventLoop
    private let interval: TimeAmount
    private let gap: TimeAmount
    private let end: NIODeadline
    private var connections: [GRPCClientConnection?]
    private var isConnecting: [Bool]
    private var number = 0
    private var last: NIODeadline?
    private var longest = TimeAmount.zero
    private var recovered: NIODeadline?

    /// Sends puts to the addresses in turn, and measures the longest time without an acknowledgement.
    /// - Parameters:
    ///   - interval: milliseconds between two puts.
    ///   - gap: milliseconds without an acknowledgement, after which the run ends early.
    static func measure(
        _ addresses: [(host: String, port: Int)], loop: any EventLoop, interval: Int, seconds: Int, gap: Int
    ) -> EventLoopFuture<Result> {
        loop.flatSubmit {
            let run = OutageRun(addresses, loop: loop, interval: interval, seconds: seconds, gap: gap)
            run.start()
            return run.done.futureResult
        }
    }

    private init(_ addresses: [(host: String, port: Int)], loop: any EventLoop, interval: Int, seconds: Int, gap: Int) {
        self.addresses = addresses
        self.loop = loop
        self.interval = .milliseconds(Int64(interval))
        self.gap = .milliseconds(Int64(gap))
        end = .now() + .seconds(Int64(seconds))
        connections = addresses.map { _ in nil }
        isConnecting = addresses.map { _ in false }
        done = loop.makePromise()
    }

    private func start() {
        for i in addresses.indices { connect(i) }
        tick()
    }

    private func tick() {
        let now = NIODeadline.now()
        if now >= end || recovered.map({ now - $0 >= Self.settled }) ?? false { return finish(now) }
        let i = number % addresses.count
        number += 1
        if let connection = connections[i] { put(number, on: connection) } else { connect(i) }
        loop.assumeIsolated().scheduleTask(in: interval) { self.tick() }
    }

    private func put(_ number: Int, on connection: GRPCClientConnection) {
        var message: [UInt8] = []
        Wire.appendBytesField(1, decimalKey(number % 1000, size: 16), to: &message)
        Wire.appendBytesField(2, decimalKey(number, size: 32), to: &message)
        connection.call(path: "/etcdserverpb.KV/Put", message: message, deadline: .now() + Self.callTimeout)
            .assumeIsolated().whenComplete { result in
                if case .success = result { self.acknowledge(.now()) }
            }
    }

    private func acknowledge(_ now: NIODeadline) {
        if let last {
            longest = max(longest, now - last)
            if now - last >= gap { recovered = now }
        }
        last = now
    }

    private func connect(_ i: Int) {
        guard !isConnecting[i] else { return }
        isConnecting[i] = true
        GRPCClientConnection.connect(host: addresses[i].host, port: addresses[i].port, group: loop)
            .assumeIsolated().whenComplete { result in
                self.isConnecting[i] = false
                guard case .success(let connection) = result else { return }
                self.connections[i] = connection
                connection.closeFuture.assumeIsolated().whenComplete { _ in self.connections[i] = nil }
            }
    }

    private func finish(_ now: NIODeadline) {
        for connection in connections { _ = connection?.close() }
        guard let last else { return done.fail(NoAcknowledgement()) }
        // An outage at the end of the run counts with its duration so far.
        longest = max(longest, now - last)
        done.succeed(Result(longest: longest.nanoseconds / 1_000_000))
    }
}
