package import Base
internal import MartletEtcdProto
package import Platform

/// A client's request that the member has accepted and cannot answer yet. ``PendingRequests`` owns it while it waits.
package struct PendingRequest: Sendable {
    /// What a request waits for. Each stage belongs to one queue of the member, and `rules` says how it may end.
    package enum Stage: Sendable {
        /// The request waits until the member's state allows it; see ``MemberState``.
        case memberState(hasClientDeadline: Bool)
        /// The request waits until the member has applied the entry that created its token, or a read index.
        case token
        /// The write waits until fewer writes are in flight, or for its tenant's rate; see ``WritesAwaitingBudget``.
        case writeBudget(since: Instant)

        /// The request waits for a write to the member's own WAL, and then for a read index.
        case walWrite
        /// The request waits until a read index has been applied. Its keys may then be read until `readLimit`.
        case readIndex(readLimit: Instant)
        /// The read waits until the member's state is confirmed to be at most `limit` old.
        case recentState(limit: Duration)
        /// The read waits for its first or its next slice; see ``ReadQueue``.
        case readSlice

        /// The write waits until the entry with this request ID is applied. `isNested` says that the member has wrapped
        /// the client's transaction in another one (``NestedTxn``).
        case write(proposal: UInt64, since: Instant, isNested: Bool)
        /// The membership change waits until raft has taken it, which `isProposed` records, and it is applied.
        indirect case membershipChange(proposal: UInt64, since: Instant, answer: MembershipAnswer, isProposed: Bool)
        /// The request waits until the entry that starts or cancels a downgrade is applied.
        case downgrade(proposal: UInt64, since: Instant)

        /// The renewal waits for a lease checkpoint entry, which resets the remaining TTL stored for the lease.
        case leaseCheckpoint(proposal: UInt64, since: Instant)
        /// The renewal of an expired lease waits until the lease's revocation is applied.
        case leaseRevocation
        /// The lease request waits for the leader's response. It was forwarded when the store was at `revision`.
        case forwardedLeaseRequest(number: UInt64, revision: Int64)
        /// The lease request reached no leader before this member became one. It waits for a read index that confirms
        /// this member's leadership.
        case ownLeadership
        /// The leader has listed a lease's keys without checking any rights. The list waits for a read index, after
        /// which this member's users and roles are as new as the leader's.
        indirect case rightsToLeaseKeys(LeaseResponse)
        /// The request waits until the next list of all leases begins.
        case nextLeaseList
        /// The request waits until the list of all leases that is being built is complete.
        case leaseList
        /// The request waits until the list of a lease's keys is complete.
        case leaseKeyList

        /// The request waits for a hash of the keys.
        case hash
        /// The request for a copy or a hash of the backend file waits until that file holds everything applied.
        case checkpoint
        /// The request waits until the backend thread has opened a copy of the backend file.
        case fileCopy
        /// The request waits until a defragmentation has ended.
        case defragmentation
        /// The response to a physical compaction waits until the history is gone from the backend file.
        case compaction
        /// The request waits until its target has become the leader.
        case leadershipTransfer
        /// The request waits for the leader's decision on promoting a learner. `isSent` is false while no leader is
        /// known to which it could be sent.
        case promotion(number: UInt64, isSent: Bool)
    }

    /// The kind of response that a client gets when its membership change has been applied.
    package enum MembershipAnswer: Sendable, Equatable {
        /// The response has the member list and the new member.
        case added(MemberID)
        /// The response has only the member list.
        case changed
        /// The response has the member list, in which a learner has become a voter.
        case promoted
    }

    /// The deadline of a request that may wait for any length of time.
    package static let noDeadline: Instant = Instant(nanoseconds: .max)

    package let address: RequestToken
    package var deadline: Instant
    /// The revision of users and roles at which the client's rights were last checked, or 0 if they were not. Such
    /// revisions start at 1.
    var authorizedAt: UInt64 = 0
    /// The request's content. It is nil if neither the stage's queue nor a check of rights needs it.
    let body: ClientRequest.Body?
    /// The client, or nil if the request needs no further check of rights.
    var caller: Caller?
    package var stage: Stage

    /// Creates a request that needs no further check of rights.
    package init(_ address: RequestToken, _ stage: Stage, until deadline: Instant = noDeadline) {
        self.init(address, stage, until: deadline, body: nil, caller: nil)
    }

    init(
        _ address: RequestToken, _ stage: Stage, until deadline: Instant = noDeadline, body: ClientRequest.Body?,
        caller: Caller?
    ) {
        self.address = address
        self.stage = stage
        self.deadline = deadline
        self.body = body
        self.caller = caller
    }

    /// Whether the request concerns watches. It then has no call ID, and is answered by a message to its event loop.
    var isWatch: Bool { if case .watch? = body { true } else { false } }

    /// When the request ends if its client cancels the call.
    var cancellation: StageRules.Cancellation { isWatch ? .ignored : stage.rules.cancellation }
}

extension PendingRequest.Stage {
    /// The request ID of the entry that the request waits for, or nil if it waits for something else.
    var proposal: UInt64? {
        switch self {
        case .write(let id, _, _), .membershipChange(let id, _, _, _), .downgrade(let id, _),
            .leaseCheckpoint(let id, _):
            id
        default: nil
        }
    }

    /// Whether the request waits in ``ReadRounds``, and so until the member has applied more entries.
    var awaitsReadIndex: Bool {
        switch self {
        case .walWrite, .readIndex, .recentState, .ownLeadership, .rightsToLeaseKeys: true
        default: false
        }
    }
}
