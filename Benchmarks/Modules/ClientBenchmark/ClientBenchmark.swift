internal import ArgumentParser
internal import Glibc
internal import MartletClient

/// Measures the CPU time that `MartletClient` takes for one kind of work. It writes keys under `client-benchmark/`.
@main struct ClientBenchmark: AsyncParsableCommand {
    enum Work: String, CaseIterable, ExpressibleByArgument {
        case put, get, transaction, lock
        /// Each caller watches the same key, and one further task puts it. The time includes those puts.
        case event
        /// Each operation reads 100 MB, in 10,000 keys, which `fill` has written.
        case list
        case fill
    }

    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "ClientBenchmark",
        abstract:
            "Prints the CPU time and the elapsed time of an operation in microseconds, and the peak memory in MiB.")

    @Argument(help: "The client URL of a member.") var endpoint: String
    @Argument var work: Work
    @Option(help: "The number of concurrent tasks.") var callers: Int = 1
    @Option(help: "The number of operations of each caller.") var count: Int = 1_000
    @Option(help: "The file of the authority that has signed the member's certificate.") var cacert: String?

    func validate() throws {
        guard callers > 0, count > 0 else { throw ValidationError("--callers and --count must be above zero") }
    }

    func run() async throws {
        var settings: EtcdClient.Configuration = EtcdClient.Configuration(endpoints: [endpoint])
        settings.tls = cacert.map { EtcdClient.TLS(trustedAuthoritiesFile: $0) }
        try await EtcdClient.withClient(settings) { client in
            for caller in 0..<callers { try await client.put(Self.key(caller), Self.value) }
            let start: ContinuousClock.Instant = .now
            let before: Double = Self.usage().microseconds
            try await withThrowingDiscardingTaskGroup { group in
                for caller in 0..<callers {
                    let key: ByteString = Self.key(work == .event ? 0 : caller)
                    let watch: Responses<[WatchEvent]>? = work == .event ? try await client.watch(.key(key)) : nil
                    group.addTask {
                        if let watch { return try await follow(watch) }
                        for _ in 0..<count { try await perform(on: key, client) }
                    }
                }
                if work == .event { for _ in 0..<count { try await client.put(Self.key(0), Self.value) } }
            }
            let operations: Double = Double(callers * count)
            let after: (microseconds: Double, mebibytes: Int) = Self.usage()
            let elapsed: Double = (.now - start) / .microseconds(1)
            print((after.microseconds - before) / operations, elapsed / operations, after.mebibytes)
        }
    }

    private static let value: ByteString = ByteString(String(repeating: "v", count: 256))

    private static func key(_ caller: Int) -> ByteString { "client-benchmark/key/\(caller)" }

    private func perform(on key: ByteString, _ client: EtcdClient) async throws {
        switch work {
        case .put, .event: try await client.put(key, Self.value)
        case .get: _ = try await client.get(key)
        case .transaction: try await client.commit(Transaction().when(.exists(key)).then(.put(key, Self.value)))
        case .lock: try await client.withLock(key + "/lock") { _ in }
        case .list: _ = try await client.page(.prefix("client-benchmark/list/"), limit: 10_000)
        case .fill:
            let value: ByteString = ByteString(String(repeating: "v", count: 10_000))
            for number in 0..<10_000 { try await client.put("client-benchmark/list/\(number)", value) }
        }
    }

    private func follow(_ watch: Responses<[WatchEvent]>) async throws {
        var left: Int = count
        for try await events in watch {
            left -= events.count
            if left <= 0 { return }
        }
    }

    /// Returns the CPU time of this process so far, and its peak of resident memory.
    private static func usage() -> (microseconds: Double, mebibytes: Int) {
        var usage: rusage = rusage()
        getrusage(RUSAGE_SELF.rawValue, &usage)
        let seconds: Int = usage.ru_utime.tv_sec + usage.ru_stime.tv_sec
        return (Double(seconds * 1_000_000 + usage.ru_utime.tv_usec + usage.ru_stime.tv_usec), usage.ru_maxrss >> 10)
    }
}
