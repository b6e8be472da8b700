package import Base
internal import MartletTenancy

// This extension converts the report to and from the JSON that docs/operating/inspect.md describes.
extension TenantReport {
    /// The report as JSON. A tenant's prefix is text, as in its definition, and a limit that is not set is null. The
    /// key of an ignored definition can have any bytes, so it is in Base64.
    package var json: JSON {
        .fields([
            "tenants": .array(tenants.map(\.json)),
            "ignored": .array(ignored.map { .fields(["key": .base64($0.key), "reason": .string($0.reason)]) }),
            "has_retention": .bool(hasRetention),
        ])
    }

    /// Decodes a report from its JSON. Returns nil if the document is not a report of tenants.
    package init?(_ json: JSON) {
        guard let rows = json["tenants"]?.array, let definitions = json["ignored"]?.array,
            let hasRetention = json["has_retention"]?.bool
        else { return nil }
        self.init()
        self.hasRetention = hasRetention
        for row in rows {
            guard let usage = Usage(json: row) else { return nil }
            tenants.append(usage)
        }
        for definition in definitions {
            guard let key = definition["key"]?.decodedBase64, let reason = definition["reason"]?.string else {
                return nil
            }
            ignored.append(TenantTable.IgnoredDefinition(key: key, reason: reason))
        }
    }
}

extension TenantReport.Usage {
    private static var counts: KeyValuePairs<String, WritableKeyPath<Self, Int>> {
        [
            "keys": \.keys, "bytes": \.bytes, "leases": \.leases, "watches": \.watches, "puts": \.puts,
            "put_bytes": \.putBytes, "reads": \.reads, "event_bytes": \.eventBytes, "waiting_writes": \.waitingWrites,
            "refused_for_space": \.refusedForSpace, "refused_for_rate": \.refusedForRate,
        ]
    }

    private static var rates: KeyValuePairs<String, WritableKeyPath<Self, Double>> {
        [
            "puts_per_second": \.putsPerSecond, "put_bytes_per_second": \.putBytesPerSecond,
            "reads_per_second": \.readsPerSecond,
        ]
    }

    /// The tenant's entry in the JSON of a ``TenantReport``.
    package var json: JSON {
        var members: [JSON.Member] = [
            JSON.Member("name", .string(tenant.name)), JSON.Member("prefix", .string(tenant.prefixText)),
            JSON.Member("max_bytes", tenant.maxBytes.map { .integer($0) } ?? .null),
            JSON.Member("write_rate", tenant.writeRate.map { .integer($0) } ?? .null),
        ]
        if tenant.historyFloor > 0 { members.append(JSON.Member("history_floor", .number("\(tenant.historyFloor)"))) }
        members += Self.counts.map { JSON.Member($0.key, .integer(self[keyPath: $0.value])) }
        members += Self.rates.map { JSON.Member($0.key, .number("\(self[keyPath: $0.value])")) }
        members.append(JSON.Member("slowed", .bool(isSlowed)))
        return .object(members)
    }

    fileprivate init?(json: JSON) {
        guard let tenant = Tenant(row: json), let isSlowed = json["slowed"]?.bool else { return nil }
        self.init(tenant)
        self.isSlowed = isSlowed
        for (name, field) in Self.counts {
            // A member's totals of bytes can pass the bound of `JSON.count` within months.
            guard let count = json[name]?.unsigned.flatMap({ Int(exactly: $0) }) else { return nil }
            self[keyPath: field] = count
        }
        for (name, field) in Self.rates {
            guard case .number(let text) = json[name], let rate = Double(text), (0...1e15).contains(rate) else {
                return nil
            }
            self[keyPath: field] = rate
        }
    }
}

extension Tenant {
    /// Decodes the tenant of an entry in the report, which has the fields of a definition and the name.
    fileprivate init?(row: JSON) {
        guard let name = row["name"]?.string else { return nil }
        try? self.init(key: Self.key(of: name), value: Array(row.text.utf8))
    }
}
