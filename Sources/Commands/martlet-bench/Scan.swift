internal import ArgumentParser
internal import MartletEtcdProto
internal import MartletHTTP2
internal import NIOCore

extension MartletBench {
    struct Scan: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Reads all keys with one request, and reports the server's resource usage.",
            discussion: "Fill the server with `martlet-bench put` first.")

        @OptionGroup var server: ServerOptions
        @OptionGroup var process: ProcessOptions

        @Option(help: "Number of requests to send, one after the other.")
        var count = 1

        /// Interval between samples of the server's memory.
        private static let samplingInterval = Duration.milliseconds(2)

        func validate() throws {
            guard count > 0 else { throw ValidationError("--count must be positive") }
        }

        func run() async throws {
            // A range whose key and end are both a zero byte covers all keys.
            var request: [UInt8] = []
            Wire.appendBytesField(1, [0], to: &request)
            Wire.appendBytesField(2, [0], to: &request)
            let message = request
            try await server.withConnections(1) { connections, _ in
                for _ in 0..<count {
                    let usage = UsageMeter(server: process.pid)
                    let sampler = Task.detached {
                        var most = 0
                        while !Task.isCancelled {
                            most = max(most, usage.addedBytes ?? 0)
                            try? await Task.sleep(for: Self.samplingInterval)
                        }
                        return most
                    }
                    let start = NIODeadline.now()
                    let response = try await connections[0].call(path: "/etcdserverpb.KV/Range", message: message).get()
                    let milliseconds = (NIODeadline.now() - start).nanoseconds / 1_000_000
                    sampler.cancel()
                    // Field 2 of a `RangeResponse` is `kvs`.
                    let keys = try WireMessage(response).contents(2).count
                    print(Figure("keys", keys))
                    print(Figure("response", response.count >> 10, "KiB"))
                    print(Figure("time", Int(milliseconds), "ms"))
                    for figure in usage.processorTime(per: "key", count: keys) { print(figure) }
                    if process.pid != nil { print(Figure("memory added at most", await sampler.value >> 10, "KiB")) }
                }
            }
        }
    }
}
