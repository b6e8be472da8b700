public import Logging
internal import MartletEtcdProto
public import ServiceLifecycle
package import SwiftProtobuf

/// A client of a cluster of Martlet or etcd, from 3.4 on.
///
/// Use it inside ``withClient(_:logger:isolation:_:)``, or give it to a `ServiceGroup`. Copies share their connections,
/// and may be used from any task. Calls go to the endpoints in turn, and around those that fail.
public struct EtcdClient: Service {
    package let connections: Connections
    private(set) var namespace: ByteString = ""
    private(set) var timeout: Duration
    /// The one endpoint to use.
    private(set) var pinned: Endpoint?
    private(set) var watches: SharedWatches

    /// Makes a client; it connects at its first call.
    /// - Throws: ``ClientError`` for an endpoint or a file that cannot be used.
    public init(_ configuration: Configuration = Configuration(), logger: Logger = Logger(label: "martlet.client"))
        throws
    {
        connections = try Connections(configuration, logger: logger)
        timeout = configuration.timeout
        watches = SharedWatches(connections, at: nil)
    }

    /// Makes a client, runs it while `body` does, and stops it.
    /// - Throws: what ``init(_:logger:)`` or `body` throws.
    @discardableResult public static func withClient<Result>(
        _ configuration: Configuration = Configuration(), logger: Logger = Logger(label: "martlet.client"),
        isolation: isolated (any Actor)? = #isolation, _ body: (EtcdClient) async throws -> Result
    ) async throws -> Result {
        let client = try EtcdClient(configuration, logger: logger)
        // Neither a cancellation nor a graceful shutdown reaches it: `body` may need the client to clean up.
        let running = Task { await client.connections.run() }
        let result: Swift.Result<Result, any Error>
        do { result = .success(try await body(client)) } catch { result = .failure(error) }
        running.cancel()
        await running.value
        return try result.get()
    }

    /// Keeps the connections, until the task is cancelled or its `ServiceGroup` shuts down. Calls wait for it to begin,
    /// and fail after it has ended.
    ///
    /// It outlives the holders of leases and locks: it cancels their bodies, renews their leases until they have
    /// returned, and revokes those.
    public func run() async { await cancelWhenGracefulShutdown { await connections.run() } }

    /// A client whose keys, locks and elections all lie under a prefix, which it adds and removes.
    public func namespaced(_ prefix: ByteString) -> EtcdClient {
        var client: EtcdClient = self
        client.namespace = namespace + prefix
        return client
    }

    /// A client with another time for each call.
    public func withTimeout(_ timeout: Duration) -> EtcdClient {
        var client: EtcdClient = self
        client.timeout = timeout
        return client
    }

    /// A client for each endpoint alone, for calls that concern one member, such as ``status()``.
    public var eachEndpoint: [(endpoint: String, client: EtcdClient)] {
        connections.endpoints.current.map { endpoint in
            var client: EtcdClient = self
            client.pinned = endpoint
            client.watches = SharedWatches(connections, at: endpoint)
            return (endpoint.name, client)
        }
    }

    /// - Parameter method: such as `KV/Put`, of package `etcdserverpb` unless it names another.
    package func call<Response: Message>(
        _ method: String, _ request: some Message, as kind: CallKind
    ) async throws -> Response {
        let hedge: Hedge = Hedge()
        defer { hedge.end() }
        return try await connections.telemetry.observing(method) {
            try await connections.attempting(kind, within: timeout, at: pinned) { attempt in
                if attempt.needsTerm { try await connections.learnTerm(before: attempt) }
                return try await attempt.unary(method, request, hedge: hedge)
            }
        }
    }

    /// A call with many responses, at one member. It is not repeated once a response has come.
    /// - Parameter limit: nil to wait for a member for the client's timeout, and then for as long as it sends.
    package func call<Response: Message>(
        _ method: String, _ request: some Message, as kind: CallKind, limit: Duration? = nil,
        receive: @escaping @Sendable (Response) async throws -> Void
    ) async throws {
        // A member whose disk hangs still answers pings. Other kinds of streams may be quiet by right.
        let settings = connections.configuration
        let wait =
            kind == .local ? settings.keepaliveInterval.map { $0.bounded + settings.keepaliveTimeout.bounded } : nil
        try await connections.attempting(kind, within: limit ?? timeout, at: pinned) { attempt in
            try await attempt.stream(method, isTimed: limit != nil, longestWait: wait) {
                try await $0(request)
            } receive: { (response: Response) in
                attempt.hasDelivered()
                try await receive(response)
            }
        }
    }
}
