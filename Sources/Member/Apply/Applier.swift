internal import Base
public import MartletAuth
public import MartletBackend
internal import MartletEtcdProto
public import MartletMVCC
public import MartletMembership
public import RaftCore

/// Applies committed entries in order and each at most once: the same log produces the same state on every member.
///
/// An entry's effects and its index reach the backend file in the same commit, so after a restart the entries up to the
/// backend's consistent index are skipped.
///
/// One thread owns the applier and its store. The applier does not apply configuration changes.
public final class Applier {
    public let store: KeyValueStore
    public var backend: BufferedBackend { store.backend }
    /// The membership, including published attributes and the cluster version.
    public var cluster: RaftCluster
    public internal(set) var alarms: AlarmStore
    public var auth: AuthStore
    /// The form of the simple tokens that logins return. It is not part of the replicated state, so members may differ
    /// in it.
    public var tokenForm: SimpleTokens.Form = .ownIndex
    package var v2: V2Usage = V2Usage()
    /// The member raises the quota in these limits by its reserve, which may come and go with the tenants.
    public var limits: ApplyLimits
    let hashPassword: PasswordHash?
    /// The number of applied requests for each kind and result, since the caller last emptied this list.
    public var finished: [AppliedRequests] = []
    /// The progress of a transaction whose compares take more than one call of `apply`.
    private var comparing: (index: LogIndex, evaluation: CompareEvaluation)?
    /// The partial result of an entry whose write takes more than one call of `apply`.
    private var writing: AppliedEntry?
    #if DEBUG
        /// A fault to inject, for the simulation.
        package var fault: ApplyFault?
    #endif

    /// - Parameter hashPassword: hashes the clear-text passwords that members before 3.5 logged. Without this function
    ///   such an entry cannot be applied.
    public init(
        _ store: KeyValueStore, cluster: RaftCluster, limits: ApplyLimits = ApplyLimits(),
        hashPassword: PasswordHash? = nil
    ) throws(StoreError) {
        self.store = store
        self.cluster = cluster
        self.limits = limits
        self.hashPassword = hashPassword
        // Read the downgrade state from the backend, because `cluster` lacks it if it was read from a v2 store
        // snapshot.
        do throws(MembershipError) { try self.cluster.recoverDowngrade(from: store.backend) } catch {
            throw .backend(.malformedRow(bucket: "cluster", key: Array("downgrade".utf8), reason: "\(error)"))
        }
        alarms = try AlarmStore(store.backend)
        auth = try AuthStore(store.backend)
    }

    /// Applies an entry of type `.normal`. The reads for its response have no time limit.
    /// - Parameters:
    ///   - header: the header of this member's responses; the revision is filled in.
    ///   - out: the encoded response is appended.
    public func apply(
        _ entry: Entry, header: ResponseHeader, into out: inout [UInt8]
    ) throws(ApplyError) -> AppliedEntry {
        var budget = ReadBudget(units: .max)
        return try apply(entry, header: header, &budget, isAwaited: { _ in true }, into: &out)
    }

    /// Applies an entry of type `.normal`, and reads no more than `budget` allows. If the budget runs out before the
    /// entry's changes are complete, call this method again with the same entry. If it runs out while the response is
    /// being read, the result contains the remaining reads.
    /// - Parameter isAwaited: whether a client waits for the response to the request with this ID. If not, nothing is
    ///   read for the response.
    public func apply(
        _ entry: Entry, header: ResponseHeader, _ budget: inout ReadBudget, isAwaited: (UInt64) -> Bool,
        into out: inout [UInt8]
    ) throws(ApplyError) -> AppliedEntry {
        precondition(entry.type == .normal, "entry \(entry.index) is a configuration change")
        guard entry.index > backend.consistentIndex else { return .nothing }
        backend.beginChecksumming(of: entry.index) { [store] in
            [store.currentRevision, store.compactRevision, Int64(store.liveKeyCount)]
        }
        let applied =
            entry.data.isEmpty ? .nothing : try execute(entry, header: header, &budget, isAwaited, into: &out)
        backend.endChecksumming()
        if !applied.isUnfinished, !has(.storeIndexLate) || entry.index.rawValue % 8 == 0 {
            backend.setConsistentIndex(entry.index, term: entry.term)
        }
        return applied
    }

    private func execute(
        _ entry: Entry, header: ResponseHeader, _ budget: inout ReadBudget, _ isAwaited: (UInt64) -> Bool,
        into out: inout [UInt8]
    ) throws(ApplyError) -> AppliedEntry {
        let request: InternalRequest
        do throws(WireError) { request = try InternalRequest(entry.data) } catch {
            // Members up to 3.5 log requests of the v2 API bare, not wrapped in an `InternalRaftRequest`.
            guard let legacy = try? V2Request(entry.data, at: entry.data.indices), !legacy.method.isEmpty else {
                throw .malformed(index: entry.index, error)
            }
            apply(legacy, at: entry.index)
            return AppliedEntry(requestID: legacy.id, outcome: .none)
        }
        switch request.body {
        case .none: return AppliedEntry(requestID: request.id, outcome: .none)
        case .unknown(let field): throw .unknownRequest(index: entry.index, field: field)
        case .legacy(let range):
            do throws(WireError) { apply(try V2Request(entry.data, at: range), at: entry.index) } catch {
                throw .malformed(index: entry.index, error)
            }
            return AppliedEntry(requestID: request.id, outcome: .none)
        case .request(let kind, let range):
            if hashPassword == nil, let change = AuthRequest.Kind(kind),
                (try? AuthRequest(change, entry.data, at: range))?.holdsClearPassword == true
            {
                throw .noPasswordHash(index: entry.index)
            }
            return try execute(request, kind, entry, at: range, header: header, &budget, isAwaited, into: &out)
        }
    }

    private func execute(
        _ request: InternalRequest, _ kind: InternalRequest.Kind, _ entry: Entry, at range: Range<Int>,
        header: ResponseHeader, _ budget: inout ReadBudget, _ isAwaited: (UInt64) -> Bool, into out: inout [UInt8]
    ) throws(ApplyError) -> AppliedEntry {
        var applied = writing.take() ?? AppliedEntry(requestID: request.id, outcome: .none)
        let start = out.count
        do throws(StoreError) {
            var hasResponse: Bool = true
            if !store.isWriting {
                if alarms.contains(.corrupt), kind.isRefusedWhenCorrupt { throw .rejected(.corrupt) }
                if auth.isEnabled, !has(.trustProposer) { try authorize(request, kind, in: entry.data, at: range) }
            }
            if store.isWriting {
                applied.reads = try store.continueWrite(&budget, into: &out)
            } else if let change = AuthRequest.Kind(kind) {
                try changeAuth(change, entry, at: range)
                appendHeader(header, to: &out)
            } else if kind == .authenticate {
                try authenticate(entry, at: range, header: header, into: &out)
            } else if kind.isForKeys {
                try access(kind, entry, at: range, header: header, &budget, isAwaited, into: &out, &applied)
            } else if kind == .leaseRevoke {
                try revokeLease(entry.data, at: range, header: header, &budget, into: &out, &applied)
            } else {
                hasResponse = try dispatch(kind, in: entry.data, at: range, header: header, into: &out, &applied)
            }
            if hasResponse { applied.outcome = .response(start..<out.count) }
        } catch {
            out.removeSubrange(start...)
            switch error {
            case .rejected(let error): applied.outcome = .failure(error)
            // A malformed request fails alike on every member, so their states stay equal and none has to stop.
            case .malformed(let error):
                applied.outcome = .failure(EtcdError(.internal, "malformed request: \(error)"))
            case .backend(.damaged) where !store.isInsideTransaction && !store.isWriting:
                applied.outcome = .failure(.damagedPage)
                applied.isSkipped = true
            case .backend(let error): throw .backend(index: entry.index, error)
            }
        }
        if store.isWriting {
            writing = applied
            applied.isUnfinished = true
        }
        if applied.exceedsQuota, case .response = applied.outcome {
            out.removeSubrange(start...)
            applied.reads = nil
            applied.outcome = .failure(.noSpace)
        }
        if !applied.isUnfinished { count(kind, applied.outcome) }
        return applied
    }

    private func count(_ kind: InternalRequest.Kind, _ outcome: AppliedEntry.Outcome) {
        let succeeded = if case .failure = outcome { false } else { true }
        if let known = finished.firstIndex(where: { $0.kind == kind && $0.succeeded == succeeded }) {
            finished[known].count += 1
        } else {
            finished.append(AppliedRequests(kind: kind, succeeded: succeeded, count: 1))
        }
    }

    /// Executes a request that reads or changes keys.
    private func access(
        _ kind: InternalRequest.Kind, _ entry: Entry, at range: Range<Int>, header: ResponseHeader,
        _ budget: inout ReadBudget, _ isAwaited: (UInt64) -> Bool, into out: inout [UInt8],
        _ applied: inout AppliedEntry
    ) throws(StoreError) {
        let bytes = entry.data
        switch kind {
        case .put:
            var command = try decoding { () throws(WireError) in try PutCommand(bytes, at: range) }
            try checkSpace(QuotaCost.put(command), &applied)
            if command.returnsPrevious { command.returnsPrevious = isAwaited(applied.requestID) }
            try store.put(command, in: bytes, header: header, into: &out)
        case .deleteRange:
            var command = try decoding { () throws(WireError) in try DeleteRangeCommand(bytes, at: range) }
            if command.returnsPrevious { command.returnsPrevious = isAwaited(applied.requestID) }
            let bytes = openingRangeEnds(command.form, bytes) { command.openEmptyRangeEnd($0) }
            applied.reads = try store.beginDeleteRange(command, in: bytes, header: header, &budget, into: &out)
        case .txn:
            var command = try decoding { () throws(WireError) in try TxnCommand(bytes, at: range) }
            let bytes = openingRangeEnds(command.form, bytes) { command.openEmptyRangeEnds($0) }
            let cost = QuotaCost.txn(command)
            if cost > 0 { try checkSpace(cost, &applied) }
            let evaluation = try compare(command, in: bytes, entry.index, &budget, &applied)
            if applied.isUnfinished { return }
            applied.reads = try store.beginTxn(
                command, in: bytes, header: header, after: evaluation, isAwaited: isAwaited(applied.requestID), &budget,
                into: &out)
        default:
            let command = try decoding { () throws(WireError) in try RangeCommand(bytes, at: range) }
            guard isAwaited(applied.requestID) else { return }
            applied.reads = try store.beginRange(command, in: bytes, header: header, &budget, into: &out)
        }
    }

    /// Evaluates those compares of a transaction that cover key ranges. Pauses when `budget` is spent.
    private func compare(
        _ command: TxnCommand, in bytes: [UInt8], _ index: LogIndex, _ budget: inout ReadBudget,
        _ applied: inout AppliedEntry
    ) throws(StoreError) -> CompareEvaluation? {
        let earlier = comparing?.index == index ? comparing?.evaluation : nil
        comparing = nil
        guard var evaluation = earlier ?? store.beginCompares(command, in: bytes) else { return nil }
        while try !evaluation.step(in: store, &budget) {
            guard budget.isSpent else { continue }
            comparing = (index, evaluation)
            applied.isUnfinished = true
            return nil
        }
        return evaluation
    }

    /// Executes the remaining kinds of request: compactions, lease grants and lease checkpoints, alarms, and cluster
    /// attributes.
    /// - Returns: whether there is a response.
    private func dispatch(
        _ kind: InternalRequest.Kind, in bytes: [UInt8], at range: Range<Int>, header: ResponseHeader,
        into out: inout [UInt8], _ applied: inout AppliedEntry
    ) throws(StoreError) -> Bool {
        switch kind {
        case .range, .put, .deleteRange, .txn, .leaseRevoke: preconditionFailure("a request for keys")
        case .compaction:
            let command = try decoding { () throws(WireError) in try CompactionCommand(bytes, at: range) }
            try store.compact(command.revision)
            applied.waitsForCompaction = command.isPhysical
            appendHeader(header, to: &out)
        case .leaseGrant: try grantLease(bytes, at: range, header: header, into: &out, &applied)
        case .leaseCheckpoint: try checkpointLeases(bytes, at: range, header: header, into: &out, &applied)
        case .alarm: try changeAlarms(bytes, at: range, header: header, into: &out)
        case .clusterVersionSet:
            let former = cluster.version
            try applyUpdate(decoding { () throws(WireError) in try ClusterAttributeUpdate(version: bytes, at: range) })
            if let former, let version = cluster.version, version < former { applied.loweredClusterVersion = former }
        case .clusterMemberAttributesSet:
            try applyUpdate(
                decoding { () throws(WireError) in try ClusterAttributeUpdate(attributes: bytes, at: range) })
        case .downgradeInfoSet: try setDowngrade(bytes, at: range)
        case .authenticate, .authEnable, .authDisable, .authUserAdd, .authUserDelete, .authUserChangePassword,
            .authUserGrantRole, .authUserRevokeRole, .authRoleAdd, .authRoleDelete, .authRoleGrantPermission,
            .authRoleRevokePermission:
            preconditionFailure("a request of the Auth service")
        case .authStatus, .authUserGet, .authUserList, .authRoleList, .authRoleGet, .downgradeVersionTest:
            // These requests change nothing: they are auth reads that other members have logged, or a downgrade test.
            return false
        }
        return !kind.hasNoResponse
    }

    /// Interprets a `range_end` that is present but empty according to the cluster version, so that all members agree.
    /// etcd 3.4 to 3.6 read it as "to the end", 3.7 as "this key". No etcd logs such an entry, but older versions of
    /// Martlet did (docs/internals/compatibility.md).
    private func openingRangeEnds(_ form: WireForm, _ bytes: [UInt8], _ open: (Range<Int>) -> Void) -> [UInt8] {
        guard form != .canonical, let version = cluster.version, version < SemanticVersion(major: 3, minor: 7) else {
            return bytes
        }
        open(bytes.count..<bytes.count + 1)
        return bytes + [0]
    }

    /// Checks a write against the NOSPACE alarm, which refuses it on every member, and against this member's own quota,
    /// which only changes the response.
    func checkSpace(_ cost: Int, _ applied: inout AppliedEntry) throws(StoreError) {
        if alarms.contains(.noSpace) { throw .rejected(.noSpace) }
        if !QuotaCost.isAvailable(cost, size: store.bytesForQuota, quota: limits.quotaBytes) {
            applied.exceedsQuota = true
        }
    }

    /// Appends `header` to `out`, with its revision set to the store's current revision.
    func appendHeader(_ header: ResponseHeader, to out: inout [UInt8]) {
        var header = header
        header.revision = store.currentRevision
        header.append(to: &out)
    }

    func decoding<Command>(_ body: () throws(WireError) -> Command) throws(StoreError) -> Command {
        do throws(WireError) { return try body() } catch { throw .malformed(error) }
    }
}

extension InternalRequest.Kind {
    /// Whether requests of this kind are refused while a CORRUPT alarm is raised.
    var isRefusedWhenCorrupt: Bool {
        switch self {
        case .range, .put, .deleteRange, .txn, .compaction, .leaseGrant, .leaseRevoke: true
        default: false
        }
    }

    var isForKeys: Bool {
        switch self {
        case .range, .put, .deleteRange, .txn: true
        default: false
        }
    }

    var hasNoResponse: Bool {
        switch self {
        case .clusterVersionSet, .clusterMemberAttributesSet, .downgradeInfoSet: true
        default: false
        }
    }
}

/// The limits for applying entries on this member.
public struct ApplyLimits: Sendable {
    /// The largest file the backend may have, in bytes; 0 or less for no limit.
    public var quotaBytes: Int64
    /// The minimum TTL of a lease in seconds. A shorter TTL is raised to this value.
    public var minimumLeaseTTL: Int64
    /// Whether lease checkpoints are written to the backend even when the cluster version is below 3.6.
    public var persistsLeaseCheckpoints: Bool

    public init(quotaBytes: Int64 = 2 << 30, minimumLeaseTTL: Int64 = 2, persistsLeaseCheckpoints: Bool = false) {
        self.quotaBytes = quotaBytes
        self.minimumLeaseTTL = minimumLeaseTTL
        self.persistsLeaseCheckpoints = persistsLeaseCheckpoints
    }
}
