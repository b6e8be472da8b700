internal import MartletEtcdProto
internal import MartletHTTP2
internal import NIOCore

/// The state of a running measurement of watches, confined to one event loop.
final class WatchRun {
    private struct Put {
        var sent: NIODeadline
        var acknowledged: NIODeadline?
        /// The number of watches that have not yet received this put's event.
        var missing: Int
    }

    /// The run fails after this time without an event.
    private static let eventTimeout = TimeAmount.seconds(20)

    private let options: WatchOptions
    private let watching: ArraySlice<GRPCClientConnection>
    private let putting: GRPCClientConnection
    private let loop: any EventLoop
    private let created: EventLoopPromise<Void>
    private let done: EventLoopPromise<EventLatencies>
    private var createdWatches = 0
    private var puts: [Put] = []
    /// The number of the oldest put whose events have not all arrived.
    private var oldest = 0
    private var latencies = EventLatencies()
    private var lastEvent = NIODeadline.now()
    /// Messages that were read from the sockets in this iteration of the event loop, with their times.
    private var arrived: [(message: [UInt8], time: NIODeadline)] = []

    /// - Parameter connections: the last one carries the puts.
    init(_ options: WatchOptions, _ connections: [GRPCClientConnection], loop: any EventLoop) {
        self.options = options
        watching = connections.dropLast()
        putting = connections[connections.count - 1]
        self.loop = loop
        created = loop.makePromise()
        done = loop.makePromise()
    }

    private func fail(_ reason: String) {
        created.fail(LoadFailure(description: reason))
        done.fail(LoadFailure(description: reason))
    }

    // MARK: Watches

    /// Creates all watches. The future completes when the server has confirmed every one.
    func createWatches() -> EventLoopFuture<Void> {
        // Watches are not linearizable, so a member that lags would send the events of an earlier run. A linearizable
        // read waits until it has caught up.
        let read = putting.call(path: "/etcdserverpb.KV/Range", message: WatchMessages.range(key: 0))
        read.assumeIsolated().whenComplete { result in
            switch result {
            case .success: self.requestWatches()
            case .failure(let error): self.fail("a read has failed: \(error)")
            }
        }
        return created.futureResult
    }

    private func requestWatches() {
        let run = NIOLoopBound(self, eventLoop: loop)
        var streams: [GRPCClientStream] = []
        for connection in watching {
            for _ in 0..<options.streams {
                streams.append(connection.open(path: "/etcdserverpb.Watch/Watch") { run.value.receive($0) })
            }
        }
        for watch in 0..<options.watches {
            streams[watch % streams.count].send(WatchMessages.create(key: watch % options.keys))
        }
    }

    private func receive(_ event: GRPCClientStream.Event) {
        guard case .message(let message) = event else {
            if case .ended(let status) = event { fail("a stream of watches has ended: \(status)") }
            return
        }
        guard options.rate > 0 else { return read(message, .now()) }
        // Records the arrival times of all messages first; otherwise the latency of an event would include the
        // processing of earlier ones.
        if arrived.isEmpty { loop.assumeIsolated().execute { self.readArrived() } }
        arrived.append((message, .now()))
    }

    private func readArrived() {
        var messages: [(message: [UInt8], time: NIODeadline)] = []
        swap(&messages, &arrived)
        for (message, time) in messages { read(message, time) }
    }

    private func read(_ message: [UInt8], _ time: NIODeadline) {
        do throws(WireError) {
            switch try WatchMessages.read(message, { receiveEvent(of: $0, at: time) }) {
            case .events: break
            case .created:
                createdWatches += 1
                if createdWatches == options.watches { created.succeed() }
            case .cancelled: fail("the server has cancelled a watch")
            }
        } catch {
            fail("the server has sent no WatchResponse: \(error)")
        }
    }

    private func receiveEvent(of number: Int, at time: NIODeadline) {
        guard puts.indices.contains(number), puts[number].missing > 0 else {
            return fail("an event of put \(number) has come twice, or is of another load")
        }
        puts[number].missing -= 1
        if options.rate > 0 { recordLatency(puts[number], time) }
        guard puts[number].missing == 0, number == oldest else { return }
        while oldest < puts.count, puts[oldest].missing == 0 { oldest += 1 }
        lastEvent = .now()
        if oldest == options.count {
            done.succeed(latencies)
        } else if options.rate == 0 {
            sendAhead()
        }
    }

    /// Records the latencies of one event of a put.
    /// - Parameter time: the arrival time of the event.
    private func recordLatency(_ put: Put, _ time: NIODeadline) {
        let acknowledged = min(put.acknowledged ?? time, time)
        latencies.sinceAcknowledged.record(microseconds: Int((time - acknowledged).nanoseconds / 1000))
        latencies.sinceSent.record(microseconds: Int((time - put.sent).nanoseconds / 1000))
    }

    // MARK: Puts

    /// Sends all puts. The future completes when all their events have arrived.
    func put() -> EventLoopFuture<EventLatencies> {
        puts.reserveCapacity(options.count)
        lastEvent = .now()
        watchForStandstill()
        if options.rate > 0 { sendOnTime(from: .now()) } else { sendAhead() }
        return done.futureResult
    }

    private func sendAhead() {
        while puts.count < min(options.count, oldest + options.ahead) { send(at: .now()) }
    }

    /// Sends each put at its scheduled time, so that a slow server does not reduce the rate. Latency is measured from
    /// that time, even if the put is sent late.
    private func sendOnTime(from start: NIODeadline) {
        let interval = 1_000_000_000 / Int64(options.rate)
        while puts.count < options.count {
            let due = start + .nanoseconds(Int64(puts.count) * interval)
            guard due <= .now() else {
                loop.assumeIsolated().scheduleTask(deadline: due) { self.sendOnTime(from: start) }
                return
            }
            send(at: due)
        }
    }

    private func send(at time: NIODeadline) {
        let number = puts.count
        puts.append(Put(sent: time, missing: options.watches / options.keys))
        let message = WatchMessages.put(number, key: number % options.keys, valueSize: options.valueSize)
        putting.call(path: "/etcdserverpb.KV/Put", message: message).assumeIsolated().whenComplete { result in
            switch result {
            case .success: self.puts[number].acknowledged = .now()
            case .failure(let error): self.fail("a put has failed: \(error)")
            }
        }
    }

    private func watchForStandstill() {
        loop.assumeIsolated().scheduleTask(in: Self.eventTimeout) {
            guard self.oldest < self.options.count else { return }
            if NIODeadline.now() - self.lastEvent > Self.eventTimeout {
                return self.fail("put \(self.oldest) has not reached \(self.puts[self.oldest].missing) of its watches")
            }
            self.watchForStandstill()
        }
    }
}
