public import CoreMetrics
public import NIOCore
public import Tracing

extension EtcdClient {
    /// The settings of a client.
    public struct Configuration: Sendable {
        /// The members' client addresses: `host:port`, `http://host:port`, `https://host:port` or `unix://path`.
        public var endpoints: [String]
        /// For endpoints with `https` or `unixs`; if set, also for those without a scheme and with `unix`.
        public var tls: TLS?
        /// Nil where authentication is off, or a certificate names the user.
        public var credentials: Credentials?
        /// The time for a call, with all its attempts. ``EtcdClient/withTimeout(_:)`` changes it for some calls.
        public var timeout: Duration = .seconds(10)
        /// How often the client checks a member that it waits for; nil for never. With ``keepaliveTimeout`` it makes
        /// the time after which calls and watches leave a member that hangs. Servers end connections that ping more
        /// often than every 5 seconds. A call that is safe to repeat leaves sooner if there are other endpoints.
        public var keepaliveInterval: Duration? = .seconds(10)
        /// How long the answer to such a check may take.
        public var keepaliveTimeout: Duration = .seconds(5)
        /// How often the client asks for the members, to use the addresses that the voters advertise; nil for never.
        /// ``endpoints`` then serve while none of those answers. A client with TLS takes no address without it, and
        /// one with only remote endpoints takes none on loopback.
        public var membershipInterval: Duration?
        /// Larger requests are refused before they are sent.
        public var maxRequestBytes: Int = 2 << 20
        /// The largest response.
        public var maxResponseBytes: Int = Int(Int32.max)
        /// Gets a span for each call; nil for the one that the program has bootstrapped when the client is made.
        public var tracer: (any Tracer)?
        /// Gets the client's metrics; nil as for ``tracer``.
        public var metrics: (any MetricsFactory)?
        /// The event loops of the connections, which must be NIOPosix's and outlast the client; nil for NIO's shared
        /// ones.
        public var eventLoopGroup: (any EventLoopGroup)?
        /// Replaces the name service and the forward proxy in tests.
        package var resolver: (@Sendable (_ host: String) throws -> [String])?

        /// Settings without TLS and log-in.
        public init(endpoints: [String] = ["127.0.0.1:2379"]) { self.endpoints = endpoints }
    }

    /// Certificates or a key in PEM format that the program holds in memory. They are never printed.
    public struct PEM: Sendable, CustomReflectable {
        let text: @Sendable () -> String

        /// The blocks of all these texts.
        public init(_ texts: String...) { text = { texts.joined(separator: "\n") } }

        /// For certificates that are renewed.
        /// - Parameter current: called for each new connection, on an event loop. It must not block.
        public init(current: @escaping @Sendable () -> String) { text = current }

        public var customMirror: Mirror { Mirror(self, children: []) }
    }

    /// Certificates in PEM format, in files or in memory. Renewed ones are used from the next connection on.
    public struct TLS: Sendable {
        /// The root authorities of the servers' certificates; nil for the system's.
        public var trustedAuthoritiesFile: String?
        /// The client's certificate, and the chain behind it.
        public var certificateFile: String?
        /// The key of that certificate.
        public var keyFile: String?
        /// In place of ``trustedAuthoritiesFile``.
        public var trustedAuthorities: PEM?
        /// In place of ``certificateFile`` and ``keyFile``: the certificate, its chain and its key.
        public var identity: PEM?
        /// The name that the servers' certificates have; nil for the host of each endpoint.
        public var serverName: String?
        /// Accepts any server. For tests.
        public var unsafeSkipsVerification: Bool = false

        /// Names the files.
        public init(trustedAuthoritiesFile: String? = nil, certificateFile: String? = nil, keyFile: String? = nil) {
            self.trustedAuthoritiesFile = trustedAuthoritiesFile
            self.certificateFile = certificateFile
            self.keyFile = keyFile
        }

        /// Takes them from memory.
        public init(trustedAuthorities: PEM?, identity: PEM? = nil) {
            self.trustedAuthorities = trustedAuthorities
            self.identity = identity
        }
    }

    /// How the client shows who it is.
    public enum Credentials: Sendable, CustomStringConvertible, CustomReflectable {
        /// The client logs in before its first call, and again when its token is refused.
        case password(user: String, password: String)
        /// A token that somebody else has signed.
        case token(String)

        /// Without the secret.
        public var description: String {
            if case .password(let user, _) = self { "password of \(user)" } else { "token" }
        }

        public var customMirror: Mirror { Mirror(self, children: []) }
    }
}
