extension EmbeddedMember {
    /// The settings of a member. An error in them is reported with the name of the server's flag for that setting.
    public struct Configuration: Sendable {
        /// The member's name, unique in its cluster.
        public var name: String
        /// The directory for the member's data. It is created if it is missing. A start waits while another member uses
        /// it.
        public var dataDirectory: String
        /// The directory of the write-ahead log; nil for one inside the data directory.
        public var walDirectory: String?
        /// How the member finds its cluster at the first start; ignored once it has data.
        public var cluster: Cluster = .alone

        /// Where the member listens for clients: gRPC, JSON, `/health` and `/metrics`.
        public var clientAddresses: [Address] = ["http://127.0.0.1:0"]
        /// The addresses that the member advertises to clients; nil for ``clientAddresses``.
        public var advertisedClientAddresses: [Address]?
        /// Where the member listens for other members. With port 0 it uses its address in ``cluster`` if it has one,
        /// and otherwise a free port. A free port suits only a member that stays alone, because the cluster keeps the
        /// addresses of the first start.
        public var peerAddresses: [Address] = ["http://127.0.0.1:0"]
        /// The addresses that the member advertises to other members; nil for its entry in ``cluster``, or else
        /// ``peerAddresses``.
        public var advertisedPeerAddresses: [Address]?
        /// The additional addresses at which the member serves only metrics and health checks.
        public var metricsAddresses: [Address] = []
        /// Whether the member serves the web console at `/console/` of the client addresses. It then refuses requests
        /// from pages of other origins.
        public var servesConsole: Bool = false
        /// The TLS files for client and metrics addresses with `https`.
        public var clientTLS: TLS?
        /// The TLS files for peer addresses with `https`, both this member's and those of other members.
        public var peerTLS: TLS?

        /// The time between a leader's heartbeats, in whole milliseconds.
        public var heartbeatInterval: Duration = .milliseconds(100)
        /// How long a follower waits for a leader; at least five heartbeats.
        public var electionTimeout: Duration = .seconds(1)
        /// The history that automatic compaction keeps.
        public var history: History = .all
        /// The size of the database at which the cluster refuses to grow.
        public var quotaBytes: Int = 2 << 30
        /// The size limit of a request in bytes.
        public var maxRequestBytes: Int = 1_572_864

        /// The memory limit for the requests and responses of all clients. With nil it is 512 MiB, or a quarter of the
        /// process's memory limit if that is less.
        public var clientMemoryBytes: Int?
        /// The most client connections at once. Further clients wait until one disconnects. With nil the limit is an
        /// eighth of the process's limit on open files.
        public var maxClientConnections: Int?
        /// The number of threads that serve sockets. With nil there is one thread for each processor, up to four.
        public var eventLoops: Int?
        /// How long open calls may take when the member stops.
        public var shutdownTimeout: Duration = .seconds(5)
        /// Whether writes are acknowledged before they are on disk, so that a crash of the machine loses them. Use this
        /// only in tests.
        public var unsafeNoSync: Bool = false

        /// Creates the settings of a single-member cluster that listens on free ports of 127.0.0.1.
        public init(name: String = "default", dataDirectory: String) {
            self.name = name
            self.dataDirectory = dataDirectory
        }
    }

    /// How a member without data finds its cluster.
    public struct Cluster: Sendable {
        /// The peer address of each member, keyed by its name.
        var members: [String: Address] = [:]
        var joins: Bool = false
        var isAlone: Bool = false
        var token: String = "etcd-cluster"
        var domain: String = ""
        var discoveryEndpoints: [String] = []

        /// Bootstraps a cluster of one member.
        public static let alone: Cluster = Cluster(isAlone: true)

        /// Bootstraps a cluster with the other members, each of which has the same list and token.
        /// - Parameters:
        ///   - members: the peer addresses by name, this member's included.
        ///   - token: sets the cluster apart from others with the same addresses.
        public static func founding(_ members: [String: Address], token: String = "etcd-cluster") -> Cluster {
            Cluster(members: members, token: token)
        }

        /// Joins a running cluster to which this member has been added.
        /// - Parameter members: the peer addresses of all its members by name, this member's included.
        public static func joining(_ members: [String: Address]) -> Cluster { Cluster(members: members, joins: true) }

        /// Bootstraps a cluster with the members that the DNS SRV records of a domain list.
        public static func discovering(domain: String, token: String = "etcd-cluster") -> Cluster {
            Cluster(token: token, domain: domain)
        }

        /// Bootstraps a cluster with the members that register under a token at another cluster, the discovery service.
        public static func discovering(at endpoints: [String], token: String) -> Cluster {
            Cluster(token: token, discoveryEndpoints: endpoints)
        }
    }

    /// The TLS files of a member, in PEM format. The member reloads them when they are replaced.
    public struct TLS: Sendable {
        /// The file with the member's certificate, followed by its chain.
        public var certificateFile: String
        /// The file with the private key of the member's certificate.
        public var keyFile: String
        /// The file with the trusted certificate authorities. If it is set, every client or peer that connects needs a
        /// certificate from one of them.
        public var trustedAuthoritiesFile: String?
        /// Whether the common name of a client's certificate names its user, once authentication is on.
        public var namesUsers: Bool = false

        /// Creates TLS settings from the paths of the files.
        public init(certificateFile: String, keyFile: String, trustedAuthoritiesFile: String? = nil) {
            self.certificateFile = certificateFile
            self.keyFile = keyFile
            self.trustedAuthoritiesFile = trustedAuthoritiesFile
        }
    }

    /// How much of the keys' history a cluster keeps.
    public enum History: Sendable {
        /// Keeps the whole history, until a client compacts it.
        case all
        /// Keeps the history of the most recent period, which is at least a second.
        case period(Duration)
        /// Keeps this number of the most recent revisions.
        case revisions(Int)
    }
}
