internal import Base
package import MartletApply
internal import MartletMembership

/// A bug that a debug build can inject into the member, to show that the simulation's scenarios detect it.
///
/// Each case is a bug that this or another implementation once had. In a release build `MemberConfiguration.has(_:)` is
/// the constant false.
package enum MemberFault: String, Sendable, CaseIterable {
    /// The member writes its own snapshot record to the WAL after a leader's newer one, and then assumes that the last
    /// record is the newest.
    case recordOlderSnapshotLast
    /// The member stops when a second snapshot from a leader is durable before the first is installed.
    case installOneSnapshotOnly
    /// The member treats the WAL's contents at start-up as durable, although an earlier sync may have failed.
    case trustPageCache
    /// The member stores the applied index only now and then, not with each entry's changes, so it applies entries
    /// again after a restart.
    case storeIndexLate
    /// Only the member that received a write checks its permission, against the rights that it knows.
    case trustProposer
    /// The member answers linearizable reads before it has applied the entries up to their read index.
    case readBeforeApplied
    /// A new leader counts leases from their last grant, although a former leader has renewed them since.
    case forgetRenewals
    /// A former leader keeps revoking the leases that expire by its own clock.
    case revokeAsFormerLeader
    /// The leader extends a lease only once a read index has confirmed the renewal, and lets it expire meanwhile.
    case extendAfterReadIndex
    /// The member ignores that other members may have different election timeouts. It uses its own both for how long it
    /// trusts its leadership and for how much it extends client leases as a new leader.
    case assumeEqualTimeouts
    /// A compaction removes history that an unfinished read needs.
    case compactPastReader
    /// The member starts with its old database after a crash between recording a leader's snapshot and installing it.
    case installHalfSnapshot
    /// The cluster accepts a new member with the ID of a removed one.
    case reuseRemovedID
    /// The member checks requests against its own store as soon as it starts, even if that store is empty.
    case serveBeforeState
    /// The member applies no entry before that entry is durable in its own WAL.
    case waitForOwnDisk
    /// The member commits the backend although the WAL lacks entries that are applied.
    case commitAheadOfLog
    /// The member buffers in memory, without a limit, everything that its disk has not written.
    case bufferWithoutBound
    /// The member raises the NOSPACE alarm for compacted history that the other members have already removed.
    case alarmForOwnBacklog
    /// The leader keeps its leadership however slow it is.
    case leadWhileSlow
    /// The member transfers leadership and refuses clients without evidence that the others are healthier.
    case trustSilence
    /// The leader steps down when its WAL hangs, although no other member can lead.
    case stepDownForOwnDisk
    /// A candidate's election timeout runs while it waits for its own disk.
    case timeOutDuringOwnSync
    /// The member passes the readiness checks while its WAL hangs.
    case readyWithHangingLog
    /// The member trims the log entries that it needs to bring a database copied from a peer up to date.
    case trimBehindFetchedDatabase
    /// The member forgets its earlier transfers for `--leader-priority`, and so their backoff, when it stops leading.
    case forgetTransfers
    /// The leader drops the proposals that followers forward during a leadership transfer.
    case dropForwardedProposals
    /// The member applies and answers a membership change before the commit index that covers it is durable.
    case applyChangeBeforeSync
    /// The member stops as soon as its own removal is committed, although the remaining member may not know that.
    case leaveBeforeOthersKnow
    /// The leader does not check a membership change that a follower has checked.
    case trustFollowersCheck
    /// A compaction removes only one batch after each pause, however much is written meanwhile.
    case compactWithoutPace
    /// The member checks a tenant's limit against its applied size alone, without the writes that it has in flight.
    case ignoreGrowthInFlight
    /// The leader of a cluster without an identity chooses one without the agreement of the other members.
    case chooseIdentityAlone

    /// The matching fault for the `Applier`, which applies committed entries, or nil if this fault does not concern it.
    package var inApplier: ApplyFault? {
        switch self {
        case .storeIndexLate: .storeIndexLate
        case .trustProposer: .trustProposer
        default: nil
        }
    }
}

extension MemberConfiguration {
    @inline(__always) package func has(_ fault: MemberFault) -> Bool {
        #if DEBUG
            self.fault == fault
        #else
            false
        #endif
    }
}

extension RaftCluster {
    /// Forgets that `member` was removed, to inject ``MemberFault/reuseRemovedID``.
    mutating func forgetRemoval(of member: MemberID) {
        let others = removed.filter { $0 != member }
        self = RaftCluster(id: id, localID: localID, members: members, removed: others, version: version)
    }
}
