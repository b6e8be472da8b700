internal import ArgumentParser
internal import MartletEtcdProto
internal import MartletHTTP2
internal import NIOCore
internal import NIOPosix

extension MartletBench {
    /// Sends puts at a constant rate to the endpoints in turn, independent of the results of earlier ones, so that the
    /// result depends on the cluster and not on a client's retries.
    struct Outage: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Measures the longest time without an acknowledged put while members fail.")

        @Option(help: "Client addresses of all members, host:port, comma-separated.")
        var endpoints: String

        @Option(help: "Interval between puts in milliseconds.")
        var interval = 5

        @Option(help: "Maximum duration in seconds.")
        var seconds = 15

        @Option(help: "End after a gap of at least this many milliseconds, when puts are acknowledged again.")
        var gap = 300

        func run() async throws {
            let addresses = try endpoints.split(separator: ",").map { endpoint in
                guard let colon = endpoint.lastIndex(of: ":"), let port = Int(endpoint[colon...].dropFirst()) else {
                    throw ValidationError("--endpoints must be host:port,…, got \(endpoint)")
                }
                return (host: String(endpoint[..<colon]), port: port)
            }
            guard !addresses.isEmpty, interval > 0, seconds > 0, gap > 0 else {
                throw ValidationError("--endpoints, --interval, --seconds and --gap must not be empty or zero")
            }
            let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
            let result = try await OutageRun.measure(
                addresses, loop: group.next(), interval: interval, seconds: seconds, gap: gap
            ).get()
            print("longest time without an acknowledged put: \(result.longest) ms; \(result.acknowledged) acknowledged")
            try await group.shutdownGracefully()
        }
    }
}

/// The state of a running measurement, confined to one event loop.
final class OutageRun {
    struct Result: Sendable {
        /// The longest time without an acknowledged put, in milliseconds.
        var longest: Int64
        var acknowledged: Int
    }

    /// The run ends when puts have been acknowledged for this long after the gap.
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
    private var acknowledged = 0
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
        acknowledged += 1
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
        // An outage at the end of the run counts with its duration so far.
        if let last { longest = max(longest, now - last) }
        for connection in connections { _ = connection?.close() }
        done.succeed(Result(longest: longest.nanoseconds / 1_000_000, acknowledged: acknowledged))
    }
}
