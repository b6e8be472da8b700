internal import Base
internal import MartletApply
internal import MartletAuth
internal import MartletBackend
internal import MartletEtcdProto
internal import MartletIntegrity
internal import MartletMVCC
internal import MartletMembership
internal import Platform
internal import RaftCore
internal import SwiftProtobuf

// These methods report the member's status, alarms, member list and metrics.
extension Member {
    func answerStatus(to address: RequestToken) {
        var response = Etcdserverpb_StatusResponse()
        response.header = context.fullHeader
        response.version = "\(ServerVersion.etcd)"
        response.dbSize = Int64(context.applier.backend.expectedSizes.size)
        response.dbSizeInUse = Int64(context.applier.backend.expectedSizes.inUse)
        response.dbSizeQuota = context.configuration.quotaBytes ?? 0
        response.leader = context.node.leader.rawValue
        response.raftIndex = context.node.committed.rawValue
        response.raftTerm = context.node.term.rawValue
        response.raftAppliedIndex = context.node.applied.rawValue
        response.isLearner = context.applier.cluster.local?.isLearner ?? false
        response.storageVersion = context.storageVersion
        response.downgradeInfo.enabled = context.applier.cluster.downgrade.isEnabled
        response.downgradeInfo.targetVersion = context.applier.cluster.downgrade.targetText
        if context.node.leader == .none { response.errors.append(EtcdError.noLeader.message) }
        for alarm in alarms { response.errors.append("memberID:\(alarm.member.rawValue) alarm:\(alarm.kind.name)") }
        if !context.startup.isCaughtUp { response.errors.append(EtcdError.notCaughtUp.message) }
        if let quarantine = context.quarantine {
            response.errors.append("\(EtcdError.quarantined.message): \(quarantine.reason)")
        }
        if health.policy.refusesClients { response.errors.append(EtcdError.diskStalled.message) }
        context.answer(response, to: address)
    }

    func answerAlarms(_ request: [UInt8], to address: RequestToken) {
        do throws(EtcdError) {
            let command = try context.decode { () throws(WireError) in try AlarmCommand(request) }
            if isCommitStalled { throw .timeout }
            var response = Etcdserverpb_AlarmResponse()
            response.header = context.fullHeader
            for alarm in context.applier.alarms.all
            where command.alarm == AlarmKind.none.rawValue || command.alarm == alarm.kind.rawValue {
                response.alarms.append(
                    .with {
                        $0.memberID = alarm.member.rawValue
                        $0.alarm = Etcdserverpb_AlarmType(rawValue: Int(alarm.kind.rawValue)) ?? .none
                    })
            }
            context.answer(response, to: address)
        } catch {
            context.responses.refuse(address, error)
        }
    }

    func answerMemberList(to address: RequestToken) {
        var response = Etcdserverpb_MemberListResponse()
        response.header = context.clusterHeader
        response.members = context.listedMembers
        context.answer(response, to: address)
    }

    private var alarms: [MemberStatistics.Alarm] {
        context.applier.alarms.all.map { .init(member: $0.member, kind: .init(rawValue: Int32($0.kind.rawValue))) }
    }

    package func statistics() -> MemberStatistics {
        var metrics = context.metrics
        let store = context.applier.store
        let backend = context.applier.backend
        metrics.isLearner = context.applier.cluster.local?.isLearner ?? false
        metrics.members = context.applier.cluster.members.map {
            .init(
                id: $0.id, name: $0.name, peerURLs: $0.peerURLs, clientURLs: $0.clientURLs, isLearner: $0.isLearner)
        }
        metrics.clusterIdentity = identity.identity
        metrics.foreignMembers = identity.foreignMembers
        metrics.clusterVersion = context.applier.cluster.version.map { "\($0)" } ?? ""
        metrics.storageVersion = context.storageVersion
        metrics.isDowngrading = context.applier.cluster.downgrade.isEnabled
        metrics.leaderPriority = context.configuration.leaderPriority
        metrics.learnerLimit = context.configuration.learnerLimit
        metrics.term = context.node.term
        metrics.leader = context.node.leader
        metrics.timeWithoutLeader = metrics.hasLeader ? nil : context.leader.lostAt.map { context.now - $0 }
        metrics.committedIndex = context.node.committed
        metrics.appliedIndex = context.node.applied
        let progress: ProgressMap = context.node.status.progress
        metrics.matches = progress.ids.compactMap { id in progress[id].map { (id, $0.match) } }
        metrics.proposalsPending = context.proposals.awaitingApply.count + admission.awaitingBudget.count
        metrics.isInstallingSnapshot = snapshots.isInstalling
        metrics.isDiskFull = space.isDiskFull(at: context.now)
        addHealth(to: &metrics)
        metrics.readIndexesSlow = rounds.slowRounds
        metrics.applyChecksums = backend.applyChecksum.finished
        metrics.applyChecksumsAgreed = integrity.state.checksums.agreed
        metrics.applyChecksumComparisons = integrity.state.checksums.comparisons
        metrics.divergences = integrity.state.divergences
        metrics.revision = store.currentRevision
        metrics.compactRevision = store.compactRevision
        metrics.keys = store.publishedKeyCount
        metrics.databaseSize = Int64(backend.expectedSizes.size)
        metrics.databaseSizeInUse = Int64(backend.expectedSizes.inUse)
        metrics.quota = context.configuration.quotaBytes ?? 0
        metrics.reserve.size = context.reserveBytes
        metrics.tenants = tenantReport()
        metrics.reserve.filling = ReserveStatistics.Prefix(filling: store.ledger)
        metrics.puts = UInt64(store.counters.puts)
        metrics.deletes = UInt64(store.counters.deletes)
        metrics.ranges = UInt64(store.counters.ranges)
        metrics.txns = UInt64(store.counters.txns)
        metrics.putBytes = UInt64(store.counters.putBytes)
        metrics.compactedKeys = UInt64(store.counters.compactedRows)
        metrics.applies = applyDurations.metrics
        metrics.authRevision = context.applier.auth.revision
        metrics.isAuthEnabled = context.applier.auth.isEnabled
        metrics.hasSeenAuthentication = context.applier.auth.hasBeenEnabled
        metrics.lacksAuthentication = context.configuration.expectsAuthentication && !metrics.isAuthEnabled
        metrics.alarms = alarms
        metrics.quarantine = context.quarantine?.reason
        metrics.isDamaged = integrity.state.damage != nil
        assert(metrics.isLeader == context.node.isLeader, "the metrics show another role than raft's")
        assert(
            metrics.applyChecksumsAgreed.allSatisfy { $0.through <= context.appliedIndex },
            "members agree on entries that are not applied")
        assert(zip(metrics.members, metrics.members.dropFirst()).allSatisfy { $0.id < $1.id }, "members out of order")
        assert(
            zip(metrics.divergences, metrics.divergences.dropFirst()).allSatisfy { $0.member < $1.member },
            "a member has two divergences, or they are out of order")
        assert(
            zip(metrics.alarms, metrics.alarms.dropFirst()).allSatisfy {
                ($0.kind.rawValue, $0.member) < ($1.kind.rawValue, $1.member)
            }, "alarms out of order")
        return metrics
    }
}
