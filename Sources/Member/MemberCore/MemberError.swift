/// Why a member cannot start or continue. The description is the line that the operator reads: what is wrong, where,
/// and what to do.
public struct MemberError: Error, Sendable, Equatable, CustomStringConvertible {
    public enum Kind: Sendable, Equatable {
        /// The configuration contradicts itself or the data directory.
        case configuration
        /// The data directory cannot be used as it is.
        case dataDirectory
        /// The member has been removed from its cluster.
        case removed
        /// Another process uses the data directory.
        case inUse
        /// A disk call failed.
        case disk
        /// There is no space on the disk. A running member continues, and retries the failed writes.
        case noSpace
        /// Data on disk or in a committed entry are damaged.
        case corruption
        /// The cluster or its data use a feature of etcd that Martlet does not support yet.
        case unsupported
    }

    public var kind: Kind
    public var description: String
    /// Whether another cluster has called this member as its own. That has to be stored before the process ends, so
    /// that the next start is refused too.
    package var isDisplacement: Bool = false

    public init(_ kind: Kind, _ description: String) {
        self.kind = kind
        self.description = description
    }
}
