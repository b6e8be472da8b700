package import MartletTenancy

/// The report of `martletctl tenant list`: the tenants that one member knows, and what each of them uses.
package struct TenantReport: Sendable, Equatable {
    package static let path: String = "/martlet/v1/tenants"
    /// The share of its `maxBytes` from which a tenant counts as near its limit.
    package static let nearLimit: Double = 0.8

    /// What one tenant uses. Rates are averages over the last few seconds.
    package struct Usage: Sendable, Equatable {
        package var tenant: Tenant

        // All members have the same values for these figures, apart from their lag.

        package var keys: Int = 0
        /// The size of the tenant's keys and their current values, which `Tenant.maxBytes` limits.
        package var bytes: Int = 0
        /// The number of leases that have a key under the prefix.
        package var leases: Int = 0
        package var putsPerSecond: Double = 0
        /// The bytes of keys and values that the cluster puts in a second, which `Tenant.writeRate` limits.
        package var putBytesPerSecond: Double = 0
        /// Whether the tenant's writes are slowed because its history fills a store that is nearly full.
        package var isSlowed: Bool = false

        // These figures are one member's. Totals count from the member's start.

        package var puts: Int = 0
        package var putBytes: Int = 0
        package var reads: Int = 0
        package var readsPerSecond: Double = 0
        package var watches: Int = 0
        /// The bytes of watch responses that the member has sent for the tenant's watches.
        package var eventBytes: Int = 0
        /// The number of writes that wait for their turn or for the tenant's rate.
        package var waitingWrites: Int = 0
        /// The number of writes that were refused at the tenant's own limit, or above the quota.
        package var refusedForSpace: Int = 0
        /// The number of writes that were refused because too many waited, or whose deadline passed while they waited.
        package var refusedForRate: Int = 0

        package init(_ tenant: Tenant) { self.tenant = tenant }
    }

    /// The tenants, ascending by name.
    package var tenants: [Usage] = []
    /// The definitions that do not count. Only root may see them.
    package var ignored: [TenantTable.IgnoredDefinition] = []
    /// Whether the member compacts by a retention of its own (`--auto-compaction-retention`).
    package var hasRetention: Bool = false

    package init() {}
}
