internal import Base
internal import MartletBackend
internal import MartletIntegrity
internal import MartletMembership

// These methods turn the notices of `DataIntegrity` into log lines.
extension MemberContext {
    func log(_ notice: IntegrityNotice) {
        switch notice {
        case .diverged(let found):
            log(
                .error, "state divergence: applying the same entries gave different results",
                [
                    "local-member-id": "\(localID)", "local-member-name": configuration.name,
                    "remote-member-id": "\(found.member)", "remote-member-name": memberName(found.member),
                    "agreed-through-index": found.agreedThrough.map { "\($0)" } ?? "unknown",
                    "differs-at-index": "\(found.index)", "local-hash": "\(found.local.hash)",
                    "remote-hash": "\(found.remote.hash)",
                    "advice": "find the member that is wrong with 'etcdctl endpoint hashkv --cluster', then remove it, "
                        + "delete its data directory and add it again",
                ])
        case .settled(let member):
            log(
                .info, "state divergence settled: the member has another state, or has left the cluster",
                ["local-member-id": "\(localID)", "remote-member-id": "\(member)"])
        case .suspected(let suspect, let index):
            log(
                .error, "state divergence: a majority of the members contradicts this member's data",
                [
                    "suspect-member-id": "\(suspect)", "suspect-member-name": memberName(suspect),
                    "is-local": "\(suspect == localID)", "differs-at-index": "\(index)",
                    "advice": "remove this member, delete its data directory and add it again",
                ])
        case .quarantineBegins(let reason):
            log(
                .error, "the member's data differ from those of the other members; it serves no clients from now on",
                ["local-member-id": "\(localID)", "reason": "\(reason)"])
        case .quarantineContinues(let reason):
            log(
                .error, "the member is still in quarantine: its data differ from those of the other members",
                ["local-member-id": "\(localID)", "reason": "\(reason)"])
        case .quarantineEnds:
            log(
                .info, "the member's data are those of the other members again; it serves clients",
                ["local-member-id": "\(localID)"])
        case .damaged(let reason):
            log(
                .error, "the database file is damaged",
                [
                    "local-member-id": "\(localID)", "reason": reason,
                    "advice": "replace this member; if no other one is healthy, restore a backup, or stop it and run "
                        + "`martletutl salvage`",
                ])
        case .quarantineForDamageBegins:
            log(
                .error, "the member serves no clients while its database is damaged and another member is healthy",
                ["local-member-id": "\(localID)"])
        case .quarantineForDamageEnds:
            log(
                .warn, "the member serves clients again: its database has been replaced, or no other member is healthy",
                ["local-member-id": "\(localID)"])
        case .fetchesDatabase(let members):
            log(
                .info, "fetching the database of a member that is right",
                ["local-member-id": "\(localID)", "members": "\(members)"])
        case .cannotResynchronise(let reason):
            log(
                .warn, "cannot resynchronise; only a Martlet gives its database to another member, no etcd does",
                ["local-member-id": "\(localID)", "reason": reason])
        case .comparison(let result): log(result)
        }
    }

    private func log(_ result: IntegrityNotice.Comparison) {
        switch result {
        case .timedOut(let stage):
            log(
                .warn, "gave up a comparison of the members' data: no answer in time",
                ["local-member-id": "\(localID)", "stage": stage])
        case .peersCompared(let count):
            log(.info, "finished peer corruption check", ["number-of-peers-checked": "\(count)"])
        case .compactionCompared(let revision):
            log(
                .info, "finished compaction hash check",
                ["number-of-hashes-checked": "1", "revision": "\(revision)"])
        case .noCommonCompaction:
            log(
                .info, "finished compaction hash check",
                ["number-of-hashes-checked": "0", "reason": "no compaction was recorded by all members"])
        case .differs(let finding):
            log(
                .warn, "found a member whose data differ",
                ["member-id": "\(finding.member)", "reason": finding.reason, "is-proven": "\(finding.isProven)"])
        case .peerQuarantined(let member):
            log(.warn, "the member whose data differ serves no clients any more", ["member-id": "\(member)"])
        case .peerConfirmed(let member):
            log(.info, "the member's data are those of a majority after all", ["member-id": "\(member)"])
        }
    }
}
