internal import Base
internal import FoundationEssentials
package import MartletClient
internal import MartletEtcdProto
package import MartletTenancy
internal import SwiftProtobuf

/// The stored definitions of a cluster's tenants at one revision, and the writes that change them. Each write compares
/// what was read, and starts over if somebody else was faster.
package struct TenantDefinitions: Sendable {
    package let table: TenantTable
    private let definitions: [TenantTable.Definition]
    private let rows: [Mvccpb_KeyValue]
    private let revision: Int64

    package init(at client: EtcdClient) async throws {
        let response: Etcdserverpb_RangeResponse = try await client.range(
            (Data(Tenant.definitionsPrefix), Data(Tenant.definitionsEnd)))
        rows = response.kvs
        revision = response.header.revision
        definitions = rows.map { TenantTable.Definition($0) }
        table = TenantTable(definitions)
    }

    /// Returns the stored key and value of a definition, whether it counts or not.
    func row(at key: [UInt8]) -> Mvccpb_KeyValue? { rows.first { $0.key.elementsEqual(key) } }

    /// Returns why the definition at `key` does not count, or nil if it counts or does not exist.
    func reasonToIgnore(_ key: [UInt8]) -> String? { table.ignored.first { $0.key == key }?.reason }

    /// Returns the tenant of that name, or nil if the name has no definition.
    /// - Throws: ``AdministrationError`` if the name has a definition that does not count.
    private func tenant(named name: String) throws -> Tenant? {
        guard let reason = reasonToIgnore(Tenant.key(of: name)) else { return table[name] }
        throw AdministrationError("the definition of \(name) is ignored: \(reason); delete it with `tenant remove`")
    }

    /// Returns whether `tenant` has yet to be defined.
    /// - Throws: ``AdministrationError`` if it conflicts with a stored definition.
    func lacks(_ tenant: Tenant) throws -> Bool {
        if let present = try self.tenant(named: tenant.name) {
            var wanted: Tenant = tenant
            wanted.historyFloor = present.historyFloor
            guard present != wanted else { return false }
            let difference: String = present.prefix == tenant.prefix ? "other limits" : "another prefix"
            throw AdministrationError(
                "the tenant \(tenant.name) exists with \(difference); `tenant update` changes limits, and a new prefix "
                    + "needs `tenant remove` first")
        }
        // A definition that is ignored for an overlap is compared too, because it counts once its rival is removed.
        for case .success(let other) in definitions.map(\.tenant) where Tenant.overlap(other.prefix, tenant.prefix) {
            throw AdministrationError(
                "the prefix overlaps \(other.prefixText.debugDescription) of the tenant \(other.name)")
        }
        guard table.tenants.count < TenantTable.limit else {
            throw AdministrationError("a cluster has at most \(TenantTable.limit) tenants")
        }
        return true
    }

    /// Stores the definition of a new tenant. Returns false if one with the same prefix and limits exists.
    /// - Parameter hidesHistory: whether the tenant's history floor becomes the present, even if the tenant exists.
    static func add(_ tenant: Tenant, hidesHistory: Bool, at client: EtcdClient) async throws -> Bool {
        while true {
            let present: TenantDefinitions = try await TenantDefinitions(at: client)
            let isNew: Bool = try present.lacks(tenant)
            guard isNew || hidesHistory else { return false }
            var new: Tenant = tenant
            // The floor lies after the revision that was read, which may be the one that deleted a predecessor's keys.
            if hidesHistory { new.historyFloor = present.revision + 1 }
            if try await present.put(new, by: client) { return isNew }
        }
    }

    /// Replaces a tenant's definition with what `change` makes of it, and returns the result.
    /// - Parameter change: returns a tenant with the same name and prefix. It may be called several times. The
    ///   history floor stays, whatever it returns.
    package static func update(
        _ name: String, at client: EtcdClient, _ change: (Tenant) throws -> Tenant
    ) async throws -> Tenant {
        while true {
            let present: TenantDefinitions = try await TenantDefinitions(at: client)
            guard let old = try present.tenant(named: name) else {
                throw AdministrationError("there is no tenant \(name.debugDescription)")
            }
            var new: Tenant = try change(old)
            new.historyFloor = old.historyFloor
            if new == old { return new }
            if try await present.put(new, by: client) { return new }
        }
    }

    /// Encodes `new` with the stored fields that this release does not know, which a later release may have written.
    private func encode(_ new: Tenant) throws -> [UInt8] {
        guard let old = table[new.name], let stored = row(at: new.key)?.value else { return new.encoded }
        let fields: [JSON.Member] = try JSON.parse(new.encoded).members ?? []
        let known: [String] = (fields + (try JSON.parse(old.encoded).members ?? [])).map(\.name)
        let unknown: [JSON.Member] = (try JSON.parse(stored).members ?? []).filter { !known.contains($0.name) }
        return Array(JSON.object(fields + unknown).text.utf8)
    }

    /// Writes a definition, and returns true, unless any was written or this one was deleted since they were read.
    private func put(_ tenant: Tenant, by client: EtcdClient) async throws -> Bool {
        let key: [UInt8] = tenant.key
        let value: [UInt8] = try encode(tenant)
        var request: Etcdserverpb_TxnRequest = Etcdserverpb_TxnRequest()
        request.compare = [
            .with {
                $0.key = Data(Tenant.definitionsPrefix)
                $0.rangeEnd = Data(Tenant.definitionsEnd)
                $0.target = .mod
                $0.result = .less
                $0.modRevision = revision + 1
            },
            .modRevision(of: Data(key), is: row(at: key)?.modRevision ?? 0),
        ]
        request.success = [
            .with {
                $0.requestPut.key = Data(key)
                $0.requestPut.value = Data(value)
            }
        ]
        let response: Etcdserverpb_TxnResponse = try await client.call("KV/Txn", request, as: .change)
        return response.succeeded
    }
}
