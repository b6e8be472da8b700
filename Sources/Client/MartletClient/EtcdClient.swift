public import Logging
internal import MartletEtcdProto
public import ServiceLifecycle
package import SwiftProtobuf

/// A client of a cluster of Martlet or etcd, from 3.4 on.
///
/// Call ``run()`` in a task of its own, or give the client to a `ServiceGroup`. Copies share their connections, and may
/// be used from any task. Calls go to the endpoints in turn, and around those that fail.
public struct EtcdClient: Service {
    package let connections: Connections
    private(set) var namespace: ByteString = ""
    private(set) var timeout: Duration
    /// The one endpoint to use.
    private(set) var pinned: Endpoint?

    /// Makes a client; it connects at its first call.
    /// - Throws: ``ClientError`` for an endpoint or a file that cannot be used.
    public init(_ configuration: Configuration = Configuration(), logger: Logger = Logger(label: "martlet.client"))
        throws
    {
        connections = try Connections(configuration, logger: logger)
        timeout = configuration.timeout
    }

    /// Keeps the connections, until the task is cancelled or its `ServiceGroup` shuts down. Calls wait for it to begin,
    /// and fail after it has ended.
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
        connections.endpoints.map { endpoint in
            var client: EtcdClient = self
            client.pinned = endpoint
            return (endpoint.name, client)
        }
    }

    /// - Parameter method: such as `KV/Put`, of package `etcdserverpb`.
    package func call<Response: Message>(
        _ method: String, _ request: some Message, as kind: CallKind
    ) async throws -> Response {
        try await connections.attempting(kind, within: timeout, at: pinned) { attempt in
            try await attempt.unary(method, request)
        }
    }

    /// A call with many responses, at one member. It is not repeated once a response has come.
    /// - Parameter limit: nil to wait for a member for the client's timeout, and then for as long as it sends.
    package func call<Response: Message>(
        _ method: String, _ request: some Message, as kind: CallKind, limit: Duration? = nil,
        receive: @escaping @Sendable (Response) async throws -> Void
    ) async throws {
        try await connections.attempting(kind, within: limit ?? timeout, at: pinned) { attempt in
            try await attempt.stream(method, isTimed: limit != nil, send: { try await $0(request) }) {
                (response: Response) in
                attempt.hasDelivered()
                try await receive(response)
            }
        }
    }
}
