internal import Base
internal import MartletApply
internal import MartletBackend
internal import MartletEtcdProto
package import MartletMVCC
internal import MartletTenancy
internal import Platform

/// Implements the reserve of `--quota-policy`. Near the quota, the member counts the space that each tenant or key
/// prefix uses, slows a tenant that fills the store with history, and the leader compacts early. Above the quota, the
/// member refuses only the writers whose data keep growing (``ReserveShares``). None of this state is replicated.
struct QuotaReserve {
    /// Below this percentage of the quota, the member stops counting the space per key prefix. It is well below the
    /// percentage at which counting starts. The next two constants are percentages of the quota too.
    private static let ledgerEnd: Int = 70
    private static let compactionStart: Int = 90
    private static let compactionGoal: Int = 75
    /// Below this percentage of the quota, the member forgets how much each writer has added above the quota. The
    /// margin keeps a store that hovers at its quota from resetting those amounts.
    private static let reserveExit: Int = 95
    /// The size of one step of the scan that counts the space per key prefix, a few milliseconds of work; see
    /// `KeyValueStore.scanRows(limit:isFetched:)`.
    private static let scanSlice: Int = 2000
    private static let logInterval: Duration = .seconds(60)
    /// A slowed tenant may write so much a second that the space below the quota would last for this many seconds. It
    /// may always write `slowestRate`, which keeps the leases and elections of a large Kubernetes cluster going.
    private static let slowedSeconds: Int = 600
    private static let slowestRate: Int = 256 << 10
    /// A tenant counts as writing for this long after its last put.
    private static let writingPeriod: Duration = .seconds(30)
    /// The approximate bytes that a row takes besides its key and value.
    private static let rowOverhead: Int = 64

    private let quota: Int
    private let size: Int
    private var shares: ReserveShares
    /// The store's revision, sampled once a second, back to the first sample that is older than `shortestHistory`.
    private var samples: [(at: Instant, revision: Int64)] = []
    /// The number of leases when the quota was reached. Space above the quota is shared out by key prefix, and all
    /// further leases together count as one prefix.
    private var leasesAtMark: Int?
    private var nextSample: Instant
    private var nextCompaction: Instant
    private var nextRefusalLine: Instant
    /// The key prefix that the last "nearly full" warning blamed, and the earliest time for the next such warning.
    private var named: (prefix: [UInt8]?, until: Instant)?
    /// The progress of loading from disk the rows that are next counted towards their key prefixes.
    var rows: ReadJob.Rows = .unchecked

    /// Returns nil unless the configuration has a quota and a reserve.
    init?(_ configuration: MemberConfiguration, byDefault: Bool, now: Instant) {
        size = Int(configuration.reserveBytes(byDefault: byDefault))
        guard let quota = configuration.quotaBytes, size > 0 else { return nil }
        self.quota = Int(quota)
        shares = ReserveShares(size: size)
        nextSample = now
        nextCompaction = now
        nextRefusalLine = now
    }

    /// Returns whether the store has passed its quota under a reserve, and has not come back below it.
    static func isInUse(_ context: MemberContext) -> Bool {
        (try? context.applier.backend.get(MartletKey.reserveMarks, in: .martlet)) != nil
    }

    private func percent(_ share: Int) -> Int { quota / 100 * share }

    // MARK: Changes

    /// Refuses a write above the quota if its writer has used up its share of the extra space there, the reserve. A
    /// write that would exceed the whole reserve is left to the NOSPACE alarm.
    mutating func check(
        _ kind: ProposalKind, _ message: [UInt8], from client: ClientKey, _ context: MemberContext
    ) throws(EtcdError) {
        let store: KeyValueStore = context.applier.store
        // Start tracking connections before the quota is reached. Above it, new connections get less space, and
        // well-behaved writers must not count as new.
        if store.ledger != nil { shares.note(client, at: context.now) }
        guard let bound = kind.costBound(message), store.bytesForQuota + Int(bound) >= quota else { return }
        var cost: Int = Int(try context.decode { () throws(WireError) in try kind.cost(message) })
        guard cost > 0, store.bytesForQuota + cost >= quota else { return }
        enter(context)
        let used: Int = max(0, store.bytesForQuota - quota)
        var worst = ReserveShares.Verdict.admitted
        var culprit: [UInt8]?
        var held: Int = 0
        if kind == .leaseGrant {
            held = max(0, store.leaseCount - (leasesAtMark ?? store.leaseCount)) * QuotaCost.lease
            worst = shares.judge(.lease, held: held + cost, used: used)
        }
        for put in try context.decode({ () throws(WireError) in try kind.puts(in: message) }) {
            let change: ReserveShares.Change = Self.change(by: put, in: message, store)
            if put.ignoresValue { cost += change.length }
            let prefix: [UInt8] = store.ledgerPrefix(of: message.span.bytes.extracting(put.key))
            // Until the space per key prefix has been counted, it is unknown which prefix is filling the store. A
            // client that creates a key must therefore retry.
            guard store.ledger?.isMarked == true || change.growth != nil else { throw .retryElsewhere }
            let growth: Int = store.ledger.flatMap { $0.isMarked ? $0.account(of: prefix).growth : nil } ?? 0
            let verdict: ReserveShares.Verdict = shares.judge(change, held: growth + cost, used: used)
            held = max(held, growth)
            if verdict > worst {
                worst = verdict
                culprit = prefix
            }
        }
        if worst == .admitted { return }
        if worst == .needsConnection, shares.charge(client, cost, held: held, used: used, at: context.now) { return }
        noteRefusal(of: culprit, context)
        throw .noSpace
    }

    private static func change(by put: PutCommand, in message: [UInt8], _ store: KeyValueStore) -> ReserveShares.Change
    {
        let former: Int? = store.size(of: message.span.bytes.extracting(put.key)).map { $0 - put.key.count }
        let length: Int = put.ignoresValue ? former ?? 0 : put.value.count
        return ReserveShares.Change(length: length, growth: former.map { length - $0 })
    }

    private mutating func enter(_ context: MemberContext) {
        let store: KeyValueStore = context.applier.store
        guard store.ledger?.isComplete == true, store.ledger?.isMarked == false else { return }
        let used: Int = store.bytesForQuota
        store.ledger?.mark(above: max(0, used - quota), of: used)
        if let record = try? context.applier.backend.get(MartletKey.reserveMarks, in: .martlet) {
            store.ledger?.restoreMarks(from: record, limit: size)
        }
        let leases: [UInt8] = (try? context.applier.backend.get(MartletKey.reserveLeases, in: .martlet)) ?? []
        leasesAtMark = UInt32(String(decoding: leases, as: UTF8.self)).map { Int($0) } ?? store.leaseCount
        storeMarks(context)
        context.log(.warn, "the quota is reached: writers that grow are refused, all others go on", fields(context))
    }

    /// Stores in the backend how much space each key prefix used when the quota was reached. This cannot be recomputed
    /// after a compaction, because the rows no longer show that a key has grown or replaced another.
    private func storeMarks(_ context: MemberContext) {
        let store = context.applier.store
        let backend = context.applier.backend
        let marks: [UInt8]? = store.ledger.flatMap { $0.isMarked ? $0.encodedMarks : nil }
        guard marks != (try? backend.get(MartletKey.reserveMarks, in: .martlet)) else { return }
        if let marks {
            backend.put(MartletKey.reserveMarks, marks, in: .martlet)
            backend.put(MartletKey.reserveLeases, Array(String(leasesAtMark ?? store.leaseCount).utf8), in: .martlet)
        } else if store.bytesForQuota < percent(Self.reserveExit) {
            for key in [MartletKey.reserveMarks, MartletKey.reserveLeases] { backend.delete(key, in: .martlet) }
        }
    }

    private mutating func noteRefusal(of prefix: [UInt8]?, _ context: MemberContext) {
        context.metrics.reserve.refusals += 1
        if let tenant = prefix.flatMap({ context.applier.store.tenants.owner(of: $0) }) {
            context.tenants[tenant.name]?.refusedForSpace += 1
        }
        guard context.now >= nextRefusalLine else { return }
        nextRefusalLine = context.now + Self.logInterval
        context.log(
            .warn, "refused a write above the quota: its writer has no share of the reserve left",
            [
                "prefix": prefix.map(ReserveStatistics.text) ?? "(a lease)",
                "refusals": "\(context.metrics.reserve.refusals)",
            ])
    }

    // MARK: Ledger

    fileprivate func beginLedger(of store: KeyValueStore) {
        guard store.ledger == nil, store.bytesForQuota >= percent(Int(MemberLimits.scarceQuotaPercent)) else { return }
        // The rows of a damaged file cannot all be counted.
        guard store.backend.committedVersion.damage == nil else { return }
        store.ledger = SpaceLedger(stepBytes: min(quota, size) / 1024, tenants: store.tenants)
    }

    /// Runs a step of the scan that counts the space per key prefix. The member calls this in each iteration of its
    /// loop.
    /// - Returns: The rows that another thread has to load from disk for the next step.
    mutating func scan(_ context: MemberContext) -> ScanPrefetch? {
        let store: KeyValueStore = context.applier.store
        beginLedger(of: store)
        guard store.hasRowsToScan else { return nil }
        do throws(StoreError) { try store.scanRows(limit: Self.scanSlice, isFetched: rows == .fetched) } catch {
            _ = context.clientError(error)
            store.ledger = nil
        }
        guard rows != .requested else { return nil }
        let fetch: ScanPrefetch? = store.rowsToFetch(limit: Self.scanSlice)
        rows = fetch == nil ? .unchecked : .missing
        return fetch
    }

    mutating func rowsFetched() { if rows == .requested { rows = .fetched } }

    func hasWork(_ context: MemberContext) -> Bool { rows == .unchecked && context.applier.store.hasRowsToScan }

    /// Once a second, samples the store's revision, checks its size against the quota, and compacts early if needed.
    /// The member calls this once a tick.
    mutating func tick(_ context: MemberContext) {
        guard context.now >= nextSample else { return }
        nextSample = context.now + .seconds(1)
        let store: KeyValueStore = context.applier.store
        samples.append((context.now, store.currentRevision))
        let oldest: Int? = samples.lastIndex { context.now - $0.at >= context.configuration.shortestHistory }
        samples.removeFirst(oldest ?? 0)
        shares.age(at: context.now)
        report(context)
        if oldest != nil { compact(through: samples[0].revision, context) }
    }

    private mutating func report(_ context: MemberContext) {
        let store: KeyValueStore = context.applier.store
        let used: Int = store.bytesForQuota
        if used >= quota { enter(context) }
        if used < percent(Self.reserveExit), store.ledger?.isMarked == true {
            store.ledger?.isMarked = false
            context.log(.info, "there is room below the quota again", fields(context))
        }
        storeMarks(context)
        if used < percent(Self.ledgerEnd) {
            store.ledger = nil
            named = nil
        }
        guard store.ledger?.isComplete == true, named.map({ context.now >= $0.until }) ?? true else { return }
        let filling: [UInt8]? = store.ledger?.fastestGrowingPrefix.prefix
        if named == nil || named?.prefix != filling { context.log(.warn, "the store is nearly full", fields(context)) }
        named = (filling, context.now + Self.logInterval)
    }

    private func fields(_ context: MemberContext) -> KeyValuePairs<String, String> {
        let filling: ReserveStatistics.Prefix? = ReserveStatistics.Prefix(filling: context.applier.store.ledger)
        return [
            "live-bytes": "\(context.applier.store.bytesForQuota)", "quota-bytes": "\(quota)",
            "reserve-bytes": "\(size)", "filling-prefix": filling?.name ?? "",
            "filling-prefix-bytes": "\(filling?.bytes ?? 0)",
        ]
    }

    // MARK: History

    /// Returns the bytes a second to which a tenant is slowed, or nil if it is not. It is while the store is nearly
    /// full and the tenant's history takes more than an eighth of the quota. An early compaction would instead cost all
    /// tenants their history.
    func slowedRate(of tenant: Tenant, in store: KeyValueStore) -> Int? {
        guard store.ledger?.isComplete == true, store.bytesForQuota >= percent(Int(MemberLimits.scarceQuotaPercent)),
            let stored = store.ledger?.account(of: tenant.prefix).bytes, stored > quota / 8
        else { return nil }
        let live: RangeSize = store.size(of: tenant)
        guard stored - live.bytes - live.keys * Self.rowOverhead > quota / 8 else { return nil }
        return max(Self.slowestRate, (quota - store.bytesForQuota) / Self.slowedSeconds)
    }

    /// Returns the bytes in use from which the leader compacts early. While a slowed tenant is writing, the compaction
    /// waits for as long as no writer has to be refused, which gives the cluster's own retention time to free the
    /// space.
    private func compactionThreshold(_ context: MemberContext) -> Int {
        let isSlowing: Bool = context.tenants.all.contains { account in
            account.lastPut.map { context.now - $0 < Self.writingPeriod } == true
                && slowedRate(of: account.tenant, in: context.applier.store) != nil
        }
        return isSlowing ? quota + size / 8 : percent(Self.compactionStart)
    }

    /// Proposes a compaction of the oldest history, if the store is nearly full and that frees enough space.
    private mutating func compact(through newest: Int64, _ context: MemberContext) {
        let store: KeyValueStore = context.applier.store
        let used: Int = store.bytesForQuota
        // The store's size is meaningless until the last compaction has reached the file.
        guard context.node.isLeader, used >= percent(Self.compactionStart), context.now >= nextCompaction,
            store.removedRevision == store.compactRevision, used >= compactionThreshold(context),
            let found = store.ledger?.compaction(freeing: used - percent(Self.compactionGoal), through: newest)
        else { return }
        // A compaction reads all rows, so it must free enough to be worthwhile. Above the quota that threshold falls,
        // so that the compaction happens before a well-behaved writer is refused.
        let much: Int = used < quota ? quota / 16 : min(quota / 16, (quota + size - used) / 32)
        var request: [UInt8] = []
        Wire.appendVarintField(1, UInt64(found.revision), to: &request)
        guard found.bytes >= much, context.proposeAsLeader([(.compaction, request)]) != nil else { return }
        nextCompaction = context.now + context.configuration.electionTimeout * 2
        context.metrics.reserve.compactions += 1
        context.log(
            .warn, "compacting early: old revisions fill a store that is nearly full",
            [
                "revision": "\(found.revision)", "current-rev": "\(store.currentRevision)",
                "history-bytes": "\(found.bytes)", "live-bytes": "\(used)", "quota-bytes": "\(quota)",
            ])
    }
}

extension MemberConfiguration {
    /// Returns whether a backend file of this length may be so near the quota that ``scan(_:sizes:)`` has to count its
    /// space per key prefix.
    package func mayScan(fileBytes: Int64) -> Bool {
        hasReserve == true && quotaBytes.map { fileBytes >= $0 / 100 * Int64(MemberLimits.scarceQuotaPercent) } ?? false
    }

    /// Counts the space per key prefix in a nearly full store before the member starts. The member can then tell from
    /// its first write on which writers to refuse. This call blocks.
    /// - Parameter sizes: The sizes of the store's rows. Without them the rows are read again.
    package func scan(_ store: KeyValueStore, sizes: RowSizes?) throws(StoreError) {
        QuotaReserve(self, byDefault: !store.tenants.isEmpty, now: Instant(nanoseconds: 0))?.beginLedger(of: store)
        if let sizes { store.scanRows(sizes) }
        while store.hasRowsToScan { try store.scanRows(limit: MemberLimits.readsPerIteration) }
    }
}
