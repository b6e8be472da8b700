package import Base
internal import FoundationEssentials
internal import Logging
internal import MartletConnections
internal import MartletEtcdProto
internal import MartletHTTP2
internal import MartletPlatformLinux
internal import MartletTLS
internal import NIOCore
internal import SwiftProtobuf

/// A discovery service run by etcd or Martlet, with one or several endpoints. Each call opens a new connection, because
/// there are few calls, and uses the first endpoint that responds.
struct EtcdDiscoveryService: DiscoveryService {
    /// The shortest keepalive interval. grpc-go enforces the same minimum, and servers close the connections of clients
    /// that ping more often.
    private static let shortestPingInterval = Duration.seconds(10)

    private let configuration: DiscoveryConfiguration
    private let endpoints: [DiscoveryEndpoint]
    /// The TLS client, or nil if no endpoint uses TLS.
    private let tls: ClientTLS?
    private let eventLoop: any EventLoop

    /// - Throws: `ValueError`, or `TLSSetupError` for a file that cannot be used.
    init(_ configuration: DiscoveryConfiguration, eventLoop: any EventLoop, logger: Logger) throws {
        self.configuration = configuration
        self.eventLoop = eventLoop
        endpoints = try configuration.endpoints.map { try DiscoveryEndpoint($0) }
        let isSecure = endpoints.contains { $0.isSecure(configuration) }
        let system = SystemAuthorities(disk: LinuxDisk(), environment: ProcessInfo.processInfo.environment)
        tls =
            isSecure
            ? try ClientTLS(configuration.tls, offering: ["h2"], disk: LinuxDisk(), system: system, logger: logger)
            : nil
    }

    func rows(_ key: String, isPrefix: Bool) async throws(DiscoveryFailure) -> [DiscoveryRegistry.Row] {
        let request = Etcdserverpb_RangeRequest.with {
            $0.key = Data(key.utf8)
            // The range of a prefix ends at the prefix with its last byte incremented; no key here ends in 0xFF.
            if isPrefix, let last = key.utf8.last { $0.rangeEnd = Data(key.utf8.dropLast() + [last + 1]) }
        }
        let response: Etcdserverpb_RangeResponse = try await call("KV/Range", request)
        return response.kvs.map {
            DiscoveryRegistry.Row(
                key: String(decoding: $0.key, as: UTF8.self), value: String(decoding: $0.value, as: UTF8.self),
                createRevision: $0.createRevision)
        }
    }

    func put(_ key: String, _ value: String) async throws(DiscoveryFailure) {
        let request = Etcdserverpb_PutRequest.with {
            $0.key = Data(key.utf8)
            $0.value = Data(value.utf8)
        }
        let _: Etcdserverpb_PutResponse = try await call("KV/Put", request)
    }

    /// Sends a request to the endpoints, one after the other, until one responds.
    private func call<Response: Message>(
        _ method: String, _ request: some Message
    ) async throws(DiscoveryFailure) -> Response {
        var reasons: [String] = []
        for endpoint in endpoints {
            do {
                return try await call(method, request, at: endpoint)
            } catch let status as GRPCStatus {
                let reason = "\(endpoint): \(status.message)"
                guard Self.isTransient(status) else { throw .refused(reason) }
                reasons.append(reason)
            } catch {
                reasons.append("\(endpoint): \(NetworkErrorText.text(error))")
            }
        }
        throw .unavailable(reasons.joined(separator: "; "))
    }

    /// Returns whether an error may be temporary. An invalid request or a missing permission is permanent.
    private static func isTransient(_ status: GRPCStatus) -> Bool {
        let permissionDenied: UInt8 = 7
        return ![GRPCStatus.invalidArgument, permissionDenied, GRPCStatus.unimplemented].contains(status.code)
    }

    private func call<Response: Message>(
        _ method: String, _ request: some Message, at endpoint: DiscoveryEndpoint
    ) async throws -> Response {
        let connection = try await connect(to: endpoint)
        let result: Result<Response, any Error>
        do {
            let token = try await token(connection)
            result = .success(
                try await call(method, request, connection, metadata: token.map { [("token", $0)] } ?? []))
        } catch {
            result = .failure(error)
        }
        try? await connection.close().get()
        return try result.get()
    }

    private func call<Response: Message>(
        _ method: String, _ request: some Message, _ connection: GRPCClientConnection,
        metadata: [(name: String, value: String)] = []
    ) async throws -> Response {
        let bytes: [UInt8] = try request.serializedBytes()
        let response = try await connection.call(
            path: "/etcdserverpb.\(method)", message: bytes, metadata: metadata,
            deadline: .now() + TimeAmount(configuration.requestTimeout)
        ).get()
        return try Response(serializedBytes: response)
    }

    /// A token for the user; nil if no user is configured or the service has authentication disabled.
    private func token(_ connection: GRPCClientConnection) async throws -> String? {
        guard let (user, password) = configuration.credentials else { return nil }
        let request = Etcdserverpb_AuthenticateRequest.with {
            $0.name = user
            $0.password = password
        }
        do {
            let response: Etcdserverpb_AuthenticateResponse = try await call("Auth/Authenticate", request, connection)
            return response.token
        } catch let status as GRPCStatus where status.message == EtcdError.authNotEnabled.message {
            return nil
        }
    }

    private func connect(to endpoint: DiscoveryEndpoint) async throws -> GRPCClientConnection {
        var client = ClientConfiguration()
        if configuration.dialTimeout > .zero { client.connectTimeout = TimeAmount(configuration.dialTimeout) }
        if configuration.keepaliveTime > .zero {
            client.keepaliveInterval = TimeAmount(max(configuration.keepaliveTime, Self.shortestPingInterval))
        }
        if configuration.keepaliveTimeout > .zero {
            client.keepaliveTimeout = TimeAmount(configuration.keepaliveTimeout)
        }
        if let tls, endpoint.isSecure(configuration) {
            try await tls.ready(on: eventLoop).get()
            client.secure = { try tls.install(on: $0, host: endpoint.serverName) }
        }
        let connecting =
            switch endpoint.place {
            case .tcp(let host, let port):
                GRPCClientConnection.connect(host: host, port: port, group: eventLoop, configuration: client)
            case .unix(let path): GRPCClientConnection.connect(unixPath: path, group: eventLoop, configuration: client)
            }
        return try await connecting.get()
    }
}

/// The address of a discovery service: `host:port`, `http://host:port`, `https://host:port`, `unix://path` or
/// `unixs://path`.
package struct DiscoveryEndpoint: Sendable, Equatable, CustomStringConvertible {
    package enum Place: Sendable, Equatable {
        case tcp(host: String, port: Int)
        case unix(path: String)
    }

    /// Whether an endpoint requires TLS.
    package enum Security: Sendable, Equatable {
        case required
        case none
        /// The endpoint does not say whether to use TLS, so the flags decide.
        case open
    }

    package var place: Place
    package var security: Security
    package var description: String

    package init(_ text: String) throws(ValueError) {
        description = text
        let hasScheme = text.contains("://")
        let url: ServerURL
        do { url = try ServerURL(hasScheme ? text : "http://\(text)") } catch { throw ValueError(error.description) }
        security = url.isSecure ? .required : hasScheme && !url.isUnixSocket ? .none : .open
        place = url.isUnixSocket ? .unix(path: url.host) : .tcp(host: url.host, port: url.port)
    }

    package func isSecure(_ configuration: DiscoveryConfiguration) -> Bool {
        security == .required || (security == .open && configuration.prefersTLS)
    }

    /// The name that the server's certificate must contain: the host, or for a Unix socket its file name up to a colon.
    package var serverName: String {
        switch place {
        case .tcp(let host, _): host
        case .unix(let path): String((path.split(separator: "/").last ?? "").prefix { $0 != ":" })
        }
    }
}
