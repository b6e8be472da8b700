internal import MartletAdmission
internal import MartletMVCC
internal import MartletTenancy
internal import Platform

/// The accounts of all tenants at one member. The member calls `follow` when the store's table may have changed, and
/// `tick` once a tick. See docs/internals/tenants.md.
struct TenantAccounts {
    /// The member does not learn when a connection ends, so it forgets all of them when it knows this many.
    private static let knownClients: Int = 65_536
    private static let samplingInterval: Duration = .milliseconds(2500)

    private var accounts: [Party: TenantAccount] = [:]
    /// The store's `tenantChanges` at the last call of `follow`.
    private(set) var changes: Int = 0
    /// Whether the network has been told to admit only the certificates of members.
    var restrictsPeers: Bool = false
    private var active = ActiveParties()
    /// The tenant for which each connection has written, or nil if it has written for several, as a proxy's does.
    private var tenantsOfClients: [ClientKey: Party?] = [:]
    private var sampledAt: (older: Instant, newer: Instant)
    /// A cache of the party of each user's requests without a key, valid at one auth revision.
    var partiesOfUsers: (revision: UInt64, parties: [[UInt8]: Party]) = (0, [:])

    init(now: Instant) { sampledAt = (now, now) }

    var isEmpty: Bool { accounts.isEmpty }
    /// All accounts, in no particular order.
    var all: some Sequence<TenantAccount> { accounts.values }

    subscript(party: Party) -> TenantAccount? {
        get { accounts[party] }
        _modify { yield &accounts[party] }
    }

    /// Opens, changes and closes accounts according to a store's table. Takes O(tenants).
    /// - Parameter isNew: Whether the store has replaced another, so that nothing is known about the tenants' sizes.
    mutating func follow(_ store: KeyValueStore, isNew: Bool, at now: Instant) {
        accounts = accounts.filter { store.tenants[$0.key] != nil }
        for tenant in store.tenants.tenants where isNew || accounts[tenant.name]?.tenant != tenant {
            if accounts[tenant.name] == nil {
                accounts[tenant.name] = TenantAccount(tenant, in: store, at: now)
            } else {
                accounts[tenant.name]?.define(tenant, in: store, at: now)
            }
        }
        changes = store.tenantChanges
        partiesOfUsers = (0, [:])
    }

    /// Records that the member serves a request of `party`.
    mutating func noteRequest(of party: Party, at now: Instant) { active.note(party, at: now.nanoseconds) }

    /// Records that a connection writes for a tenant.
    mutating func noteWrite(of client: ClientKey, for tenant: Party) {
        guard let known: Party? = tenantsOfClients[client] else {
            if tenantsOfClients.count >= Self.knownClients { tenantsOfClients = [:] }
            tenantsOfClients[client] = tenant
            return
        }
        if known != nil, known != tenant { tenantsOfClients.updateValue(nil, forKey: client) }
    }

    /// Returns whether a connection has written for several tenants.
    func isShared(_ client: ClientKey) -> Bool { tenantsOfClients[client] == .some(nil) }

    /// Returns whether another party is active at this member. Only then is a party held to its share.
    func hasNeighbours(_ party: Party, at now: Instant) -> Bool {
        !isEmpty && active.hasNeighbours(party, at: now.nanoseconds)
    }

    mutating func tick(at now: Instant) {
        guard now - sampledAt.newer >= Self.samplingInterval else { return }
        sampledAt = (sampledAt.newer, now)
        for position in accounts.values.indices { accounts.values[position].sample() }
    }

    /// The time over which the reported rates are averaged.
    func samplingPeriod(at now: Instant) -> Duration { now - sampledAt.older }
}
