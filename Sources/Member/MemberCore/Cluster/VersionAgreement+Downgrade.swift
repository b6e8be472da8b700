internal import Base
internal import MartletApply
internal import MartletEtcdProto
internal import MartletMembership
internal import Platform

// A downgrade lowers the cluster version by one minor version. An operator requests it, log entries begin and end it,
// and the leader carries it out (docs/internals/compatibility.md).
extension VersionAgreement {
    /// The oldest possible target of a downgrade. Older binaries exit when they find a downgrade's entries in the log.
    private static let oldestTarget = SemanticVersion(major: 3, minor: 5)

    private enum DowngradeAction {
        static let validate: UInt64 = 0
        static let enable: UInt64 = 1
        static let cancel: UInt64 = 2
    }

    /// Checks that a `DowngradeRequest` is well-formed. Whether it suits the cluster's version is checked later, after
    /// a read index, by `downgrade`.
    static func checkDowngrade(_ message: [UInt8], _ context: MemberContext) throws(EtcdError) {
        let (action, version) = try decodeDowngrade(message, context)
        switch action {
        case DowngradeAction.validate, DowngradeAction.enable: _ = try target(version)
        case DowngradeAction.cancel: break
        default: throw .unknownMethod
        }
    }

    private static func target(_ text: String) throws(EtcdError) -> SemanticVersion {
        do { return try SemanticVersion(downgradeTarget: text) } catch { throw .wrongDowngradeVersionFormat }
    }

    private static func decodeDowngrade(
        _ message: [UInt8], _ context: MemberContext
    ) throws(EtcdError) -> (action: UInt64, version: String) {
        try context.decode { () throws(WireError) in
            let request = try WireMessage(message)
            return (try request.unsigned(1), try request.text(2))
        }
    }

    /// Validates, begins or cancels a downgrade, once the read index that the request waited for has been applied.
    func downgrade(
        _ message: [UInt8], to address: RequestToken, _ deadline: Instant, _ context: MemberContext
    ) throws(EtcdError) {
        // Validate the request again. If it had to wait for a permission check, it was not validated on arrival.
        try Self.checkDowngrade(message, context)
        let (action, text) = try Self.decodeDowngrade(message, context)
        let isInProgress = context.applier.cluster.downgrade.isEnabled
        if action == DowngradeAction.cancel {
            // As in etcd since 3.6: it is no error to cancel a downgrade that was never begun.
            guard isInProgress else { return answerDowngrade(to: address, context) }
            return proposeDowngrade(.none, for: address, deadline, context)
        }
        guard let current = context.applier.cluster.version else { throw .clusterVersionUnavailable }
        let target = try Self.target(text)
        guard target >= Self.oldestTarget, target == current.downgradeTarget else { throw .invalidDowngradeTarget }
        assert(target < current, "a downgrade from \(current) leads to \(target)")
        guard !isInProgress else { throw .downgradeInProgress }
        guard action == DowngradeAction.enable else { return answerDowngrade(to: address, context) }
        proposeDowngrade(DowngradeInfo(isEnabled: true, targetText: "\(target)"), for: address, deadline, context)
    }

    private func proposeDowngrade(
        _ info: DowngradeInfo, for address: RequestToken, _ deadline: Instant, _ context: MemberContext
    ) {
        let id = context.ids.next()
        context.proposals.queue(Self.downgradeEntry(info, requestID: id, context), id)
        context.awaitApply(PendingRequest(address, .downgrade(proposal: id, since: context.now), until: deadline))
    }

    private static func downgradeEntry(_ info: DowngradeInfo, requestID: UInt64, _ context: MemberContext) -> [UInt8] {
        assert(info.isEnabled != context.applier.cluster.downgrade.isEnabled, "the downgrade has begun or ended before")
        assert(!info.isEnabled || info.target != nil, "members cannot decode the target \(info.targetText)")
        let message = InternalRequestEncoder.downgrade(enabled: info.isEnabled, target: info.targetText)
        return ProposalKind.downgradeInfoSet.entry(message, requestID: requestID)
    }

    func answerDowngrade(to address: RequestToken, _ context: MemberContext) {
        var response = Etcdserverpb_DowngradeResponse()
        response.header = context.fullHeader
        response.version = context.applier.cluster.version.map { "\($0.major).\($0.minor)" } ?? ""
        context.answer(response, to: address)
    }

    // MARK: The leader's part

    /// Returns the version to which the leader should lower the cluster version now. It is nil if no downgrade is in
    /// progress, the target is reached, or a member is too old or has not responded.
    func downgradeStep(_ context: MemberContext) -> SemanticVersion? {
        let cluster = context.applier.cluster
        guard let target = cluster.downgrade.target, target >= Self.oldestTarget,
            target == cluster.version?.downgradeTarget
        else { return nil }
        for member in cluster.members where member.id != context.localID {
            guard let version = serverVersion(of: member.id, context), version >= target else { return nil }
        }
        return target
    }

    /// Proposes the end of the downgrade once all members run the target version.
    mutating func checkDowngrade(_ context: MemberContext) {
        guard let interval = context.configuration.downgradeCheckInterval, context.node.isLeader,
            context.now >= nextDowngradeCheck
        else { return }
        nextDowngradeCheck = context.now + interval
        let cluster = context.applier.cluster
        guard !isEndingDowngrade, let target = cluster.downgrade.target, ServerVersion.etcd.majorMinor == target,
            cluster.members.allSatisfy({
                $0.id == context.localID || serverVersion(of: $0.id, context) == target
            })
        else { return }
        context.log(.info, "the cluster has been downgraded", ["cluster-version": "\(target)"])
        context.propose(own: .downgradeEnd, until: context.requestLimit) {
            Self.downgradeEntry(.none, requestID: $0, context)
        }
        isEndingDowngrade = true
    }

    private func serverVersion(of id: MemberID, _ context: MemberContext) -> SemanticVersion? {
        context.peers.version(of: id).flatMap { try? SemanticVersion(parsing: $0) }?.majorMinor
    }
}
