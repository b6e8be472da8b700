internal import Base
internal import MartletBackend
internal import MartletEtcdProto
package import MartletTenancy

/// The number and the bytes of the keys and values that were put under one tenant's prefix.
package struct TenantPuts: Sendable {
    package var count: Int = 0
    package var bytes: Int = 0
}

/// What a store keeps about its tenants besides their table. All of it follows from the keys.
struct TenantRecords {
    /// The decoded definitions by the revision of their rows, so that a change to one does not read all others again.
    var definitions: [Revision: TenantTable.Definition] = [:]
    /// The record that restricts the peer ports, or nil if the store has no valid one.
    var peerRestriction: PeerRestriction?
    /// Whether the open transaction has changed a definition.
    var isOutdated: Bool = false
    /// The number of leases that have a key under each tenant's prefix, by that prefix.
    var leases: [[UInt8]: Int] = [:]
    /// The puts since the last call of `takeTenantPuts`, by the tenant's name.
    var puts: [String: TenantPuts] = [:]
}

// The store follows the tenants' definitions, which are ordinary keys, and counts what the index cannot tell about a
// tenant. None of this affects the result of a request.
extension KeyValueStore {
    /// Returns the number and size of a tenant's live keys. O(log n).
    package func size(of tenant: Tenant) -> RangeSize {
        let prefix: [UInt8] = tenant.prefix
        let end: [UInt8] = tenant.prefixEnd
        return index.size(from: prefix.span.bytes, to: end.span.bytes)
    }

    /// The record that restricts the peer ports, or nil if there is no valid one. Its changes count in `tenantChanges`.
    package var peerRestriction: PeerRestriction? { tenantRecords.peerRestriction }

    /// Returns the number of leases that have a key under a tenant's prefix.
    package func leaseCount(of tenant: Tenant) -> Int { tenantRecords.leases[tenant.prefix] ?? 0 }

    /// Passes the puts under each tenant's prefix since the last call to `body`, in no particular order.
    package func takeTenantPuts(_ body: (_ tenant: String, TenantPuts) -> Void) {
        if tenantRecords.puts.isEmpty { return }
        for (name, puts) in tenantRecords.puts { body(name, puts) }
        tenantRecords.puts.removeAll(keepingCapacity: true)
    }

    /// Returns the prefix towards which a key counts in the ``SpaceLedger``: that of its tenant, if it has one.
    package func ledgerPrefix(of key: RawSpan) -> [UInt8] {
        tenants.owner(of: key)?.prefix ?? SpaceLedger.prefix(of: key)
    }

    // MARK: Changes

    /// Notes that the open transaction puts or deletes a key, which may be a definition.
    @inline(__always)
    func noteChange(of key: ArraySlice<UInt8>) {
        if key.first == UInt8(ascii: "_"), Tenant.isDefinition(key) { tenantRecords.isOutdated = true }
    }

    /// Counts a put of `bytes` for the key's tenant.
    func countPut(of key: RawSpan, bytes: Int) {
        guard let name = tenants.owner(of: key)?.name else { return }
        tenantRecords.puts[name, default: TenantPuts()].count += 1
        tenantRecords.puts[name]?.bytes += bytes
    }

    /// Attaches a key to a lease, or detaches it if `id` is ``LeaseID/none``.
    func setLease(of key: [UInt8], to id: LeaseID) {
        func change() { id == .none ? leases.detach(key) : leases.attach(key, to: id) }
        guard !tenants.isEmpty, let prefix = tenants.owner(of: key)?.prefix else { return change() }
        let former: LeaseID = leases.lease(of: key) ?? .none
        if former == id { return }
        func hasKey(_ lease: LeaseID) -> Bool {
            leases.attached.first(of: lease, from: prefix)?.starts(with: prefix) ?? false
        }
        if id != .none, !hasKey(id) { tenantRecords.leases[prefix, default: 0] += 1 }
        change()
        if former != .none, !hasKey(former) { tenantRecords.leases[prefix, default: 0] -= 1 }
    }

    // MARK: Definitions

    /// Builds the table of tenants from their definitions. O(definitions), and O(keys) of each new prefix.
    func loadTenants() {
        tenantRecords.isOutdated = false
        let restriction: PeerRestriction? = readPeerRestriction()
        if exchange(&tenantRecords.peerRestriction, with: restriction) != restriction { tenantChanges += 1 }
        let table = TenantTable(readDefinitions())
        guard table != tenants else { return }
        // The ledger has counted rows towards the former prefixes, so its owner has to begin a new one.
        if table.tenants.map(\.prefix) != tenants.tenants.map(\.prefix) { ledger = nil }
        var counts: [[UInt8]: Int] = [:]
        for tenant in table.tenants {
            counts[tenant.prefix] = tenantRecords.leases[tenant.prefix] ?? countLeases(of: tenant)
        }
        tenantRecords.leases = counts
        tenants = table
        tenantChanges += 1
    }

    /// Reads the record that restricts the peer ports. One with a lease is invalid, because its holder could remove it.
    private func readPeerRestriction() -> PeerRestriction? {
        var restriction: PeerRestriction?
        forEachLiveKey(from: PeerRestriction.key, to: PeerRestriction.key + [0]) { _, record in
            // If the row cannot be read, the backend has recorded the damage.
            if !record.hasLease, let row = try? readRow(record.modified) {
                restriction = PeerRestriction(value: Array(scratch[row.value]))
            }
            return false
        }
        return restriction
    }

    private func readDefinitions() -> [TenantTable.Definition] {
        let known: [Revision: TenantTable.Definition] = exchange(&tenantRecords.definitions, with: [:])
        var definitions: [TenantTable.Definition] = []
        forEachLiveKey(from: Tenant.definitionsPrefix, to: Tenant.definitionsEnd) { key, record in
            guard definitions.count < TenantTable.definitionLimit else {
                definitions.append(.init(key: Array(key), unreadable: "there are too many definitions from here on"))
                return false
            }
            let definition = known[record.modified] ?? readDefinition(Array(key), record)
            tenantRecords.definitions[record.modified] = definition
            definitions.append(definition)
            return true
        }
        return definitions
    }

    private func readDefinition(_ key: [UInt8], _ record: KeyRecord) -> TenantTable.Definition {
        do throws(StoreError) {
            let row: StoredKeyValue = try readRow(record.modified)
            return .init(
                key: key, value: Array(scratch[row.value]), created: record.created, modified: record.modifiedMain,
                hasLease: record.hasLease)
        } catch {
            // The backend has recorded the damage, and the member deals with it as with any damaged page.
            return .init(key: key, unreadable: "it cannot be read: \(error)")
        }
    }

    private func countLeases(of tenant: Tenant) -> Int {
        if leases.attached.isEmpty { return 0 }
        var found: Set<LeaseID> = []
        forEachLiveKey(from: tenant.prefix, to: tenant.prefixEnd) { key, record in
            if record.hasLease, let id = leases.lease(of: Array(key)) { found.insert(id) }
            return true
        }
        return found.count
    }

    /// Passes the live keys of a range to `body`, until it returns false.
    private func forEachLiveKey(from start: [UInt8], to end: [UInt8], _ body: (ArraySlice<UInt8>, KeyRecord) -> Bool) {
        let index: KeyIndex = index
        index.forEachRun(from: start.span.bytes, to: end.span.bytes) { leaf, slots in
            for slot in slots where !index.leaves[leaf].records[slot].isTombstone {
                guard body(index.leaves[leaf].keys.key(at: slot), index.leaves[leaf].records[slot]) else {
                    return false
                }
            }
            return true
        }
    }
}
