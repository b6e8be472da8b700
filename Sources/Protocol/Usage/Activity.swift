package import Base

/// Who has called a member in the last seconds, and for which keys.
package struct Activity: Sendable, Equatable {
    package static let path: String = "/martlet/v1/activity"
    /// The most rows of each list.
    package static let rowLimit: Int = 100

    /// Calls and their bytes.
    package struct Load: Sendable, Equatable {
        /// Calls that change nothing.
        package var reads: Int
        package var writes: Int
        package var requestBytes: Int
        package var responseBytes: Int

        package init(reads: Int = 0, writes: Int = 0, requestBytes: Int = 0, responseBytes: Int = 0) {
            self.reads = reads
            self.writes = writes
            self.requestBytes = requestBytes
            self.responseBytes = responseBytes
        }

        /// What "busiest" means: a call counts as much as a KiB that it carries.
        package var weight: Int { (reads + writes) << 10 + requestBytes + responseBytes }

        package mutating func add(_ other: Load) {
            reads += other.reads
            writes += other.writes
            requestBytes += other.requestBytes
            responseBytes += other.responseBytes
        }
    }

    package struct Client: Sendable, Hashable {
        package var address: String
        /// Empty for none.
        package var user: String

        package init(address: String, user: String) {
            self.address = address
            self.user = user
        }
    }

    /// The time that the counts cover.
    package var milliseconds: Int = 0
    /// Whether some counts are estimates from a sample of the calls.
    package var isSampled: Bool = false
    package var total: Load = Load()
    /// By host and user.
    package var clients: [Client: Load] = [:]
    /// By host, port and user.
    package var connections: [Client: Load] = [:]
    package var prefixes: [[UInt8]: Load] = [:]

    package init() {}

    /// Adds the counts of the same time.
    package mutating func add(_ other: Activity) {
        milliseconds = max(milliseconds, other.milliseconds)
        isSampled = isSampled || other.isSampled
        total.add(other.total)
        for (name, load) in other.clients { clients[name, default: Load()].add(load) }
        for (name, load) in other.connections { connections[name, default: Load()].add(load) }
        for (name, load) in other.prefixes { prefixes[name, default: Load()].add(load) }
    }

    package static func busiest(_ rows: [Client: Load], limit: Int) -> [(key: Client, value: Load)] {
        let sorted: [(key: Client, value: Load)] = rows.sorted {
            ($1.value.weight, $0.key.address, $0.key.user) < ($0.value.weight, $1.key.address, $1.key.user)
        }
        return Array(sorted.prefix(limit))
    }

    package static func busiest(_ rows: [[UInt8]: Load], limit: Int) -> [(key: [UInt8], value: Load)] {
        let sorted: [(key: [UInt8], value: Load)] = rows.sorted {
            $0.value.weight == $1.value.weight
                ? $0.key.lexicographicallyPrecedes($1.key) : $0.value.weight > $1.value.weight
        }
        return Array(sorted.prefix(limit))
    }
}

extension Activity {
    package func json(limit: Int = rowLimit) -> JSON {
        func list(_ rows: [Client: Load]) -> JSON {
            .array(
                Self.busiest(rows, limit: limit).map {
                    $0.value.json(["address": .string($0.key.address), "user": .string($0.key.user)])
                })
        }
        return .fields([
            "milliseconds": .integer(milliseconds), "sampled": .bool(isSampled), "total": total.json([:]),
            "clients": list(clients), "connections": list(connections),
            "prefixes": .array(Self.busiest(prefixes, limit: limit).map { $0.value.json(["prefix": .base64($0.key)]) }),
        ])
    }

    /// Nil for another document.
    package init?(_ json: JSON) {
        func rows<Name>(_ list: String, _ name: (JSON) -> Name?) -> [Name: Load]? {
            guard let items = json[list]?.array else { return nil }
            var rows: [Name: Load] = [:]
            for item in items {
                guard let name = name(item), let load = Load(item) else { return nil }
                rows[name] = load
            }
            return rows
        }
        func client(_ row: JSON) -> Client? {
            guard let address = row["address"]?.string, let user = row["user"]?.string else { return nil }
            return Client(address: address, user: user)
        }
        guard let milliseconds = json["milliseconds"]?.count, let isSampled = json["sampled"]?.bool,
            let total = json["total"].flatMap(Load.init), let clients = rows("clients", client),
            let connections = rows("connections", client),
            let prefixes = rows("prefixes", { $0["prefix"]?.decodedBase64 })
        else { return nil }
        self.milliseconds = milliseconds
        self.isSampled = isSampled
        self.total = total
        self.clients = clients
        self.connections = connections
        self.prefixes = prefixes
    }
}

extension Activity.Load {
    fileprivate func json(_ name: KeyValuePairs<String, JSON>) -> JSON {
        let counts: KeyValuePairs<String, Int> = [
            "reads": reads, "writes": writes, "request_bytes": requestBytes, "response_bytes": responseBytes,
        ]
        return .object(name.map { JSON.Member($0.key, $0.value) } + counts.map { .init($0.key, .integer($0.value)) })
    }

    fileprivate init?(_ json: JSON) {
        guard let reads = json["reads"]?.count, let writes = json["writes"]?.count,
            let requestBytes = json["request_bytes"]?.count, let responseBytes = json["response_bytes"]?.count
        else { return nil }
        self.init(reads: reads, writes: writes, requestBytes: requestBytes, responseBytes: responseBytes)
    }
}

extension Activity {
    /// The counts that the same rates would give in another time.
    package func scaled(toMilliseconds target: Int) -> Activity {
        let factor: Double = Double(target) / Double(max(milliseconds, 100))
        func scale(_ count: Int) -> Int { Int(min(Double(count) * factor, 1e14)) }
        func scale(_ load: Load) -> Load {
            Load(
                reads: scale(load.reads), writes: scale(load.writes), requestBytes: scale(load.requestBytes),
                responseBytes: scale(load.responseBytes))
        }
        var result: Activity = self
        result.milliseconds = target
        result.total = scale(total)
        result.prefixes = prefixes.mapValues(scale)
        result.clients = clients.mapValues(scale)
        result.connections = connections.mapValues(scale)
        return result
    }
}
