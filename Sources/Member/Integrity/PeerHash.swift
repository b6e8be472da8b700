public import Base

/// A member's hash of its rows, as sent to other members. It covers the rows up to the revision that the request named.
public struct MemberHash: Sendable, Equatable {
    /// The hash of the rows, computed as for `KeyValueHash`.
    public var hash: UInt32
    public var compactRevision: Int64
    /// The member's newest revision when it answered.
    public var newestRevision: Int64

    public init(hash: UInt32, compactRevision: Int64, newestRevision: Int64) {
        self.hash = hash
        self.compactRevision = compactRevision
        self.newestRevision = newestRevision
    }
}

/// A member's response to a request for its hash at a revision.
public struct PeerHash: Sendable, Equatable {
    public enum Answer: Sendable, Equatable {
        case hash(MemberHash)
        /// The revision is newer than the member's newest.
        case futureRevision
        case compacted
        case otherCluster
        /// The request could not be sent, or failed.
        case none(String)
    }

    /// Fields that only Martlet members add to a response.
    public struct State: Sendable, Equatable {
        /// The member's newest revision, and its applied index at that time.
        public var revision: Int64
        public var applied: LogIndex
        public var isQuarantined: Bool

        public init(revision: Int64, applied: LogIndex, isQuarantined: Bool) {
            self.revision = revision
            self.applied = applied
            self.isQuarantined = isQuarantined
        }
    }

    public var member: MemberID
    public var answer: Answer
    /// The extra fields of the response, or nil if the member does not run Martlet.
    public var state: State?

    public init(member: MemberID, answer: Answer, state: State? = nil) {
        self.member = member
        self.answer = answer
        self.state = state
    }

    var hash: MemberHash? {
        if case .hash(let hash) = answer { hash } else { nil }
    }

    /// Whether the responding member has stopped serving because its data are wrong. Its hash then proves nothing
    /// against another member.
    var isQuarantined: Bool { state?.isQuarantined ?? false }
}
