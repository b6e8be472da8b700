package import MartletMemberCore
package import MartletWatch
package import RaftCore

/// A known bug that can be injected into the members, to show that the scenarios find it. Only `DEBUG` builds can
/// inject bugs.
package enum SeededBug: Hashable, Sendable, CustomStringConvertible {
    case raft(SeededFault)
    case member(MemberFault)
    case watch(WatchFault)

    /// The bugs that the cluster simulation must find. Some bugs are left to the separate simulations of raft and of
    /// watches. A complete member never changes several voters at once, and hardly ever reaches the state that triggers
    /// the other omitted bugs.
    package static let all: [SeededBug] = {
        let raft = SeededFault.allCases.filter {
            ![.ignoreOutgoingVoters, .manyPendingConfChanges, .changeManyVotersAtOnce].contains($0)
        }
        let watches = WatchFault.allCases.filter { $0 != .beginTooEarly }
        return raft.map(Self.raft) + MemberFault.allCases.map(member) + watches.map(watch)
    }()

    package var name: String {
        switch self {
        case .raft(let fault): fault.rawValue
        case .member(let fault): fault.rawValue
        case .watch(let fault): fault.rawValue
        }
    }

    package var description: String { name }

    /// The names of the scenarios that are run to find this bug.
    package var scenarios: [String] {
        switch self {
        case .raft(.readWithoutQuorum), .raft(.readBeforeTermCommit): ["partitions", "networks"]
        case .raft(.commitOlderTerm): ["reigns"]
        case .raft(.countOwnUndurable), .raft(.requestVotesBeforeDurable), .raft(.voteBeforeDurable):
            ["elections"]
        case .raft: ["crashes", "partitions", "snapshots", "networks"]
        case .member(.trustProposer): ["permissions"]
        case .member(.serveBeforeState): ["strangers"]
        case .member(.reuseRemovedID): ["replacements"]
        case .member(.trustFollowersCheck): ["rivals"]
        case .member(.applyChangeBeforeSync), .member(.leaveBeforeOthersKnow): ["pairs"]
        case .member(.forgetRenewals), .member(.revokeAsFormerLeader): ["leases"]
        case .member(.assumeEqualTimeouts): ["holders"]
        case .member(.extendAfterReadIndex): ["renewals"]
        case .member(.compactPastReader), .member(.installHalfSnapshot): ["interruptions"]
        case .member(.recordOlderSnapshotLast), .member(.installOneSnapshotOnly): ["snapshots"]
        case .member(.waitForOwnDisk), .member(.commitAheadOfLog), .member(.bufferWithoutBound),
            .member(.alarmForOwnBacklog), .member(.leadWhileSlow), .member(.readyWithHangingLog):
            ["sicknesses"]
        case .member(.trustSilence), .member(.stepDownForOwnDisk), .member(.timeOutDuringOwnSync): ["delays"]
        case .member(.compactWithoutPace): ["flood"]
        case .member(.ignoreGrowthInFlight): ["tenants"]
        case .member(.chooseIdentityAlone): ["upgrades"]
        case .member(.trimBehindFetchedDatabase): ["corruptions"]
        case .member(.forgetTransfers), .member(.dropForwardedProposals): ["priorities"]
        case .member: ["crashes", "disks", "snapshots"]
        case .watch: ["networks", "snapshots", "partitions"]
        }
    }

    #if DEBUG
        package static let areAvailable = true

        func inject(into configuration: inout MemberConfiguration) {
            switch self {
            case .raft(let fault): configuration.raftFault = fault
            case .member(let fault): configuration.fault = fault
            case .watch: break
            }
        }

        func inject(into limits: inout WatchLimits) { if case .watch(let fault) = self { limits.fault = fault } }
    #else
        package static let areAvailable = false

        func inject(into configuration: inout MemberConfiguration) {}
        func inject(into limits: inout WatchLimits) {}
    #endif
}
