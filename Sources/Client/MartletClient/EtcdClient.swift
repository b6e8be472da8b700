public import Logging
internal import MartletEtcdProto
public import ServiceLifecycle
package import SwiftProtobuf

/// A client of a cluster of Martlet or etcd, from 3.4 on.
///
/// Use it inside ``withClient(_:logger:isolation:_:)``, or give it to a `ServiceGroup`. Copies share their connections,
/// and may be used from any task. Calls go to the endpoints round-robin, and skip endpoints that fail.
public struct EtcdClient: Service {
    package let connections: Connections
    private(set) var namespace: ByteString = ""
    private(set) var timeout: Duration
    /// The only endpoint that this client's calls go to; nil if they may use any endpoint.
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

    /// Creates a client, keeps it running while `body` runs, and then stops it.
    /// - Throws: what ``init(_:logger:)`` or `body` throws.
    @discardableResult public static func withClient<Result>(
        _ configuration: Configuration = Configuration(), logger: Logger = Logger(label: "martlet.client"),
        isolation: isolated (any Actor)? = #isolation, _ body: (EtcdClient) async throws -> Result
    ) async throws -> Result {
        let client = try EtcdClient(configuration, logger: logger)
        // The client runs in its own task, which neither cancellation nor graceful shutdown reaches, because `body` may
        // need the client to clean up.
        let running = Task { await client.connections.run() }
        let result: Swift.Result<Result, any Error>
        do { result = .success(try await body(client)) } catch { result = .failure(error) }
        running.cancel()
        await running.value
        return try result.get()
    }

    /// Runs the client's connections until the task is cancelled or its `ServiceGroup` shuts down. Calls wait until
    /// this method has started, and fail after it has returned.
    ///
    /// Before returning, the method cancels the bodies that hold leases and locks, renews their leases until those
    /// bodies have returned, and then revokes the leases.
    public func run() async { await cancelWhenGracefulShutdown { await connections.run() } }

    /// Returns a client whose keys, locks and elections all lie under `prefix`. The client adds the prefix to requests
    /// and strips it from responses.
    public func namespaced(_ prefix: ByteString) -> EtcdClient {
        var client: EtcdClient = self
        client.namespace = namespace + prefix
        return client
    }

    /// Returns a copy of the client that uses a different timeout for each call.
    public func withTimeout(_ timeout: Duration) -> EtcdClient {
        var client: EtcdClient = self
        client.timeout = timeout
        return client
    }

    /// One client pinned to each endpoint, for calls that concern a single member, such as ``status()``.
    public var eachEndpoint: [(endpoint: String, client: EtcdClient)] {
        connections.endpoints.current.map { endpoint in
            var client: EtcdClient = self
            client.pinned = endpoint
            client.watches = SharedWatches(connections, at: endpoint)
            return (endpoint.name, client)
        }
    }

    /// Makes a unary call, with the retries that `kind` allows.
    /// - Parameter method: a name such as `KV/Put`. The package is `etcdserverpb` unless the name includes another.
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

    /// Makes a server-streaming call at one member. The call is not retried once a response has arrived.
    /// - Parameter limit: the timeout of the whole call. If nil, the client's timeout limits only the search for a
    ///   member, and the stream then runs for as long as the member sends.
    package func call<Response: Message>(
        _ method: String, _ request: some Message, as kind: CallKind, limit: Duration? = nil,
        receive: @escaping @Sendable (Response) async throws -> Void
    ) async throws {
        // A stream of the kind `.local`, such as a snapshot, gets a timeout for each response, because a member whose
        // disk hangs still answers pings. Other kinds of streams may legitimately be quiet.
        let settings = connections.configuration
        let wait =
            kind == .local ? settings.keepaliveInterval.map { $0.bounded + settings.keepaliveTimeout.bounded } : nil
        try await connections.attempting(kind, within: limit ?? timeout, at: pinned) { attempt in
            try await attempt.stream(method, isTimed: limit != nil, longestWait: wait) { write in
                try write(request, true)
            } receive: { (responses: [Response]) in
                attempt.hasDelivered()
                for response in responses {
                    try Task.checkCancellation()
                    try await receive(response)
                }
            }
        }
    }
}
