internal import ArgumentParser
internal import Base
internal import FoundationEssentials
internal import MartletAdministration
internal import MartletClient
internal import MartletCommandSupport
internal import MartletEtcdProto
internal import MartletUsage

struct Ls: ClientCommand {
    static let configuration: CommandConfiguration = .init(
        "ls [PREFIX]", "Lists one level of keys. The prefixes of further levels end with the separator.",
        "  martletctl ls /registry/")

    @OptionGroup(visibility: .hidden) var globals: Globals
    @Argument(help: .private) var operands: [Bytes] = []
    @Option(help: "The byte between two levels.") var separator: Bytes = Bytes(argument: "/")

    func run(_ session: Session) async throws {
        try operands.require(0...1, "ls takes one prefix at most")
        try session.requireFormat(.simple, .json)
        var level: KeyLevel = KeyLevel(
            under: operands.first?.data ?? Data(), separator: try separatorByte(separator), at: try session.client)
        var all: [JSON] = []
        while let entries = try await level.next() {
            if session.printer.format == .json {
                all += entries.map { .fields(["name": .base64($0.name), "is_prefix": .bool($0.isPrefix)]) }
            } else {
                let names: [String] = entries.map { globals.hex ? Hexadecimal.text($0.name) : SafeText.word($0.name) }
                Terminal.write(names.flatMap { ($0 + "\n").utf8 })
            }
        }
        guard session.printer.format == .json else { return }
        Terminal.print(JSON.fields(["revision": .integer(level.revision), "entries": .array(all)]).text)
    }
}

struct Du: ClientCommand {
    static let configuration: CommandConfiguration = .init(
        "du [PREFIX]", "Prints the bytes and the number of the keys under the largest prefixes.",
        """
          martletctl du /registry/ --depth 2

        It counts keys and their current values, not their history. Martlet adds them up itself; etcd sends them all.
        Without a prefix it counts all keys that the user may read.
        """)
    /// The time that a member gets to read all values, unless `--command-timeout` is given. A second is added for every
    /// `slowBytesPerSecond` bytes of its database.
    private static let baseTimeout: Duration = .seconds(120)
    private static let slowBytesPerSecond: Int64 = 16 << 20

    @OptionGroup(visibility: .hidden) var globals: Globals
    @Argument(help: .private) var operands: [Bytes] = []
    @Option(help: "The levels below the prefix, up to 64.") var depth: Int64 = 1
    @Option(help: "The most lines, up to 1000.") var limit: Int64 = 20
    @Option(help: "The byte between two levels.") var separator: Bytes = Bytes(argument: "/")

    func run(_ session: Session) async throws {
        try operands.require(0...1, "du takes one prefix at most")
        try session.requireFormat(.simple, .table, .json)
        var query: KeyUsage.Query = KeyUsage.Query()
        query.prefix = operands.first?.bytes ?? []
        query.separator = try separatorByte(separator)
        query.depth = Int(depth)
        query.limit = Int(limit)
        guard KeyUsage.Query.depths.contains(query.depth), KeyUsage.Query.limits.contains(query.limit) else {
            throw CommandFailure(.arguments, "--depth must be from 1 to 64, and --limit from 1 to 1000")
        }
        let usage: KeyUsage
        let total: String
        do {
            usage = try await self.usage(query, session)
            total = "(all at revision \(usage.revision))"
        } catch let refusal as ClientError where refusal.code == .permissionDenied && operands.isEmpty {
            guard let spans = try await session.client.readableSpans(as: try session.settings) else {
                throw CommandFailure(.failed, "\(refusal): name a prefix that the user may read")
            }
            if spans.isEmpty { throw refusal }
            let renamed: CommandFailure = CommandFailure(
                .failed,
                "\(refusal): name a prefix that the user may read. Its roles do not show which, because the "
                    + "endpoint renames keys, as a proxy with --namespace does")
            if try await session.client.renamesKeys(ofReadable: spans) { throw renamed }
            do {
                usage = try await self.usage(of: spans, query, session)
            } catch let error as ClientError where error.code == .permissionDenied {
                throw renamed
            }
            total = "(all that you may read)"
        }
        func row(_ bytes: Int, _ keys: Int, _ name: String) -> [String] {
            [ByteCount.text(Int64(bytes)), "\(keys)", name]
        }
        var rows: [[String]] = usage.parts.map {
            row($0.bytes, $0.keys, globals.hex ? Hexadecimal.text($0.name) : SafeText.word($0.name))
        }
        if usage.partCount > usage.parts.count {
            rows.append(
                row(
                    usage.parts.reduce(usage.bytes) { $0 - $1.bytes }, usage.parts.reduce(usage.keys) { $0 - $1.keys },
                    "(\(usage.partCount - usage.parts.count) more)"))
        }
        rows.append(row(usage.bytes, usage.keys, total))
        let table: Table = Table(["Size", "Keys", "Prefix"], rows)
        try session.printer.show(nil, json: usage.json, table: table) { $0.bytes += table.columns.utf8 }
    }

    /// Adds up the usage of several spans of keys. Each is read at a revision of its own.
    private func usage(of spans: [KeySpan], _ query: KeyUsage.Query, _ session: Session) async throws -> KeyUsage {
        var sum: KeyUsage = KeyUsage()
        for span in spans {
            var query: KeyUsage.Query = query
            query.prefix = span.commonPrefix
            // A member adds up only whole prefixes.
            let part: KeyUsage =
                span.isPrefix
                ? try await usage(query, session)
                : try await KeyUsage(reading: query, within: span, at: try session.client)
            sum.add(part, limit: query.limit)
        }
        return sum
    }

    /// Asks each endpoint in turn to add up the sizes of the keys. If none can, this process reads the keys and adds
    /// them up itself. That read also reports ordinary errors, such as a missing permission.
    private func usage(_ query: KeyUsage.Query, _ session: Session) async throws -> KeyUsage {
        let inspector: Inspector = try session.inspector()
        let endpoints: [(endpoint: String, client: EtcdClient)] = try session.client.eachEndpoint
        for (endpoint, client) in endpoints {
            var scaledTimeout: Duration = Self.baseTimeout
            // Ask for the member's status first. A member that is down or paused is then skipped quickly, instead of
            // using up the long timeout of the usage request.
            do {
                scaledTimeout += .seconds(try await client.status().databaseBytes / Self.slowBytesPerSecond)
            } catch let error as ClientError where error.isTransient {
                if endpoints.count == 1 { throw error }
                continue
            } catch {
                // The member is up, although it refuses to show its status to this user.
            }
            let timeout: Duration = session.hasCommandTimeout ? globals.commandTimeout.duration : scaledTimeout
            do { return try await inspector.usage(query, at: endpoint, within: timeout) } catch {
                // Do not fall back to reading the keys, which would load a busy member even more.
                if (error as? ClientError)?.answer == .tooManyRequests { throw error }
            }
        }
        return try await KeyUsage(reading: query, at: try session.client)
    }
}
