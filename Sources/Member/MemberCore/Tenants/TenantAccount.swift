internal import Base
internal import MartletMVCC
internal import MartletTenancy
internal import MartletUsage
internal import Platform

/// What one member knows about one tenant's use of its limits.
struct TenantAccount {
    /// The effect that a write can have on a tenant's size.
    struct Growth {
        /// The kinds of growth, from the one that a full tenant needs most.
        enum Kind: Comparable {
            /// The write grows values by at most `smallBytes`. Kubernetes, for example, adds a timestamp to an object
            /// before it deletes it.
            case smallUpdate
            /// The write also creates keys of at most `smallBytes` with a lease. They are locks, elections and
            /// registrations, without which a program that has restarted could not clean up.
            case smallLeasedKey
            case other
        }

        static let smallBytes: Int = 1024

        var bytes: Int
        var kind: Kind
    }

    /// The totals from which the reported rates are computed.
    private struct Totals {
        var puts: Int = 0
        var putBytes: Int = 0
        var reads: Int = 0
    }

    private(set) var tenant: Tenant
    /// The rate that applied to the tenant's last write, or nil if it had none.
    var rateLimit: RateLimit?
    var refusedForSpace: Int = 0
    var refusedForRate: Int = 0
    private(set) var lastPut: Instant?
    /// The tenant is no larger than this. While that leaves room, its size need not be looked up.
    private var sizeBound: Int = 0
    /// The size from which the allowance for small updates counts, if the tenant was far above its limit when that was
    /// set. It falls as the tenant shrinks.
    private var inheritedSize: Int = 0
    private var totals = Totals()
    /// The totals at the last two calls of `sample`.
    private var samples: (older: Totals, newer: Totals) = (Totals(), Totals())

    init(_ tenant: Tenant, in store: KeyValueStore, at now: Instant) {
        self.tenant = tenant
        define(tenant, in: store, at: now)
        inheritSize()
    }

    /// Takes over the tenant's new definition, or a new store.
    mutating func define(_ tenant: Tenant, in store: KeyValueStore, at now: Instant) {
        let former: Tenant = exchange(&self.tenant, with: tenant)
        sizeBound = store.size(of: tenant).bytes
        if former.prefix != tenant.prefix || former.maxBytes != tenant.maxBytes { inheritSize() }
        setRate(tenant.writeRate, at: now)
    }

    private mutating func inheritSize() {
        // A tenant within the allowance gets no new one, or each restart of the member would let it grow.
        inheritedSize = tenant.maxBytes.map { sizeBound > $0 + Self.allowance(above: $0) ? sizeBound : 0 } ?? 0
    }

    mutating func setRate(_ rate: Int?, at now: Instant) {
        guard let rate else { return rateLimit = nil }
        if rateLimit == nil { rateLimit = RateLimit(rate: rate, at: now) } else { rateLimit?.rate = rate }
    }

    // MARK: Space

    /// The bytes above a limit that small updates may use.
    private static func allowance(above limit: Int) -> Int { max(limit / 16, 64 << 10) }

    /// Returns whether the tenant's limit leaves room for a write.
    /// - Parameter inFlight: The growth by this member's writes that are not applied yet.
    mutating func admits(_ growth: Growth, inFlight: Int, in store: KeyValueStore) -> Bool {
        guard let limit = tenant.maxBytes, growth.bytes > 0, sizeBound + inFlight + growth.bytes > limit else {
            return true
        }
        sizeBound = store.size(of: tenant).bytes
        inheritedSize = min(inheritedSize, sizeBound)
        let size: Int = sizeBound + inFlight + growth.bytes
        let base: Int = max(limit, inheritedSize)
        switch growth.kind {
        case .smallUpdate: return size <= base + Self.allowance(above: limit)
        // Kubernetes' events have leases too. They leave half of the allowance to updates, and the longer a key is, the
        // more room it leaves for the tiny keys of locks.
        case .smallLeasedKey: return size <= max(limit, base + Self.allowance(above: limit) / 2 - 16 * growth.bytes)
        case .other: return size <= limit
        }
    }

    // MARK: Counting

    /// Records the puts of one applied entry.
    /// - Parameter members: The number of members that may admit the tenant's writes.
    mutating func applied(_ puts: TenantPuts, members: Int, at now: Instant) {
        totals.puts += puts.count
        totals.putBytes += puts.bytes
        sizeBound += puts.bytes
        lastPut = now
        rateLimit?.charge(puts.bytes, members: members, at: now)
    }

    mutating func countRead() { totals.reads += 1 }

    /// Begins a new period for the reported rates, which cover this period and the one before.
    mutating func sample() { samples = (samples.newer, totals) }

    /// Returns the tenant's figures, apart from those that other components know.
    /// - Parameter period: The time since the last call of `sample` but one.
    func usage(in store: KeyValueStore, over period: Duration) -> TenantReport.Usage {
        func rate(of total: (Totals) -> Int) -> Double {
            Double(total(totals) - total(samples.older)) / max(period.inSeconds, 1)
        }
        let size: RangeSize = store.size(of: tenant)
        var usage = TenantReport.Usage(tenant)
        usage.keys = size.keys
        usage.bytes = size.bytes
        usage.leases = store.leaseCount(of: tenant)
        usage.puts = totals.puts
        usage.putBytes = totals.putBytes
        usage.reads = totals.reads
        usage.putsPerSecond = rate(of: \.puts)
        usage.putBytesPerSecond = rate(of: \.putBytes)
        usage.readsPerSecond = rate(of: \.reads)
        usage.refusedForSpace = refusedForSpace
        usage.refusedForRate = refusedForRate
        return usage
    }
}
