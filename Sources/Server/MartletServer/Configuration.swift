extension EmbeddedMember {
    /// The settings of a member. An error in them is reported with the name of the server's flag for that setting.
    public struct Configuration: Sendable {
        /// The member's name, unique in its cluster.
        public var name: String
        /// Created if it is missing. A start waits while another member uses it.
        public var dataDirectory: String
        /// The directory of the write-ahead log; nil for one inside the data directory.
        public var walDirectory: String?
        /// How the member finds its cluster at the first start; ignored once it has data.
        public var cluster: Cluster = .alone

        /// Where the member listens for clients: gRPC, JSON, `/health` and `/metrics`.
        public var clientAddresses: [Address] = ["http://127.0.0.1:0"]
        /// Where clients are told to reach it; nil for ``clientAddresses``.
        public var advertisedClientAddresses: [Address]?
        /// Where it listens for other members. With port 0, a member that ``cluster`` lists listens at that entry.
        /// The cluster keeps the addresses of the first start, so a free port suits only a member that stays alone.
        public var peerAddresses: [Address] = ["http://127.0.0.1:0"]
        /// Where other members reach it; nil for its entry in ``cluster``, or else ``peerAddresses``.
        public var advertisedPeerAddresses: [Address]?
        /// Where it serves metrics and health alone.
        public var metricsAddresses: [Address] = []
        /// Serves the web console at `/console/` of the client addresses, and refuses the pages of other origins.
        public var servesConsole: Bool = false
        /// For client and metrics addresses with `https`.
        public var clientTLS: TLS?
        /// For peer addresses with `https`, its own and those of other members.
        public var peerTLS: TLS?

        /// The time between a leader's heartbeats, in whole milliseconds.
        public var heartbeatInterval: Duration = .milliseconds(100)
        /// How long a follower waits for a leader; at least five heartbeats.
        public var electionTimeout: Duration = .seconds(1)
        /// The history that automatic compaction keeps.
        public var history: History = .all
        /// The size of the database at which the cluster refuses to grow.
        public var quotaBytes: Int = 2 << 30
        /// The largest request.
        public var maxRequestBytes: Int = 1_572_864

        /// The memory for the requests and responses of all clients; nil for 512 MiB, or a quarter of a lower limit of
        /// the process.
        public var clientMemoryBytes: Int?
        /// Further clients wait until one leaves; nil for an eighth of the process's limit of open files.
        public var maxClientConnections: Int?
        /// The number of threads that serve sockets; nil for one for each processor, up to four.
        public var eventLoops: Int?
        /// How long open calls may take when the member stops.
        public var shutdownTimeout: Duration = .seconds(5)
        /// Acknowledges writes before they are on the disk, and loses them when the machine stops. For tests.
        public var unsafeNoSync: Bool = false

        /// The settings of a member that is alone, on free ports of 127.0.0.1.
        public init(name: String = "default", dataDirectory: String) {
            self.name = name
            self.dataDirectory = dataDirectory
        }
    }

    /// How a member without data finds its cluster.
    public struct Cluster: Sendable {
        /// By name.
        var members: [String: Address] = [:]
        var joins: Bool = false
        var isAlone: Bool = false
        var token: String = "etcd-cluster"
        var domain: String = ""
        var discoveryEndpoints: [String] = []

        /// Founds a cluster of one member.
        public static let alone: Cluster = Cluster(isAlone: true)

        /// Founds a cluster with the other members, each of which has the same list and token.
        /// - Parameters:
        ///   - members: the peer addresses by name, this member's included.
        ///   - token: sets the cluster apart from others with the same addresses.
        public static func founding(_ members: [String: Address], token: String = "etcd-cluster") -> Cluster {
            Cluster(members: members, token: token)
        }

        /// Joins a running cluster to which this member has been added.
        /// - Parameter members: the peer addresses of all its members by name, this member's included.
        public static func joining(_ members: [String: Address]) -> Cluster { Cluster(members: members, joins: true) }

        /// Founds a cluster with the members that the SRV records of a domain name.
        public static func discovering(domain: String, token: String = "etcd-cluster") -> Cluster {
            Cluster(token: token, domain: domain)
        }

        /// Founds a cluster with the members that register under a token at another cluster.
        public static func discovering(at endpoints: [String], token: String) -> Cluster {
            Cluster(token: token, discoveryEndpoints: endpoints)
        }
    }

    /// Files in PEM format. They are read again when they are replaced.
    public struct TLS: Sendable {
        /// The member's certificate, and the chain behind it.
        public var certificateFile: String
        /// The key of that certificate.
        public var keyFile: String
        /// With it, whoever connects needs a certificate of one of these authorities.
        public var trustedAuthoritiesFile: String?
        /// Whether the common name of a client's certificate names its user, once authentication is on.
        public var namesUsers: Bool = false

        /// Names the files.
        public init(certificateFile: String, keyFile: String, trustedAuthoritiesFile: String? = nil) {
            self.certificateFile = certificateFile
            self.keyFile = keyFile
            self.trustedAuthoritiesFile = trustedAuthoritiesFile
        }
    }

    /// How much of the keys' history a cluster keeps.
    public enum History: Sendable {
        /// All of it, until a client compacts.
        case all
        /// That of the last period, which is at least a second.
        case period(Duration)
        /// So many revisions.
        case revisions(Int)
    }
}
