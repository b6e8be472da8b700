internal import ArgumentParser
internal import MartletHTTP2
internal import NIOCore

extension MartletBench {
    /// Measures the throughput, latency and memory of watches. The run fails unless every watch receives each of its
    /// events exactly once.
    struct Watch: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Puts watched keys and counts the events that arrive.",
            discussion: """
                Events a second, of one key with 1000 watches:
                    martlet-bench watch --watches 1000 --count 20000
                Latency, at 500 puts a second to 100 watches:
                    martlet-bench watch --watches 100 --count 5000 --rate 500
                Memory for each of 10,000 watches on 100 streams, each of a key of its own:
                    martlet-bench watch --watches 10000 --keys 10000 --count 0 --pid $(pidof martlet)
                """)

        @OptionGroup var options: WatchOptions

        /// Time for the server's memory to settle after all watches have been created.
        private static let settlingTime = Duration.seconds(2)

        func run() async throws {
            let memory = UsageMeter(server: options.process.pid)
            // The last connection carries the puts.
            try await options.server.withConnections(options.connections + 1) { connections, loop in
                let run = try await loop.submit {
                    NIOLoopBound(WatchRun(options, connections, loop: loop), eventLoop: loop)
                }.get()
                try await loop.flatSubmit { run.value.createWatches() }.get()
                if options.count == 0 {
                    try await Task.sleep(for: Self.settlingTime)
                    printMemory(memory)
                    return
                }
                let usage = UsageMeter(server: options.process.pid)
                let start = NIODeadline.now()
                let latencies = try await loop.flatSubmit { run.value.put() }.get()
                let seconds = Double((NIODeadline.now() - start).nanoseconds) / 1e9
                let events = options.count * (options.watches / options.keys)
                print(Figure("puts/s", Double(options.count) / seconds))
                print(Figure("events/s", Double(events) / seconds))
                for figure in latencies.figures + usage.processorTime(per: "event", count: events) { print(figure) }
            }
        }

        private func printMemory(_ memory: UsageMeter) {
            let streams = options.connections * options.streams
            print("\(options.watches) watches on \(streams) streams of \(options.connections) connections")
            guard let bytes = memory.addedBytes else { return print("use --pid to measure their memory") }
            print(Figure("memory added", bytes >> 10, "KiB"))
            print(Figure("memory for each watch", bytes / options.watches, "bytes"))
        }
    }
}

/// The latencies of watch events, measured from two starting points.
struct EventLatencies: Sendable {
    /// The time from a put's acknowledgement to its event; 0 for an event that arrived before the acknowledgement.
    var sinceAcknowledged = LatencyHistogram()
    /// The time from a put's scheduled send time to its event.
    var sinceSent = LatencyHistogram()

    var figures: [Figure] {
        guard sinceSent.count > 0 else { return [] }
        return sinceAcknowledged.figures("from a put's acknowledgement to its event")
            + sinceSent.figures("from sending a put to its event")
    }
}
