internal import ArgumentParser
internal import MartletEtcdProto
internal import MartletHTTP2
internal import NIOCore

extension MartletBench {
    struct KeepAlive: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Grants leases and renews them in turn, like clients that keep their leases alive.",
            discussion: "The leases expire an hour after their last renewal.")

        @OptionGroup var server: ServerOptions
        @OptionGroup var process: ProcessOptions

        @Option(help: "Number of leases to grant.")
        var leases = 100_000

        @Option(help: "Number of renewals to send.")
        var count = 500_000

        @Option(help: "Number of connections, each with one stream of renewals, as in etcd's clients.")
        var connections = 10

        @Option(help: "Number of outstanding renewals on each connection.")
        var ahead = 100

        @Option(help: "Number of sending threads, each with its share of the connections.")
        var threads = 2

        private static let secondsToLive: UInt64 = 3600

        func validate() throws {
            guard leases > 0, count > 0, connections > 0, ahead > 0, threads > 0 else {
                throw ValidationError("--leases, --count, --connections, --ahead and --threads must be positive")
            }
            guard threads <= connections, threads <= count else {
                throw ValidationError("--threads must not exceed --connections or --count")
            }
        }

        func run() async throws {
            // The lease IDs start at a random number, so that separate runs do not collide.
            let firstLease = Int64.random(in: 1...(1 << 62))
            var shape = try LoadOptions.parse([])
            shape.server = server
            shape.count = leases
            shape.connections = connections
            shape.streams = ahead
            _ = try await Load(options: shape, path: "/etcdserverpb.Lease/LeaseGrant") { number in
                var message: [UInt8] = []
                Wire.appendVarintField(1, Self.secondsToLive, to: &message)
                Wire.appendVarintField(2, UInt64(firstLease + Int64(number)), to: &message)
                return message
            }.run()
            let usage = UsageMeter(server: process.pid)
            let times = try await withThrowingTaskGroup { group in
                for thread in 0..<threads {
                    group.addTask { try await renew(leasesFrom: firstLease, thread) }
                }
                return try await group.reduce(into: []) { $0.append($1) }
            }
            guard let start = times.map(\.start).min(), let end = times.map(\.end).max() else { return }
            let seconds = Double((end - start).nanoseconds) / 1e9
            print(Figure("renewals/s", Double(count) / seconds))
            for figure in usage.processorTime(per: "renewal", count: count) { print(figure) }
        }

        /// Sends the renewals of one thread.
        private func renew(
            leasesFrom firstLease: Int64, _ thread: Int
        ) async throws -> (start: NIODeadline, end: NIODeadline) {
            func share(_ whole: Int) -> Swift.Range<Int> { whole * thread / threads..<whole * (thread + 1) / threads }
            let numbers = share(count)
            return try await server.withConnections(share(connections).count) { connections, loop in
                let start = NIODeadline.now()
                try await loop.flatSubmit {
                    KeepAliveRun(self, numbers, firstLease: firstLease, loop: loop).start(on: connections)
                }.get()
                return (start, .now())
            }
        }
    }
}

/// The state of a running measurement, confined to one event loop.
private final class KeepAliveRun {
    private let load: MartletBench.KeepAlive
    private let firstLease: Int64
    private let loop: any EventLoop
    private let done: EventLoopPromise<Void>
    /// The numbers of the renewals still to be sent.
    private var numbers: Range<Int>
    private var awaited: Int

    init(_ load: MartletBench.KeepAlive, _ numbers: Range<Int>, firstLease: Int64, loop: any EventLoop) {
        self.load = load
        self.numbers = numbers
        awaited = numbers.count
        self.firstLease = firstLease
        self.loop = loop
        done = loop.makePromise()
    }

    func start(on connections: [GRPCClientConnection]) -> EventLoopFuture<Void> {
        let run = NIOLoopBound(self, eventLoop: loop)
        for connection in connections {
            let stream = NIOLoopBoundBox<GRPCClientStream?>(nil, eventLoop: loop)
            stream.value = connection.open(path: "/etcdserverpb.Lease/LeaseKeepAlive") { event in
                if let stream = stream.value { run.value.receive(event, on: stream) }
            }
            if let stream = stream.value { for _ in 0..<load.ahead { send(on: stream) } }
        }
        return done.futureResult
    }

    private func send(on stream: GRPCClientStream) {
        guard let number = numbers.popFirst() else { return }
        var message: [UInt8] = []
        Wire.appendVarintField(1, UInt64(firstLease + Int64(number % load.leases)), to: &message)
        stream.send(message)
    }

    private func receive(_ event: GRPCClientStream.Event, on stream: GRPCClientStream) {
        switch event {
        case .message(let message):
            guard Self.isRenewed(message) else {
                return done.fail(LoadFailure(description: "the server has lost a lease that it had granted"))
            }
            awaited -= 1
            if awaited == 0 { done.succeed() } else { send(on: stream) }
        case .ended(let status): done.fail(status)
        }
    }

    /// Returns whether a `LeaseKeepAliveResponse` has a positive time to live, which means that the lease still exists.
    private static func isRenewed(_ message: [UInt8]) -> Bool {
        guard let seconds = try? WireMessage(message).unsigned(3) else { return false }
        return seconds > 0
    }
}
