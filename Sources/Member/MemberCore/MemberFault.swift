internal import Base
package import MartletApply
internal import MartletMembership

/// Faults that can be injected in a debug build, to show that the scenarios of the simulation detect them.
///
/// Each is a bug that a member once had, or that another implementation has had. In a release build
/// `MemberConfiguration.has(_:)` is the constant false.
package enum MemberFault: String, Sendable, CaseIterable {
    /// Records an own snapshot in the log behind a leader's newer one, and takes the last record for the newest.
    case recordOlderSnapshotLast
    /// Stops when a second leader's snapshot is durable before the first is installed.
    case installOneSnapshotOnly
    /// Treats the log's contents at a start as durable, though a sync may have failed before.
    case trustPageCache
    /// Stores the applied index only now and then, not with the effects of each entry, which are then applied again
    /// after a restart.
    case storeIndexLate
    /// Checks the permission for a change only where the client sent it, with the rights known there.
    case trustProposer
    /// Answers linearizable reads before the entries up to their read index are applied.
    case readBeforeApplied
    /// A new leader counts leases from their last grant, although a former leader has renewed them since.
    case forgetRenewals
    /// A former leader goes on revoking the leases that expire by its own clock.
    case revokeAsFormerLeader
    /// Extends a lease only when a read index has confirmed its renewal, and lets it expire meanwhile.
    case extendAfterReadIndex
    /// Acknowledges renewals for its own election timeout, and adds only its own as a grace, though others differ.
    case assumeEqualTimeouts
    /// Removes compacted history that an unfinished read needs.
    case compactPastReader
    /// Starts with the former database after a crash between the record of a leader's snapshot and its installation.
    case installHalfSnapshot
    /// Adds a member with the ID of one that was removed.
    case reuseRemovedID
    /// Judges requests by its own store from the start on, even if that is empty.
    case serveBeforeState
    /// Applies no entry before its own copy is durable.
    case waitForOwnDisk
    /// Commits the backend although the log lacks entries that are applied.
    case commitAheadOfLog
    /// Keeps all that its disk does not take in memory.
    case bufferWithoutBound
    /// Raises the NOSPACE alarm for history that only this member still holds.
    case alarmForOwnBacklog
    /// Stays the leader however slow it is.
    case leadWhileSlow
    /// Hands over and refuses clients without proof that the others do better.
    case trustSilence
    /// Steps down when its log hangs, although no other member can lead.
    case stepDownForOwnDisk
    /// A candidate's election timeout runs while it waits for its own disk.
    case timeOutDuringOwnSync
    /// Passes the checks of readiness while its log hangs.
    case readyWithHangingLog
    /// Trims the log that a fetched database needs.
    case trimBehindFetchedDatabase
    /// Forgets its transfers for priority when it ceases to lead.
    case forgetTransfers
    /// Drops the proposals that followers forward during a transfer.
    case dropForwardedProposals
    /// Applies and answers a change of the membership before the commit index that covers it is durable.
    case applyChangeBeforeSync
    /// Ends as soon as its own removal is committed, although the remaining member may not know of the commit.
    case leaveBeforeOthersKnow
    /// Gives a compaction one slice after each pause, however much is written meanwhile.
    case compactWithoutPace

    /// The corresponding fault of the applier, if it is one.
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
    /// For ``MemberFault/reuseRemovedID``.
    mutating func forgetRemoval(of member: MemberID) {
        let others = removed.filter { $0 != member }
        self = RaftCluster(id: id, localID: localID, members: members, removed: others, version: version)
    }
}
