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
        /// The silence after which a connection with open calls is checked by a ping; nil for never. Servers end
        /// connections that ping more often than every 5 seconds.
        public var keepaliveInterval: Duration? = .seconds(10)
        /// How long the answer to a ping may take.
        public var keepaliveTimeout: Duration = .seconds(5)
        /// Larger requests are refused before they are sent.
        public var maxRequestBytes: Int = 2 << 20
        /// The largest response.
        public var maxResponseBytes: Int = Int(Int32.max)
        /// Replaces NIOSSL's verification: `martletctl` has to accept the certificates that Go does.
        package var makeHandshake: (@Sendable (TLS) throws -> Handshake)?

        /// Settings without TLS and log-in.
        public init(endpoints: [String] = ["127.0.0.1:2379"]) { self.endpoints = endpoints }
    }

    /// Files in PEM format, read when the client is made.
    public struct TLS: Sendable {
        /// The root authorities of the servers' certificates; nil for the system's.
        public var trustedAuthoritiesFile: String?
        /// The client's certificate, and the chain behind it.
        public var certificateFile: String?
        /// The key of that certificate.
        public var keyFile: String?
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
