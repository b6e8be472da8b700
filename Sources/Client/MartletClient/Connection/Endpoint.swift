package import Base
internal import GRPCCore
internal import GRPCNIOTransportHTTP2Posix
internal import NIOCore
internal import Synchronization

/// The connection to one member. Each has a gRPC client of its own, because its address decides on TLS and on the name
/// that the certificate must have.
final class Endpoint: Sendable {
    typealias Transport = HTTP2ClientTransport.Posix

    enum Health: UInt8, AtomicRepresentable {
        case untried
        case sound
        /// Gets calls only when all others are suspect, too.
        case suspect
    }

    let name: String
    let grpc: GRPCClient<Transport>
    private let state: Atomic<Health> = Atomic(.untried)

    var health: Health {
        get { state.load(ordering: .relaxed) }
        set { state.store(newValue, ordering: .relaxed) }
    }

    init(_ name: String, _ configuration: EtcdClient.Configuration) throws {
        self.name = name
        let url: ServerURL = try Self.url(name)
        let isSecure: Bool = url.isSecure || (configuration.tls != nil && !name.lowercased().hasPrefix("http://"))
        var settings: Transport.Config = .defaults
        // A member that restarts is back within seconds.
        settings.backoff = .init(initial: .milliseconds(100), max: .seconds(2), multiplier: 1.6, jitter: 0.2)
        settings.connection.keepalive = configuration.keepaliveInterval.map {
            .init(time: $0, timeout: configuration.keepaliveTimeout, allowWithoutCalls: false)
        }
        // Its timer would delay each lone call.
        settings.connection.flushCoalescing = nil
        settings.http2.authority = configuration.tls?.serverName
        let target: any ResolvableTarget =
            if url.isUnixSocket {
                .unixDomainSocket(path: url.host, authority: url.host.split(separator: "/").last.map(String.init))
            } else if !IPAddress.isValid(url.host) {
                .dns(host: url.host, port: url.port)
            } else if url.host.contains(":") {
                .ipv6(address: url.host, port: url.port)
            } else {
                .ipv4(address: url.host, port: url.port)
            }
        if isSecure {
            let handshake: Handshake = try Self.handshake(configuration)
            // A socket is named as `host:port`.
            let socket: Substring? = url.host.split(separator: "/").last?.prefix { $0 != ":" }
            let host: String = configuration.tls?.serverName ?? (url.isUnixSocket ? String(socket ?? "") : url.host)
            settings.channelDebuggingCallbacks.onCreateTCPConnection = { channel in
                channel.eventLoop.submit { try handshake(channel, host) }
            }
        }
        grpc = GRPCClient(
            transport: try Transport(
                target: target, transportSecurity: isSecure ? .customSecure : .plaintext, config: settings))
    }

    fileprivate static func url(_ name: String) throws(ClientError) -> ServerURL {
        var text: String = name
        if !name.contains("://") {
            // `unix:path` is gRPC's spelling.
            let isSocket: Bool = name.hasPrefix("unix:") || name.hasPrefix("unixs:")
            text = isSocket ? name.replacing(":", with: "://", maxReplacements: 1) : "http://\(name)"
        }
        // Go's client ignores a path.
        if text.lowercased().hasPrefix("http") {
            text = text.split(separator: "/", omittingEmptySubsequences: false).prefix(3).joined(separator: "/")
        }
        text = text.replacing("://:", with: "://localhost:")
        do { return try ServerURL(text) } catch { throw ClientError(.configuration, "endpoint: \(error)") }
    }

    private static func handshake(_ configuration: EtcdClient.Configuration) throws(ClientError) -> Handshake {
        let tls: EtcdClient.TLS = configuration.tls ?? EtcdClient.TLS()
        guard (tls.certificateFile == nil) == (tls.keyFile == nil) else {
            throw ClientError(.configuration, "a client's certificate and its key go together")
        }
        do { return try configuration.makeHandshake?(tls) ?? tls.handshake() } catch {
            let files: [String] = [tls.trustedAuthoritiesFile, tls.certificateFile, tls.keyFile].compactMap(\.self)
            throw ClientError(.configuration, "cannot use \(files) for TLS: \(error)")
        }
    }
}

/// Reads an endpoint in any of the spellings that a client takes.
package func endpointURL(_ name: String) throws(ClientError) -> ServerURL { try Endpoint.url(name) }

/// The text that says most: gRPC wraps errors in several of its own.
func innermostCause(of error: any Error) -> String {
    switch error {
    case let error as RPCError: error.cause.map(innermostCause) ?? error.message
    case let error as RuntimeError: error.cause.map(innermostCause) ?? error.message
    default: "\(error)"
    }
}
