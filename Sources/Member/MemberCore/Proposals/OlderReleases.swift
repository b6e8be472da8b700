internal import MartletApply
internal import MartletAuth
internal import MartletEtcdProto
internal import MartletMVCC
internal import MartletMembership

// These methods keep a cluster with older etcd members consistent. Those members apply some transactions that newer
// releases refuse (docs/internals/compatibility.md).
extension MemberContext {
    /// Returns whether a client's transaction must be wrapped in an outer one. Up to etcd 3.6, only that makes every
    /// member check its ranges for compacted or future revisions.
    /// - Throws: The error for the client if older members would apply what this one refuses.
    func mustNest(_ txn: [UInt8]) throws(EtcdError) -> Bool {
        let mayDropRanges =
            applier.cluster.members.count > 1
            && applier.cluster.version.map { $0 < TxnDifference.consistentRanges } ?? true
        let isFull = applier.alarms.contains(.noSpace)
        guard mayDropRanges || isFull else { return false }
        let command = try decode { () throws(WireError) in try TxnCommand(txn) }
        let isNested = mayDropRanges && command.readsRevisions
        // Refuse nested puts here, because older etcd members would apply them despite the NOSPACE alarm.
        if isFull, isNested || command.depth > 1, QuotaCost.txn(command) > 0 { throw .noSpace }
        return isNested
    }

    /// Chooses which log index a simple token carries, so that all other members accept the token. This changed in etcd
    /// 3.5.3.
    func chooseTokenForm() {
        // Only the versions of etcd members matter, because every Martlet also accepts the older form of simple tokens.
        let oldest = applier.cluster.members.filter { !peers.isMartlet($0.id) }
            .compactMap { peers.version(of: $0.id).flatMap { try? SemanticVersion(parsing: $0) } }.min()
        let isNew = oldest.map { $0 >= SemanticVersion(major: 3, minor: 5, patch: 3) } ?? false
        applier.tokenForm = isNew ? .previousIndex : .ownIndex
    }

    /// Refuses alarms of unknown types: members of etcd before 3.6 crash on them, and again at each start.
    func checkAlarm(_ request: [UInt8]) throws(EtcdError) {
        guard applier.cluster.version.map({ $0 < SemanticVersion(major: 3, minor: 6) }) ?? true else { return }
        let command = try decode { () throws(WireError) in try AlarmCommand(request) }
        guard command.action != .activate || (0...2).contains(command.alarm) else {
            throw EtcdError(.invalidArgument, "etcdserver: unknown alarm type \(command.alarm)")
        }
    }
}
