/// Says which of the common duties apply to a request in one stage of waiting. Every request also ends at its deadline
/// and when the member stops, so those two duties need no rule.
struct StageRules {
    /// How a client's rights are checked again when its request has waited.
    enum RightsCheck {
        /// No check is needed, because the request's first check is still to come, the apply rules check it, or the
        /// response shows nothing that the client could not see when it was last checked.
        case notNeeded
        /// The client's credentials are recognised again, as etcd does after a read index.
        case credentials
        /// The client keeps its identity unless its own user has changed, and that user's rights are checked.
        case user
    }

    /// When a request ends after its client has cancelled the call.
    enum Cancellation {
        /// The request goes on. Its work cannot be taken back, as with a proposal, or its wait is short.
        case ignored
        /// The request ends and leaves its queue at once.
        case atOnce
        /// The request ends when its turn comes. Its queue holds its bytes until then, and so it must still count
        /// against the limits of the member and of its client.
        case atItsTurn
    }

    var rights: RightsCheck = .notNeeded
    var cancellation: Cancellation = .ignored
    /// Whether costly work follows the wait. Such work does not begin after the deadline.
    var precedesWork: Bool = false
    /// Whether the request may go on waiting in a quarantined member, because its response depends on no stored key.
    var outlastsQuarantine: Bool = false
}

extension PendingRequest.Stage {
    /// The rules for this stage. The switch has no default, so that a new stage cannot be left out.
    @inline(__always) var rules: StageRules {
        switch self {
        case .memberState: StageRules(cancellation: .atOnce, outlastsQuarantine: true)
        case .token: StageRules()
        case .writeBudget: StageRules(cancellation: .atOnce, precedesWork: true)

        case .walWrite: StageRules()
        case .readIndex, .recentState: StageRules(rights: .credentials)
        case .readSlice: StageRules(rights: .user, cancellation: .atItsTurn, precedesWork: true)

        case .write: StageRules()
        case .membershipChange, .downgrade: StageRules(outlastsQuarantine: true)

        case .leaseCheckpoint, .leaseRevocation, .forwardedLeaseRequest: StageRules()
        case .ownLeadership: StageRules(rights: .user)
        // `LeaseKeyLists` checks the right to each key that the leader has listed.
        case .rightsToLeaseKeys: StageRules()
        case .nextLeaseList: StageRules(rights: .user, cancellation: .atOnce, precedesWork: true)
        case .leaseList, .leaseKeyList: StageRules(cancellation: .atOnce)

        // An operator compares the hashes of a quarantined member with those of the others.
        case .hash: StageRules(rights: .user, cancellation: .atOnce, outlastsQuarantine: true)
        case .checkpoint: StageRules(rights: .user)
        case .fileCopy: StageRules(rights: .user, outlastsQuarantine: true)
        case .compaction: StageRules()
        case .defragmentation, .leadershipTransfer, .promotion: StageRules(outlastsQuarantine: true)
        }
    }
}
