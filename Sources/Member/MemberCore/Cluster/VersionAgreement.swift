internal import Base
internal import MartletApply
internal import MartletAuth
internal import MartletEtcdProto
internal import MartletMembership
internal import Platform

/// Publishes this member's name and client URLs, and negotiates the cluster version: the minor version that all members
/// support. The member calls `update` in each iteration.
struct VersionAgreement {
    /// How often the leader requests the versions of all members.
    private static let roundInterval: Duration = .seconds(4)
    /// The first release of etcd that accepts member attributes and the cluster version without the v2 API.
    private static let firstWithoutV2: SemanticVersion = SemanticVersion(major: 3, minor: 5)

    /// The cluster version to assume until the members have agreed on one.
    private let assumed: SemanticVersion
    /// Whether this member has proposed the entry that publishes its name and client URLs.
    private var hasPublished = false
    /// Whether the cluster has applied this member's name and client URLs since this start.
    private(set) var isPublished = false
    /// Whether the member has become ready for clients and the loop that runs the member has not been notified yet.
    private var becameReady = false
    private var isSettingVersion = false

    var isEndingDowngrade = false
    var nextDowngradeCheck: Instant
    /// The index of the entry that lowered the cluster version, or of a later entry. The storage version is lowered
    /// only once a snapshot covers this index.
    var loweringSince: LogIndex?
    /// The index of a v2 API entry that a snapshot has to cover, or zero if there is none.
    var v2Entry: LogIndex = .zero
    var hasWarnedOfV2Keys: Bool = false
    var nextStorageCheck: Instant

    init(assumed: SemanticVersion, now: Instant) {
        self.assumed = assumed
        nextDowngradeCheck = now
        nextStorageCheck = now
    }

    /// Does whichever of these is due: publish this member's name and URLs, set the cluster version, and ask the peers
    /// for their versions.
    mutating func update(_ context: MemberContext) {
        publish(context)
        // Decide on the cluster version before asking the peers for their versions again. If a hanging member has
        // delayed the last answers, the next request is due at once.
        if needsDecision(context) { decide(context) }
        requestVersions(context)
        checkDowngrade(context)
    }

    // MARK: Versions of the members

    private func requestVersions(_ context: MemberContext) {
        // With authentication on, every member needs the peers' versions to issue simple tokens that all of them
        // accept. At cluster version 3.4, it needs them to decide whether a password is logged in clear text.
        let isNeeded = context.node.isLeader || context.applier.auth.isEnabled || context.hasClusterVersion34
        guard isNeeded, context.applier.cluster.members.contains(where: { $0.id != context.localID }),
            !context.peers.isAskingVersions, context.now >= context.peers.nextVersionRound
        else { return }
        context.peers.isAskingVersions = true
        context.peers.nextVersionRound = context.now + Self.roundInterval
        context.outgoing.asksVersions = true
    }

    /// Handles a peer that has become reachable, and may have restarted as another program. At cluster version 3.4 the
    /// versions are requested at once, because the next password must not be logged for the former program.
    func peerBecameReachable(_ context: MemberContext) {
        if context.hasClusterVersion34 { context.peers.nextVersionRound = context.now }
    }

    /// Records the members' responses to a request for their versions.
    func received(_ versions: [PeerVersions], _ context: MemberContext) {
        assert(context.peers.isAskingVersions, "versions that were not requested, or came twice")
        context.peers.isAskingVersions = false
        context.peers.take(versions)
        context.chooseTokenForm()
        warnOfDifferences(context)
    }

    /// Warns, once per member and version, if that version of etcd may apply transactions differently.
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

    /// Proposes this member's attributes or the cluster version. etcd 3.4 exits at an entry without a v2 request, and
    /// etcd 3.7 exits at one with only a v2 request. While the cluster version allows a 3.4 member, the entry therefore
    /// has the request in both its v2 and its v3 form. Each release ignores the form that it does not use.
    private func propose(
        _ proposal: RequestsAwaitingApply.OwnProposal, _ kind: ProposalKind, _ message: [UInt8],
        _ context: MemberContext, v2: (_ requestID: UInt64) -> [UInt8]
    ) {
        let needsV2 = (context.applier.cluster.version ?? ServerVersion.undecided) < Self.firstWithoutV2
        context.propose(own: proposal, until: context.now + context.configuration.requestTimeout) {
            (needsV2 ? v2($0) : []) + kind.entry(message, requestID: $0)
        }
    }

    /// Returns whether the entry with this member's name and client URLs has been applied since the last call.
    mutating func takeBecameReady() -> Bool { exchange(&becameReady, with: false) }

    /// Handles one of the member's own proposals after it has been applied.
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

    /// Handles the expiry of one of the member's own proposals, so that it is proposed again when it is due.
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

    /// Returns whether the leader has to set the cluster version. An agreed version is raised only at the operator's
    /// request, because older binaries cannot take over afterwards (docs/operating/migrate.md).
    private func needsDecision(_ context: MemberContext) -> Bool {
        guard context.node.isLeader, !isSettingVersion, context.applier.cluster.local != nil else { return false }
        guard let current = context.applier.cluster.version, current > ServerVersion.undecided else { return true }
        if context.applier.cluster.downgrade.isEnabled { return downgradeStep(context) != nil }
        return context.configuration.raisesClusterVersion && current < ServerVersion.etcd.majorMinor
    }

    private mutating func decide(_ context: MemberContext) {
        let current = context.applier.cluster.version
        let step = downgradeStep(context)
        // Fall back to the placeholder version 3.0 only as a last resort. A former leader's entries may still set a
        // version, and a peer may still report its own.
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

    /// Returns the oldest version among all members, or nil while the version of a member is unknown. Without
    /// `--raise-cluster-version` the result is at most the version of this member's data directory.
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
