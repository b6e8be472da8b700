internal import MartletMVCC
internal import MartletTenancy

// Assigns watches to the parties of their tenants, and counts what each party uses.
extension WatchHub {
    /// Whether the cluster had tenants when the member last announced them.
    public var hasTenants: Bool { !tenants.table.isEmpty }

    /// Passes each tenant's number of watches, and the bytes of their events so far, to `body`. Skips a tenant for
    /// which both are zero.
    package func forEachTenant(_ body: (_ name: String, _ watches: Int, _ eventBytes: Int) -> Void) {
        for tenant in tenants.table.tenants {
            guard let number = partyNumbers[tenant.name] else { preconditionFailure("no party for \(tenant.name)") }
            let party: WatchParty = parties[number]
            if party.watches > 0 || party.eventBytes > 0 { body(tenant.name, party.watches, party.eventBytes) }
        }
    }

    func party(of subject: WatchSubject) -> Int {
        guard hasTenants, let tenant = tenants.owner(of: subject.range) else { return WatchParty.others }
        return partyNumbers[tenant.name] ?? WatchParty.others
    }

    /// Adopts changed definitions. Work that already waits keeps its place in its former party. Takes O(tenants), and
    /// O(groups) if a prefix has come or gone.
    mutating func adopt(_ changed: WatchTenants) {
        // The watches of these parties may belong to another party now.
        var affected: Set<Int> = []
        for former in tenants.table.tenants where changed.table[former.name]?.prefix != former.prefix {
            guard let number = partyNumbers[former.name] else { preconditionFailure("no party for \(former.name)") }
            affected.insert(number)
            guard changed.table[former.name] == nil else { continue }
            partyNumbers[former.name] = nil
            parties[number].eventBytes = 0
            freeParties.append(number)
        }
        for tenant in changed.table.tenants where tenants.table[tenant.name]?.prefix != tenant.prefix {
            affected.insert(WatchParty.others)
            guard partyNumbers[tenant.name] == nil else { continue }
            if freeParties.isEmpty {
                freeParties.append(parties.count)
                parties.append(WatchParty())
            }
            partyNumbers[tenant.name] = freeParties.removeLast()
        }
        tenants = changed
        if affected.isEmpty { return }
        for group in groups.indices where affected.contains(groups[group].party) {
            let party: Int = party(of: groups[group].subject)
            parties[groups[group].party].watches -= groups[group].users
            parties[party].watches += groups[group].users
            groups[group].party = party
        }
    }

    /// Counts a response with events for the watch's tenant, for ``sentEvents`` and as work.
    mutating func count(bytes: Int, sentTo watcher: Watcher) {
        effort += WatchWork.response + bytes / WatchWork.bytesPerUnit
        parties[groups[watcher.group].party].eventBytes += bytes
        let key: [UInt8] = groups[watcher.group].subject.key
        if let last = sentEvents.indices.last, sentEvents[last].stream == watcher.stream, sentEvents[last].key == key {
            sentEvents[last].bytes += bytes
        } else {
            sentEvents.append(SentEvents(stream: watcher.stream, key: key, bytes: bytes))
        }
    }
}
