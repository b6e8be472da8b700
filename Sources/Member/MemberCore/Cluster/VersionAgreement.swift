internal import Base
internal import MartletApply
internal import MartletAuth
internal import MartletEtcdProto
internal import MartletMembership
internal import Platform

/// What this member publishes of itself, and the cluster version: the minor version that all members speak.
struct VersionAgreement {
    /// How often the leader requests the versions of all members.
    private static let roundInterval: Duration = .seconds(4)
    /// The first release that takes attributes and the cluster version without the v2 API.
    private static let firstWithoutV2: SemanticVersion = SemanticVersion(major: 3, minor: 5)

    /// The cluster version to assume until the members have agreed on one.
    private let assumed: SemanticVersion
    /// The publication has been proposed.
    private var hasPublished = false
    /// The cluster has this member's name and client URLs since this start.
    private(set) var isPublished = false
    /// Clients may be served, and the driver has not been notified yet.
    private var becameReady = false
    private var isSettingVersion = false

    var isEndingDowngrade = false
    var nextDowngradeCheck: Instant
    /// The entry by which the cluster version was lowered, or a later one: see `VersionAgreement+Storage.swift`.
    var loweringSince: LogIndex?
    /// An entry of the v2 API that a snapshot has to cover.
    var v2Entry: LogIndex = .zero
    var hasWarnedOfV2Keys: Bool = false
    var nextStorageCheck: Instant

    init(assumed: SemanticVersion, now: Instant) {
        self.assumed = assumed
        nextDowngradeCheck = now
        nextStorageCheck = now
    }

    /// Requests versions, publishes, and decides on the cluster version, each when it is due.
    mutating func update(_ context: MemberContext) {
        publish(context)
        // Before the next round, which begins at once if a member that hangs has prolonged the last one.
        if needsDecision(context) { decide(context) }
        requestVersions(context)
        checkDowngrade(context)
    }

    // MARK: Versions of the members

    private func requestVersions(_ context: MemberContext) {
        // Each member needs them to choose the form of its tokens.
        let isNeeded = context.node.isLeader || context.applier.auth.isEnabled
        guard isNeeded, context.applier.cluster.members.contains(where: { $0.id != context.localID }),
            !context.peers.isAskingVersions, context.now >= context.peers.nextVersionRound
        else { return }
        context.peers.isAskingVersions = true
        context.peers.nextVersionRound = context.now + Self.roundInterval
        context.outgoing.asksVersions = true
    }

    /// The members' responses to a request for their versions.
    func received(_ versions: [PeerVersions], _ context: MemberContext) {
        assert(context.peers.isAskingVersions, "versions that were not requested, or came twice")
        context.peers.isAskingVersions = false
        context.peers.take(versions)
        context.chooseTokenForm()
        warnOfDifferences(context)
    }

    /// Logs once for each version of a member how it may apply transactions differently.
    private func warnOfDifferences(_ context: MemberContext) {
        for member in context.applier.cluster.members where member.id != context.localID {
            guard let text = context.peers.version(of: member.id), let version = try? SemanticVersion(parsing: text)
            else { continue }
            let differences = TxnDifference.allCases.filter { $0.concerns(version) }
            guard !differences.isEmpty, context.peers.warn(about: text, of: member.id) else { continue }
            context.log(
                .warn, "a member of an older etcd release may apply transactions that others refuse; upgrade it",
                [
                    "remote-peer-id": "\(member.id)", "server-version": text,
                    "differences": differences.map(\.rawValue).joined(separator: "; "),
                ])
        }
    }

    // MARK: Publication

    /// Proposes this member's name and client URLs.
    private mutating func publish(_ context: MemberContext) {
        guard context.leader.id != .none, !hasPublished, context.applier.cluster.local != nil else { return }
        hasPublished = true
        let id = context.localID
        let name = context.configuration.name
        let urls = context.configuration.clientURLs
        let message = InternalRequestEncoder.attributes(of: id, name: name, clientURLs: urls)
        propose(.publish, .clusterMemberAttributesSet, message, context) {
            V2RequestEncoder.attributes(of: id, name: name, clientURLs: urls, requestID: $0)
        }
    }

    /// etcd 3.4 exits at an entry without the request of the v2 API, and etcd 3.7 at one that has only that. Each
    /// ignores the other's field, so the entry has both while the cluster version admits a member of 3.4.
    private func propose(
        _ proposal: RequestsAwaitingApply.OwnProposal, _ kind: ProposalKind, _ message: [UInt8],
        _ context: MemberContext, v2: (_ requestID: UInt64) -> [UInt8]
    ) {
        let needsV2 = (context.applier.cluster.version ?? ServerVersion.undecided) < Self.firstWithoutV2
        context.propose(own: proposal, until: context.now + context.configuration.requestTimeout) {
            (needsV2 ? v2($0) : []) + kind.entry(message, requestID: $0)
        }
    }

    /// Whether the member has been published since the last call.
    mutating func takeBecameReady() -> Bool { exchange(&becameReady, with: false) }

    /// An own proposal has been applied.
    mutating func applied(_ proposal: RequestsAwaitingApply.OwnProposal, _ context: MemberContext) {
        switch proposal {
        case .publish:
            let configuration = context.configuration
            context.log(
                .info, "published local member to cluster through raft",
                [
                    "local-member-id": "\(context.localID)", "cluster-id": "\(context.clusterID)",
                    "local-member-attributes": "{Name:\(configuration.name) ClientURLs:\(configuration.clientURLs)}",
                ])
            assert(hasPublished && !isPublished, "attributes that were not proposed, or were applied twice")
            isPublished = true
            context.startup = .caughtUp
            becameReady = true
            if context.applier.v2.lastEntry > .zero { nextStorageCheck = context.now }
        case .clusterVersion:
            assert(isSettingVersion, "a cluster version that was not proposed")
            isSettingVersion = false
            context.log(
                .info, "cluster version is updated",
                ["cluster-version": context.applier.cluster.version.map { "\($0)" } ?? "unknown"])
            nextStorageCheck = context.now
        case .downgradeEnd:
            assert(isEndingDowngrade, "the end of a downgrade that was not proposed")
            isEndingDowngrade = false
        case .alarm, .corruptAlarm: break
        }
    }

    /// An own proposal has expired: it is proposed again when it is due.
    mutating func expired(_ proposal: RequestsAwaitingApply.OwnProposal) {
        switch proposal {
        case .publish:
            assert(hasPublished && !isPublished, "a publication has expired that is not pending")
            hasPublished = false
        case .clusterVersion:
            assert(isSettingVersion, "a cluster version has expired that is not pending")
            isSettingVersion = false
        case .downgradeEnd:
            assert(isEndingDowngrade, "the end of a downgrade has expired that is not pending")
            isEndingDowngrade = false
        case .alarm, .corruptAlarm: break
        }
    }

    // MARK: Cluster version

    /// Whether the leader has to set the cluster version. One that has been agreed on is raised only when the operator
    /// demands it, because the older programs cannot take over then: docs/operating/migrate.md.
    private func needsDecision(_ context: MemberContext) -> Bool {
        guard context.node.isLeader, !isSettingVersion, context.applier.cluster.local != nil else { return false }
        guard let current = context.applier.cluster.version, current > ServerVersion.undecided else { return true }
        if context.applier.cluster.downgrade.isEnabled { return downgradeStep(context) != nil }
        return context.configuration.raisesClusterVersion && current < ServerVersion.etcd.majorMinor
    }

    private mutating func decide(_ context: MemberContext) {
        let current = context.applier.cluster.version
        let step = downgradeStep(context)
        // The entries of a former leader may hold a version, and a member that is being asked may yet respond.
        let lacksVersion = current == nil && context.hasAppliedOwnTerm && !context.peers.isAskingVersions
        guard let version = step ?? commonVersion(context) ?? (lacksVersion ? ServerVersion.undecided : nil),
            step != nil || current.map({ $0 < version }) ?? true
        else { return }
        assert(context.node.isLeader, "only a leader sets the cluster version")
        assert(step != nil || version <= ServerVersion.etcd, "the leader itself does not support version \(version)")
        isSettingVersion = true
        if let current {
            context.log(
                .info, "updating cluster version using raft API",
                ["from": "\(current.majorMinor)", "to": "\(version.majorMinor)"])
        } else {
            context.log(.info, "setting up initial cluster version", ["cluster-version": "\(version)"])
        }
        propose(.clusterVersion, .clusterVersionSet, InternalRequestEncoder.clusterVersion("\(version)"), context) {
            V2RequestEncoder.clusterVersion("\(version)", requestID: $0)
        }
    }

    /// The oldest version among all members, and at most that of the data directory unless it may be raised; nil while
    /// the version of a member is unknown.
    private func commonVersion(_ context: MemberContext) -> SemanticVersion? {
        var oldest = context.configuration.raisesClusterVersion ? ServerVersion.etcd.majorMinor : assumed
        for member in context.applier.cluster.members where member.id != context.localID {
            guard let text = context.peers.version(of: member.id), let version = try? SemanticVersion(parsing: text)
            else { return nil }
            oldest = min(oldest, version.majorMinor)
        }
        return oldest
    }
}
