package import Base

/// A report of which clients have called a member in the last few seconds, and for which key prefixes. The member
/// serves it as JSON, and `martletctl top` shows it.
package struct Activity: Sendable, Equatable {
    package static let path: String = "/martlet/v1/activity"
    /// The default maximum number of rows in each list of the JSON report.
    package static let rowLimit: Int = 100

    /// The number of calls, and their bytes, that one client, connection or prefix has caused.
    package struct Load: Sendable, Equatable {
        /// The number of calls that change nothing.
        package var reads: Int
        package var writes: Int
        package var requestBytes: Int
        /// The bytes of responses, including the events of watches.
        package var responseBytes: Int

        package init(reads: Int = 0, writes: Int = 0, requestBytes: Int = 0, responseBytes: Int = 0) {
            self.reads = reads
            self.writes = writes
            self.requestBytes = requestBytes
            self.responseBytes = responseBytes
        }

        /// The measure by which the busiest rows are chosen: the bytes transferred, plus 1 KiB for each call.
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
        /// The client's user name, which is empty for a client without a user.
        package var user: String

        package init(address: String, user: String) {
            self.address = address
            self.user = user
        }
    }

    /// The length of the period that the counts cover.
    package var milliseconds: Int = 0
    /// Whether some counts are estimates from a sample of the calls.
    package var isSampled: Bool = false
    package var total: Load = Load()
    /// The load of each client, identified by host and user.
    package var clients: [Client: Load] = [:]
    /// The load of each connection, identified by host, port and user.
    package var connections: [Client: Load] = [:]
    package var prefixes: [[UInt8]: Load] = [:]

    package init() {}

    /// Adds the counts of another report that covers the same period.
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

    /// Decodes a report from its JSON. Returns nil if the document is not an activity report.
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
    /// Returns the counts that the same rates would give over a period of `target` milliseconds.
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
