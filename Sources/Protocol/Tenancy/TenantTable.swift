package import Base

/// The tenants of a cluster at one revision. The table follows from the stored definitions alone, so members and tools
/// that build it from the same keys agree on it.
///
/// Invariant: `tenants` ascend by prefix, and no prefix begins with another.
package struct TenantTable: Sendable, Equatable {
    /// The most tenants that a cluster can have. Further definitions are ignored.
    package static let limit: Int = 4096
    /// The most definitions that a member reads, in the order of their keys. It bounds the work for each change.
    package static let definitionLimit: Int = 2 * limit

    /// A key under ``Tenant/definitionsPrefix``, and the result of decoding it.
    package struct Definition: Sendable {
        package let key: [UInt8]
        /// The key's create revision. Of two definitions whose prefixes overlap, the older one counts.
        package let created: Int64
        package let tenant: Result<Tenant, ValueError>

        /// Decodes a definition. One with a lease is malformed, because whoever holds the lease could remove it.
        /// - Parameter modified: the key's mod revision, or nil if that is its create revision.
        package init(key: [UInt8], value: [UInt8], created: Int64, modified: Int64? = nil, hasLease: Bool) {
            self.key = key
            self.created = created
            tenant = Result { () throws(ValueError) in
                guard !hasLease else { throw ValueError("the key has a lease") }
                var decoded: Tenant = try Tenant(key: key, value: value)
                // A mirror, an undo or a put-back copies the value, whose floor then belongs to another history. The
                // key's own revisions always belong to this one.
                if decoded.historyFloor > 0 {
                    decoded.historyFloor = max(created, min(decoded.historyFloor, modified ?? created))
                }
                return decoded
            }
        }

        /// Records a definition whose value cannot be read.
        package init(key: [UInt8], unreadable reason: String) {
            self.key = key
            created = 0
            tenant = .failure(ValueError(reason))
        }
    }

    /// A definition that does not count, and why.
    package struct IgnoredDefinition: Sendable, Equatable {
        package var key: [UInt8]
        package var reason: String

        package init(key: [UInt8], reason: String) {
            self.key = key
            self.reason = reason
        }
    }

    package private(set) var tenants: [Tenant] = []
    package private(set) var ignored: [IgnoredDefinition] = []
    private var positions: [String: Int] = [:]

    package init() {}

    /// Builds the table from all definitions of a cluster, which must ascend by key. Takes O(n log n), besides moving
    /// elements of an array.
    package init(_ definitions: [Definition]) {
        for definition in definitions.sorted(by: { $0.created < $1.created })
        where definition.key != PeerRestriction.key {
            do throws(ValueError) { try insert(try definition.tenant.get()) } catch {
                ignored.append(IgnoredDefinition(key: definition.key, reason: error.description))
            }
        }
        for (position, tenant) in tenants.enumerated() { positions[tenant.name] = position }
    }

    private mutating func insert(_ tenant: Tenant) throws(ValueError) {
        if let other = overlapping(tenant.prefix) { throw ValueError("its prefix overlaps that of \(other.name)") }
        guard tenants.count < Self.limit else { throw ValueError("a cluster has at most \(Self.limit) tenants") }
        tenants.insert(tenant, at: countOfPrefixes(through: tenant.prefix.span.bytes))
    }

    package var isEmpty: Bool { tenants.isEmpty }

    package subscript(name: String) -> Tenant? { positions[name].map { tenants[$0] } }

    /// Returns the tenant under whose prefix a key lies. Takes O(log n).
    package func owner(of key: RawSpan) -> Tenant? {
        let count: Int = countOfPrefixes(through: key)
        guard count > 0 else { return nil }
        let prefix: [UInt8] = tenants[count - 1].prefix
        return compareBytes(key.extracting(first: prefix.count), prefix.span.bytes) == 0 ? tenants[count - 1] : nil
    }

    package func owner(of key: [UInt8]) -> Tenant? { owner(of: key.span.bytes) }

    /// Returns a tenant that has keys in common with `prefix`. Takes O(log n).
    package func overlapping(_ prefix: [UInt8]) -> Tenant? {
        let next: Tenant? = tenants[countOfPrefixes(through: prefix.span.bytes)...].first
        return owner(of: prefix) ?? next.flatMap { $0.prefix.starts(with: prefix) ? $0 : nil }
    }

    /// Returns the number of tenants whose prefix is not after `key`.
    private func countOfPrefixes(through key: RawSpan) -> Int {
        var low = 0
        var high = tenants.count
        while low < high {
            let middle: Int = (low + high) / 2
            let prefix: [UInt8] = tenants[middle].prefix
            if compareBytes(prefix.span.bytes, key) <= 0 { low = middle + 1 } else { high = middle }
        }
        return low
    }
}
