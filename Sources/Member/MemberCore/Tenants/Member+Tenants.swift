internal import Base
internal import MartletAdmission
internal import MartletApply
internal import MartletAuth
internal import MartletEtcdProto
internal import MartletMVCC
internal import MartletMembership
internal import MartletTenancy
internal import MartletUsage
internal import Platform
internal import RaftCore

// These methods enforce the tenants' limits on the writes that this member receives. See docs/internals/tenants.md.
extension Member {
    /// The decision to propose a write, with what has to be counted while it is in flight.
    struct TenantWrite {
        var party: Party
        var growth: [(tenant: Party, bytes: Int)] = []
        /// The bytes of values that the write stores again without containing them.
        var keptBytes: Int = 0
    }

    // MARK: Definitions

    /// Charges the tenants for the entry that has just been applied, and takes over any changed definition.
    func followTenants() {
        let store: KeyValueStore = context.applier.store
        store.takeTenantPuts { [context] name, puts in
            let members: Int = context.confState.voters.count + context.confState.learners.count
            context.tenants[name]?.applied(puts, members: members, at: context.now)
        }
        if store.tenantChanges != context.tenants.changes { adoptTenants(isNewStore: false) }
    }

    func adoptTenants(isNewStore: Bool) {
        let store: KeyValueStore = context.applier.store
        // The accounts begin with a new store's present state, so the puts that led to it are not charged.
        if isNewStore { store.takeTenantPuts { _, _ in } }
        context.tenants.follow(store, isNew: isNewStore, at: context.now)
        let restricts: Bool = store.peerRestriction?.clusterID == context.clusterID
        if exchange(&context.tenants.restrictsPeers, with: restricts) != restricts {
            context.outgoing.changes.append(.restrict(restricts))
        }
        updateReserve()
        admission.awaitingBudget.wakeAll()
        let former = exchange(&ignoredDefinitions, with: Set(store.tenants.ignored.map(\.key)))
        for definition in store.tenants.ignored where !former.contains(definition.key) {
            context.log(
                .warn, "a tenant's definition is ignored",
                ["key": ReserveStatistics.text(Array(definition.key.prefix(256))), "reason": definition.reason])
        }
    }

    /// Begins or ends the reserve that `--quota-policy=auto` gives a cluster with tenants. It outlasts the last tenant
    /// until the store is below its quota again, or the alarm would stop everybody at once.
    func updateReserve() {
        context.hasReserveByDefault =
            !context.tenants.isEmpty || context.configuration.hasReserve == nil && QuotaReserve.isInUse(context)
        context.applier.limits.quotaBytes = context.alarmBytes ?? 0
        if context.reserveBytes == 0 {
            reserve = nil
            context.applier.store.ledger = nil
        } else if reserve == nil {
            reserve = QuotaReserve(context.configuration, byDefault: context.hasReserveByDefault, now: context.now)
        }
    }

    // MARK: Parties

    /// Returns the party in whose queue a write waits.
    func party(of request: ClientRequest, _ kind: ProposalKind, _ message: [UInt8], from client: ClientKey) -> Party {
        if kind == .leaseGrant || kind == .leaseRevoke {
            let party: Party = recognize(request).map { context.party(ofUser: $0.user) } ?? .outside
            // A revocation must not overtake the writes that its client has sent while it held the lease.
            return party == .outside && kind == .leaseRevoke ? admission.awaitingBudget.party(of: client) : party
        }
        return (try? KeyWrites(kind, message)).map(party(of:)) ?? .outside
    }

    /// Returns the party of a write to keys. Of several tenants it is one that has used up its rate, if there is one.
    private func party(of writes: KeyWrites) -> Party {
        let table: TenantTable = context.applier.store.tenants
        let tenants: [Tenant] = writes.tenantsOfPuts(in: table)
        let late: Tenant? = tenants.count > 1 ? tenants.first { !isWithinRate($0.name) } : nil
        return (late ?? tenants.first ?? writes.tenantOfDeletes(in: table))?.name ?? .outside
    }

    /// Returns whether a request would pass the check of its rights now. Only such a request may wait in a tenant's
    /// queue, or a stranger could use up that tenant's turns and memory.
    func isPermitted(_ request: ClientRequest) -> Bool {
        guard context.applier.auth.isEnabled else { return true }
        return recognize(request).map { (try? context.authorize(request.body, $0)) != nil } ?? false
    }

    private func recognize(_ request: ClientRequest) -> ClientIdentity? {
        guard context.applier.auth.isEnabled else { return nil }
        let recognition = try? context.applier.auth.recognize(
            request.credentials, at: context.now, applied: context.appliedIndex.rawValue,
            timeToLive: context.configuration.tokenTimeToLive)
        return if case .known(let identity)? = recognition { identity } else { nil }
    }

    // MARK: Turns

    /// Returns whether a party's rate and window let it propose another write now.
    func isOpen(_ party: Party) -> Bool { context.tenants.isEmpty || isWithinRate(party) && isWithinWindow(party) }

    func isWithinWindow(_ party: Party) -> Bool {
        !context.tenants.hasNeighbours(party, at: context.now)
            || admission.flights.cost(of: party) + admission.unsent.cost(of: party) < admission.flights.window
    }

    /// Returns when to look again at a party that is not open, or nil if the end of one of its writes will wake it.
    func endOfPause(of party: Party) -> Instant? {
        if let end = context.tenants[party]?.rateLimit?.endOfDebt(at: context.now) { return end }
        let awaitsApply: Bool = admission.unsent.cost(of: party) == 0 && admission.flights.cost(of: party) > 0
        return awaitsApply ? nil : context.now + UnsentResponses.pollInterval
    }

    /// Attaches a receipt to the response that has just been added for an applied write.
    func attachReceipt(for flight: TenantFlights.Flight, to address: RequestToken) {
        guard flight.waited > .zero || context.tenants.hasNeighbours(flight.party, at: context.now) else { return }
        let receipt = WriteReceipt(callID: address.callID, waited: flight.waited)
        admission.unsent.add(receipt, cost: flight.cost, of: flight.party)
        context.responses.add(receipt, for: address.sink)
    }

    func isWithinRate(_ party: Party) -> Bool {
        guard let tenant = context.tenants[party]?.tenant else { return true }
        let slowed: Int? = reserve?.slowedRate(of: tenant, in: context.applier.store)
        context.tenants[party]?.setRate(
            slowed.map { min($0, tenant.writeRate ?? $0) } ?? tenant.writeRate, at: context.now)
        let limit: RateLimit? = context.tenants[party]?.rateLimit
        return limit?.admits(inFlight: admission.flights.cost(of: party), at: context.now) ?? true
    }

    // MARK: Limits

    /// Checks a write against the tenants' limits, and guards their definitions.
    /// - Returns: Nil if no tenants are defined.
    func checkTenants(
        _ kind: ProposalKind, _ message: [UInt8], _ identity: ClientIdentity
    ) throws(EtcdError) -> TenantWrite? {
        if context.tenants.isEmpty {
            if changesPeerRestriction(kind, message) { try context.applier.auth.checkAdministrator(identity) }
            return nil
        }
        if kind == .leaseGrant || kind == .leaseRevoke {
            return TenantWrite(party: context.party(ofUser: identity.user))
        }
        guard kind == .put || kind == .deleteRange || kind == .txn else { return nil }
        let store: KeyValueStore = context.applier.store
        let writes = try context.decode { () throws(WireError) in try KeyWrites(kind, message) }
        if writes.touchesDefinitions { try context.applier.auth.checkAdministrator(identity) }
        var write = TenantWrite(party: party(of: writes), keptBytes: writes.keptBytes(in: store))
        for tenant in writes.tenantsOfPuts(in: store.tenants) where tenant.maxBytes != nil {
            let growth: TenantAccount.Growth = writes.growth(of: tenant, in: store)
            let inFlight: Int =
                context.configuration.has(.ignoreGrowthInFlight) ? 0 : admission.flights.growth(of: tenant.name)
            guard context.tenants[tenant.name]?.admits(growth, inFlight: inFlight, in: store) ?? true else {
                context.tenants[tenant.name]?.refusedForSpace += 1
                throw .noSpace
            }
            if growth.bytes > 0 { write.growth.append((tenant.name, growth.bytes)) }
        }
        return write
    }

    /// Returns whether a write to a cluster without tenants needs root, because it may make, change or delete the
    /// record that restricts the peer ports. That record outlasts the tenants, as their certificates do.
    private func changesPeerRestriction(_ kind: ProposalKind, _ message: [UInt8]) -> Bool {
        guard context.applier.auth.isEnabled else { return false }
        guard context.tenants.restrictsPeers else { return KeyWrites.putsPeerRestriction(kind, message) }
        return (try? KeyWrites(kind, message))?.touchesDefinitions ?? false
    }

    // MARK: Report

    /// Returns what each tenant uses. Takes O(tenants × log keys).
    func tenantReport() -> TenantReport {
        let store: KeyValueStore = context.applier.store
        let period: Duration = context.tenants.samplingPeriod(at: context.now)
        var report = TenantReport()
        report.ignored = store.tenants.ignored
        report.hasRetention = context.configuration.historyRetention != nil
        report.tenants = context.tenants.all.sorted { $0.tenant.name < $1.tenant.name }.map { account in
            var usage: TenantReport.Usage = account.usage(in: store, over: period)
            usage.isSlowed = reserve?.slowedRate(of: account.tenant, in: store) != nil
            usage.waitingWrites = admission.awaitingBudget.count(of: account.tenant.name)
            return usage
        }
        return report
    }
}
