public import CoreMetrics
public import NIOCore
public import Tracing

extension EtcdClient {
    /// The settings of a client.
    public struct Configuration: Sendable {
        /// The members' client addresses: `host:port`, `http://host:port`, `https://host:port` or `unix://path`.
        public var endpoints: [String]
        /// The TLS settings for endpoints with the scheme `https` or `unixs`. If set, they also turn TLS on for
        /// endpoints with the scheme `unix` or with no scheme.
        public var tls: TLS?
        /// The password or token to authenticate with. Leave it nil if authentication is off, or if the client
        /// certificate names the user.
        public var credentials: Credentials?
        /// The timeout of a call, including all its retries. ``EtcdClient/withTimeout(_:)`` overrides it for some
        /// calls.
        public var timeout: Duration = .seconds(10)
        /// How often the client pings a member while it waits for that member; nil disables the pings.
        ///
        /// Calls and watches give up on a hung member after this interval plus ``keepaliveTimeout``. A call that is
        /// safe to retry gives up on it sooner if there are other endpoints. Servers close connections that ping more
        /// often than every 5 seconds. Each time that happens, the client doubles the interval of its pings.
        public var keepaliveInterval: Duration? = .seconds(10)
        /// How long the client waits for a member to answer a keepalive check.
        public var keepaliveTimeout: Duration = .seconds(5)
        /// How often the client fetches the member list, in order to use the addresses that the voters advertise; nil
        /// disables this.
        ///
        /// The configured ``endpoints`` are then used only while no advertised address answers. A client with TLS
        /// ignores addresses without TLS, and a client with only remote endpoints ignores loopback addresses.
        public var membershipInterval: Duration?
        /// The size limit of a request. The client refuses a larger request without sending it.
        public var maxRequestBytes: Int = 2 << 20
        /// The size limit of a response.
        public var maxResponseBytes: Int = Int(Int32.max)
        /// The tracer that gets a span for each call. If nil, the client uses the global tracer that is bootstrapped
        /// when the client is created.
        public var tracer: (any Tracer)?
        /// The factory for the client's metrics. If nil, the client uses the global factory that is bootstrapped when
        /// the client is created.
        public var metrics: (any MetricsFactory)?
        /// The event loops that run the connections. They must be NIOPosix's and must outlive the client. If nil, the
        /// client uses NIO's shared group.
        public var eventLoopGroup: (any EventLoopGroup)?
        /// A function that resolves host names in place of DNS, for tests. Setting it also turns off any forward proxy.
        package var resolver: (@Sendable (_ host: String) throws -> [String])?
        /// How long a connection without calls stays open. grpc-go uses the same value. Only tests change it.
        package var idleTimeout: Duration = .seconds(30 * 60)

        /// Creates settings without TLS and without credentials.
        public init(endpoints: [String] = ["127.0.0.1:2379"]) { self.endpoints = endpoints }
    }

    /// Certificates or a key in PEM format that the program holds in memory. They are never printed.
    public struct PEM: Sendable, CustomReflectable {
        let text: @Sendable () -> String

        /// Creates a value that contains the PEM blocks of all the given texts.
        public init(_ texts: String...) { text = { texts.joined(separator: "\n") } }

        /// Creates a value whose text is fetched on demand, for certificates that are renewed while the client runs.
        /// - Parameter current: called for each new connection, on an event loop. It must not block.
        public init(current: @escaping @Sendable () -> String) { text = current }

        public var customMirror: Mirror { Mirror(self, children: []) }
    }

    /// The client's TLS settings, with PEM certificates in files or in memory. New connections pick up renewed
    /// certificates.
    public struct TLS: Sendable {
        /// The file with the root authorities that verify the servers' certificates; nil to use the system's
        /// authorities.
        public var trustedAuthoritiesFile: String?
        /// The file with the client's certificate, followed by its chain.
        public var certificateFile: String?
        /// The file with the private key of the client's certificate.
        public var keyFile: String?
        /// The root authorities in memory, as an alternative to ``trustedAuthoritiesFile``.
        public var trustedAuthorities: PEM?
        /// The client's certificate, chain and key in memory, as an alternative to ``certificateFile`` and ``keyFile``.
        public var identity: PEM?
        /// The name that the servers' certificates must have; nil to expect the host of each endpoint.
        public var serverName: String?
        /// Whether the client accepts any server certificate without verifying it. Use this only in tests.
        public var unsafeSkipsVerification: Bool = false

        /// Creates TLS settings that read the certificates from files.
        public init(trustedAuthoritiesFile: String? = nil, certificateFile: String? = nil, keyFile: String? = nil) {
            self.trustedAuthoritiesFile = trustedAuthoritiesFile
            self.certificateFile = certificateFile
            self.keyFile = keyFile
        }

        /// Creates TLS settings that take the certificates from memory.
        public init(trustedAuthorities: PEM?, identity: PEM? = nil) {
            self.trustedAuthorities = trustedAuthorities
            self.identity = identity
        }
    }

    /// The credentials with which the client authenticates to the cluster.
    public enum Credentials: Sendable, CustomStringConvertible, CustomReflectable {
        /// The client logs in before its first call, and again when its token is refused.
        case password(user: String, password: String)
        /// The client sends a token that was signed elsewhere, and never logs in.
        case token(String)

        /// A description that omits the password or the token.
        public var description: String {
            if case .password(let user, _) = self { "password of \(user)" } else { "token" }
        }

        public var customMirror: Mirror { Mirror(self, children: []) }
    }
}
