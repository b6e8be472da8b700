public import Base

/// Why a proposal was refused. None of its entries was appended, and the caller may retry.
public enum ProposalError: Error, Hashable {
    /// No leader is known, or an election is in progress.
    case noLeader(term: Term)
    /// This node is not the leader, and forwarding is disabled.
    case forwardingDisabled(leader: MemberID)
    /// The leader has been removed from the configuration and accepts no proposals.
    case removed
    /// A leadership transfer is in progress.
    case transferInProgress(to: MemberID)
    /// The payload of uncommitted entries would exceed the limit, in bytes.
    case uncommittedSizeExceeded(limit: UInt64)
    /// The proposal has no entries.
    case empty
    /// An entry has a configuration-change type, but its data is not a configuration change.
    case malformedConfChange(ConfChangeDecodingError)
}

extension ProposalError: CustomStringConvertible {
    public var description: String {
        switch self {
        case .noLeader(let term): "proposal dropped: no leader at term \(term)"
        case .forwardingDisabled(let leader):
            "proposal dropped: not the leader, and forwarding to \(leader) is disabled"
        case .removed: "proposal dropped: this leader is no longer a member"
        case .transferInProgress(let to): "proposal dropped: leadership is being transferred to \(to)"
        case .uncommittedSizeExceeded(let limit):
            "proposal dropped: uncommitted entries would exceed \(limit) bytes"
        case .empty: "proposal dropped: it has no entries"
        case .malformedConfChange(let error): "proposal dropped: \(error)"
        }
    }
}

/// Why a message was refused. The node remains usable; the caller logs the error and drops the message.
public enum StepError: Error, Hashable {
    /// Only the node itself may create messages of this type.
    case localMessage(MessageType)
    /// A response from a node that is not a member of the configuration.
    case peerNotFound(MemberID)
    /// A forwarded proposal was refused.
    case proposal(ProposalError)
    /// The leader's commit index is beyond this log's end: either the log has lost entries that it had acknowledged, or
    /// the peer is faulty. The commit index is unchanged.
    case commitOutOfRange(commit: LogIndex, lastIndex: LogIndex)
    /// An append would overwrite a committed entry. Nothing was appended.
    case conflictWithCommitted(index: LogIndex, committed: LogIndex)
    /// The fields contradict each other or are outside the valid range.
    case malformed(MessageType, from: MemberID, Defect)

    /// The defect of a malformed message.
    public enum Defect: Hashable, Sendable {
        /// The term is zero, but the type requires one.
        case termMissing
        /// The sender or recipient is zero or reserved for local storage.
        case address
        /// A term, index or commit is above 2^63 - 1.
        case numberOutOfRange
        /// The entries are not consecutive, or their terms decrease or exceed the message's term.
        case entries
        /// The number of entries is wrong for the type.
        case entryCount(Int)
        /// A response acknowledges entries that this leader does not have.
        case indexBeyondLog(index: LogIndex, lastIndex: LogIndex)
        /// The membership in the snapshot is inconsistent.
        case confState(ConfChangeError)
    }
}

extension StepError: CustomStringConvertible {
    public var description: String {
        switch self {
        case .localMessage(let type): "\(type.name) is local and cannot come from a peer"
        case .peerNotFound(let id): "response from \(id), which is no member"
        case .proposal(let error): error.description
        case .commitOutOfRange(let commit, let last):
            "commit \(commit) is beyond the last index \(last): was the log corrupted, truncated, or lost?"
        case .conflictWithCommitted(let index, let committed):
            "entry \(index) conflicts with a committed entry (committed \(committed))"
        case .malformed(let type, let from, let defect): "malformed \(type.name) from \(from): \(defect)"
        }
    }
}
