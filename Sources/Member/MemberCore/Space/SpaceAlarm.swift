internal import Base
internal import MartletApply
internal import MartletBackend
internal import MartletEtcdProto
internal import MartletMVCC
internal import MartletMembership
internal import Platform
internal import RaftCore

/// Guards the space for the member's data: enforces the quota, raises and clears the NOSPACE alarm, and tracks whether
/// the disk is full.
struct SpaceAlarm {
    private var disk = DiskSpace()
    /// Whether a proposal that raises or clears this member's alarm is pending.
    private var isChanging = false

    func isDiskFull(at now: Instant) -> Bool { disk.isFull(at: now) }

    /// Whether the disk is full, or the quota nearly used up.
    func isScarce(_ context: MemberContext) -> Bool {
        let quota: Int64 = context.configuration.quotaBytes ?? .max
        return disk.isFull(at: context.now)
            || context.applier.backend.liveBytes >= quota / 100 * MemberLimits.scarceQuotaPercent
    }

    /// Refuses a write that would take the backend over its quota, and raises the alarm that makes every member refuse
    /// such writes. On a full disk it refuses any write that needs space, to leave room for deletions. That rule does
    /// not apply while a quorum has space.
    mutating func check(
        _ kind: ProposalKind, _ message: [UInt8], _ context: MemberContext
    ) throws(EtcdError) {
        guard let bound = kind.costBound(message) else { return }
        if disk.isFull(at: context.now), !context.health.quorum.hasSpace || Self.isInEveryQuorum(context) {
            let cost = try context.decode { () throws(WireError) in try kind.cost(message) }
            if cost > 0 { throw .noSpace }
        }
        guard let quota = context.alarmBytes else { return }
        let size = Int64(context.applier.store.bytesForQuota)
        // Usually even an upper bound of the write's size fits into the quota, so the request need not be decoded.
        if size + bound < quota { return }
        let cost = try context.decode { () throws(WireError) in try kind.cost(message) }
        assert(cost <= bound, "a request costs \(cost), above its bound of \(bound): it could exceed the quota")
        // A transaction that only deletes costs nothing and is always allowed, because it is how clients free space.
        if cost == 0 || size + cost < quota { return }
        raise(context)
        throw .noSpace
    }

    private static func isInEveryQuorum(_ context: MemberContext) -> Bool {
        context.confState.voters.count < 3 && context.confState.voters.contains(context.localID)
    }

    /// Proposes the NOSPACE alarm, unless this member has yet to remove compacted history. It may be slow, catching up
    /// or unable to write, while the others still have room. The alarm would stop writes on all members.
    mutating func raise(_ context: MemberContext) {
        let store = context.applier.store
        guard store.removedRevision == store.compactRevision || context.configuration.has(.alarmForOwnBacklog) else {
            return
        }
        guard !isChanging, !context.applier.alarms.contains(.noSpace, of: context.localID) else { return }
        context.log(.warn, "raising the NOSPACE alarm", Self.fields(context))
        propose(raised: true, context)
    }

    /// Clears this member's NOSPACE alarm once usage is clearly below the quota again, so that no operator has to.
    mutating func clear(_ context: MemberContext) {
        if context.configuration.has(.alarmForOwnBacklog),
            context.applier.backend.liveBytes > context.configuration.quotaBytes ?? .max
        {
            return raise(context)
        }
        guard context.configuration.clearsNoSpaceAlarm, !isChanging, context.leader.id != .none,
            context.applier.alarms.contains(.noSpace, of: context.localID)
        else { return }
        if let quota = context.alarmBytes,
            Int64(context.applier.backend.liveBytes) > quota / 100 * MemberLimits.clearedQuotaPercent
        {
            return
        }
        context.log(.info, "clearing the NOSPACE alarm: there is space again", Self.fields(context))
        propose(raised: false, context)
    }

    private mutating func propose(raised: Bool, _ context: MemberContext) {
        assert(!isChanging, "two proposals would change the alarm, in an unknown order")
        isChanging = true
        let request = InternalRequestEncoder.noSpaceAlarm(of: context.localID, raised: raised)
        // The entry carries no user identity. Permissions are checked only for alarms from clients, before they are
        // proposed.
        context.propose(own: .alarm, until: context.now + context.configuration.requestTimeout) {
            ProposalKind.alarm.entry(request, requestID: $0)
        }
    }

    /// Records that the pending alarm proposal has been applied or has expired.
    mutating func proposalEnded() {
        assert(isChanging, "a proposal has ended that was not pending")
        isChanging = false
    }

    mutating func takeTurnOfLog(at now: Instant) -> Bool { disk.takeTurnOfLog(at: now) }

    /// Records that a thread could not write because the disk is full. The thread retries the write.
    mutating func writeRefused(_ error: MemberError, _ context: MemberContext) {
        assert(error.kind == .noSpace, "more space does not help: \(error)")
        guard disk.refused(at: context.now) else { return }
        context.log(
            .error, "the disk is full: reads go on, puts are refused unless a quorum has space",
            ["data-dir": context.configuration.dataDirectory, "error": "\(error)"])
    }

    private static func fields(_ context: MemberContext) -> KeyValuePairs<String, String> {
        [
            "live-bytes": "\(context.applier.backend.liveBytes)",
            "quota-bytes": context.configuration.quotaBytes.map { "\($0)" } ?? "none",
        ]
    }
}
