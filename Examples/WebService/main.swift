// A web service that takes its settings from the cluster, and of whose instances one runs a job.
// Its target depends on the products MartletClient and Hummingbird.
import FoundationEssentials
import Hummingbird
import Logging
import MartletClient
import ServiceLifecycle
import Synchronization

/// A copy of the settings, which keeps its last values while the cluster is away.
final class Settings: Service {
    private let client: EtcdClient
    private let state = Mutex(MirrorState(revision: 0))

    init(client: EtcdClient) {
        self.client = client
    }

    var isLoaded: Bool { state.withLock { $0.revision > 0 } }

    subscript(name: ByteString) -> ByteString? {
        state.withLock { $0.entries[name]?.value }
    }

    func run() async throws {
        for try await newest in client.mirror(.all).untilGracefulShutdown() {
            state.withLock { $0 = newest }
        }
    }
}

/// Empties `trash/` once a minute, at the instance that leads.
struct Cleanup: Service {
    let client: EtcdClient
    let logger: Logger

    func run() async {
        await cancelWhenGracefulShutdown {
            while !Task.isCancelled {
                do {
                    try await client.withLeadership(of: "cleanup", as: ByteString(ProcessInfo.processInfo.hostName)) {
                        try await clean(under: $0)
                    }
                } catch {
                    if Task.isCancelled { return }
                    logger.warning("the cleanup starts again", metadata: ["error": "\(error)"])
                    try? await Task.sleep(for: .seconds(1))
                }
            }
        }
    }

    private func clean(under leadership: Ownership) async throws {
        let deletion = Transaction().when(leadership.isHeld).then(.delete(.prefix("trash/"))).withoutDeletedEntries()
        while try await client.commit(deletion).succeeded {
            logger.info("emptied the trash")
            try await Task.sleep(for: .seconds(60))
        }
    }
}

let environment = Environment()
let endpoints = environment.get("ENDPOINTS")?.split(separator: ",").map(String.init) ?? ["127.0.0.1:2379"]
let logger = Logger(label: "web-service")
let client = try EtcdClient(.init(endpoints: endpoints), logger: logger)
let settings = Settings(client: client.namespaced("web/settings/"))

let router = Router()
router.get("greeting") { [settings] _, _ in
    guard settings.isLoaded else { throw HTTPError(.serviceUnavailable) }
    return "\(settings["greeting"] ?? "Hello")\n"
}
let application = Application(
    router: router,
    configuration: .init(address: .hostname(port: environment.get("PORT", as: Int.self) ?? 8080)),
    logger: logger
)

// Services stop in reverse order, so the client is still there when the job resigns.
try await ServiceGroup(
    services: [client, settings, Cleanup(client: client.namespaced("web/"), logger: logger), application],
    gracefulShutdownSignals: [.sigterm, .sigint],
    logger: logger
).run()
