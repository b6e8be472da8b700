internal import MartletClientAPI
internal import MartletMemberCore
internal import MartletPeerTransport
internal import MartletServerCore
internal import Platform

extension EmbeddedMember {
    /// The error that says why an embedded member could not start or has stopped.
    public struct Failure: Error, Hashable, CustomStringConvertible {
        /// The category of a failure, for programs that handle some failures specially. Later versions may add kinds.
        public struct Kind: Sendable, Hashable, CustomStringConvertible {
            /// The name of the kind.
            public let description: String

            /// The settings, a file that they name or the cluster that they describe cannot be used.
            public static let configuration: Kind = Kind(description: "configuration")
            /// The member cannot listen at one of its addresses.
            public static let listen: Kind = Kind(description: "listen")
            /// No member of the cluster to join has answered. A later start may succeed.
            public static let unreachable: Kind = Kind(description: "unreachable")
            /// The data directory cannot be used as it is, or a disk operation has failed.
            public static let disk: Kind = Kind(description: "disk")
            /// The data are damaged.
            public static let corruption: Kind = Kind(description: "corruption")
            /// The cluster has removed the member. Its data directory is of no further use.
            public static let removed: Kind = Kind(description: "removed")
            /// The member was stopped; thrown only by ``EmbeddedMember/ready()``.
            public static let stopped: Kind = Kind(description: "stopped")
        }

        /// The kind of cause.
        public let kind: Kind
        /// What is wrong and where, as the server would log it.
        public let description: String

        init(_ kind: Kind, _ description: String) {
            self.kind = kind
            self.description = description
        }

        init(_ error: any Error) {
            description = "\(error)"
            kind =
                switch error {
                case let failure as Failure: failure.kind
                case let error as MemberError: Self.kind(of: error)
                case is DiskError: .disk
                case is ListenError, is PeerListenError: .listen
                case is ClusterUnreachable: .unreachable
                default: .configuration
                }
        }

        private static func kind(of error: MemberError) -> Kind {
            switch error.kind {
            case .configuration, .unsupported: .configuration
            case .dataDirectory, .inUse, .disk, .noSpace: .disk
            case .corruption: .corruption
            case .removed: .removed
            }
        }
    }
}
