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
    /// How long clients wait for the publication once there is a leader.
    private static let publicationPatience: Duration = .milliseconds(300)
    /// How long after its start a member waits for the versions of all others.
    private static let versionPatience: Duration = .seconds(6)

    /// The cluster version to assume until the members have agreed on one.
    private let assumed: SemanticVersion
    /// The publication has been proposed.
    private var hasPublished = false
    /// The cluster has this member's name and client URLs since this start.
    private(set) var isPublished = false
    /// Clients are served.
    private var isServing = false
    /// Clients may be served, and the driver has not been notified yet.
    private var becameReady = false
    private var isSettingVersion = false

    var isEndingDowngrade = false
    var nextDowngradeCheck: Instant
    /// The entry by which the cluster version was lowered, or a later one: see `VersionAgreement+Storage.swift`.
    var loweringSince: LogIndex?
    var nextStorageCheck: Instant

    init(assumed: SemanticVersion, now: Instant) {
        self.assumed = assumed
        nextDowngradeCheck = now
        nextStorageCheck = now
    }

    /// Requests versions, publishes, and decides on the cluster version, each when it is due.
    mutating func update(_ context: MemberContext) {
        requestVersions(context)
        publish(context)
        checkDowngrade(context)
    }

    // MARK: Versions of the members

    private func requestVersions(_ context: MemberContext) {
        // A member that has not published itself needs them to choose the form of the entry, and each member to
        // choose that of its tokens.
        let isNeeded =
            context.node.isLeader || context.applier.auth.isEnabled
            || context.leader.id != .none && !hasPublished && requestForm(context) == nil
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

    /// Proposes this member's name and client URLs, and, as the leader, the cluster version.
    private mutating func publish(_ context: MemberContext) {
        guard context.leader.id != .none, !hasPublished || needsDecision(context),
            context.applier.cluster.local != nil
        else { return }
        guard let form = requestForm(context) else { return serveUnpublished(context) }
        let deadline = context.now + context.configuration.requestTimeout
        if !hasPublished {
            hasPublished = true
            let (id, name, urls) = (
                context.localID, context.configuration.name, context.configuration.clientURLs
            )
            context.propose(own: .publish, until: deadline) { requestID in
                switch form {
                case .internalRequest:
                    ProposalKind.clusterMemberAttributesSet.entry(
                        InternalRequestEncoder.attributes(of: id, name: name, clientURLs: urls), requestID: requestID)
                case .v2:
                    V2RequestEncoder.attributes(of: id, name: name, clientURLs: urls, requestID: requestID)
                }
            }
        }
        if needsDecision(context) { decide(form, deadline, context) }
    }

    /// Clients need not wait for members whose version is unknown: until this member can publish itself, only its own
    /// list of members shows its client URLs.
    private mutating func serveUnpublished(_ context: MemberContext) {
        guard !isServing, context.startup.isCaughtUp, let since = context.leader.knownSince,
            context.now - since >= Self.publicationPatience
        else { return }
        context.log(
            .info, "serving clients before the versions of all members are known",
            ["local-member-id": "\(context.localID)"])
        serveClients()
    }

    /// Whether clients may be served since the last call.
    mutating func takeBecameReady() -> Bool {
        assert(!becameReady || isServing, "the driver would admit clients that are not served")
        assert(!isPublished || isServing, "clients are not served although the cluster knows their URLs")
        defer { becameReady = false }
        return becameReady
    }

    private mutating func serveClients() {
        if isServing { return }
        isServing = true
        becameReady = true
    }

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
            serveClients()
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
        guard context.node.isLeader, !isSettingVersion else { return false }
        guard let current = context.applier.cluster.version, current > ServerVersion.undecided else { return true }
        if context.applier.cluster.downgrade.isEnabled { return downgradeStep(context) != nil }
        return context.configuration.raisesClusterVersion && current < ServerVersion.etcd.majorMinor
    }

    private mutating func decide(_ form: RequestForm, _ deadline: Instant, _ context: MemberContext) {
        let current = context.applier.cluster.version
        let step = downgradeStep(context)
        guard let version = step ?? commonVersion(context) ?? (current == nil ? ServerVersion.undecided : nil),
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
        context.propose(own: .clusterVersion, until: deadline) { requestID in
            switch form {
            case .internalRequest:
                ProposalKind.clusterVersionSet.entry(
                    InternalRequestEncoder.clusterVersion("\(version)"), requestID: requestID)
            case .v2: V2RequestEncoder.clusterVersion("\(version)", requestID: requestID)
            }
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

    private enum RequestForm { case internalRequest, v2 }

    /// The form of the entries for attributes and version: one that the oldest member understands. Members before 3.5
    /// end at an entry of the internal request's form, those from 3.7 on at one of the v2 form; 3.5 reads both and
    /// writes the v2 form.
    private func requestForm(_ context: MemberContext) -> RequestForm? {
        if let version = context.applier.cluster.version, version > ServerVersion.undecided {
            return version < ServerVersion.withoutV2Requests ? .v2 : .internalRequest
        }
        if let common = commonVersion(context) {
            return common < ServerVersion.withoutV2Requests ? .v2 : .internalRequest
        }
        // A member cannot be reached. Those that have responded decide, once every one had the time to.
        guard context.now - context.peers.startedAt >= Self.versionPatience else { return nil }
        let known = context.applier.cluster.members.compactMap { context.peers.version(of: $0.id) }.compactMap {
            try? SemanticVersion(parsing: $0)
        }
        return known.contains { $0 < ServerVersion.withoutV2Requests } ? .v2 : .internalRequest
    }
}
