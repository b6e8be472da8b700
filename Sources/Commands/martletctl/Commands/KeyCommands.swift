internal import ArgumentParser
internal import FoundationEssentials
internal import MartletClient
internal import MartletCommandSupport
internal import MartletEtcdProto
internal import SwiftProtobuf

struct Get: ClientCommand {
    static let configuration: CommandConfiguration = .init(
        "get KEY [END]", "Reads a key, or the keys from KEY to before END.",
        """
          martletctl get /registry/ --prefix --keys-only --limit 10
          martletctl get config --rev 42 --print-value-only
        """)

    @OptionGroup(visibility: .hidden) var globals: Globals
    @Argument(help: .private) var operands: [Bytes] = []
    @Flag(help: "All keys that begin with KEY.") var prefix: Bool = false
    @Flag(help: "KEY and all keys behind it.") var fromKey: Bool = false
    @Option(help: "Reads at this revision.") var rev: Int64 = 0
    @Option(help: "At most so many keys.") var limit: Int64 = 0
    @Option(help: "ASCEND or DESCEND.") var order: String = ""
    @Option(help: "KEY, VERSION, CREATE, MODIFY or VALUE.") var sortBy: String = ""
    @Option(help: "l for linearizable, s for what one member has.") var consistency: String = "l"
    @Flag(help: "Leaves out the values.") var keysOnly: Bool = false
    @Flag(help: "Only counts; goes with -w fields.") var countOnly: Bool = false
    @Flag(help: "Leaves out the keys.") var printValueOnly: Bool = false
    @Option(help: "Only keys created at this revision or later.") var minCreateRev: Int64 = 0
    @Option(help: "Only keys created at this revision or earlier.") var maxCreateRev: Int64 = 0
    @Option(help: "Only keys last changed at this revision or later.") var minModRev: Int64 = 0
    @Option(help: "Only keys last changed at this revision or earlier.") var maxModRev: Int64 = 0
    @Flag(help: "Has the server send the keys in parts (3.7).") var stream: Bool = false

    func request() throws -> Etcdserverpb_RangeRequest {
        try operands.requireApartFromEmptyWords(
            1...2, "get command needs one argument as key and an optional argument as range_end")
        var request: Etcdserverpb_RangeRequest = Etcdserverpb_RangeRequest()
        (request.key, request.rangeEnd) = try bounds(operands[...], prefix: prefix, fromKey: fromKey)
        guard !(keysOnly && countOnly) else {
            throw CommandFailure(
                .arguments, "`--keys-only` and `--count-only` cannot be set at the same time, choose one")
        }
        request.serializable = try isSerializable(consistency)
        let orders: [String: Etcdserverpb_RangeRequest.SortOrder] = ["": .none, "ASCEND": .ascend, "DESCEND": .descend]
        let targets: [String: Etcdserverpb_RangeRequest.SortTarget] = [
            "": .key, "KEY": .key, "VERSION": .version, "CREATE": .create, "MODIFY": .mod, "VALUE": .value,
        ]
        guard let order = orders[order.uppercased()] else {
            throw CommandFailure(.unsupported, "bad sort order \(order)")
        }
        guard let target = targets[sortBy.uppercased()] else {
            throw CommandFailure(.unsupported, "bad sort target \(sortBy)")
        }
        // Keys are returned in ascending order anyway, and a server that is asked to sort reads the whole range.
        // Any other target needs an explicit order, because without one etcd applies the limit before it sorts.
        request.sortOrder = order == .descend ? .descend : target == .key ? .none : .ascend
        request.sortTarget = target
        for (least, most) in [(minCreateRev, maxCreateRev), (minModRev, maxModRev)] where most > 0 && least > most {
            throw CommandFailure(.unsupported, "the least revision, \(least), is above the greatest, \(most)")
        }
        request.minCreateRevision = max(minCreateRev, 0)
        request.maxCreateRevision = max(maxCreateRev, 0)
        request.minModRevision = max(minModRev, 0)
        request.maxModRevision = max(maxModRev, 0)
        request.limit = limit
        request.revision = max(rev, 0)
        request.keysOnly = keysOnly
        request.countOnly = countOnly
        return request
    }

    func run(_ session: Session) async throws {
        let request: Etcdserverpb_RangeRequest = try request()
        let kind: CallKind = request.serializable ? .local : .retryable
        // A stream cannot have an explicit order, and without one etcd sorts each message separately. So a range that
        // is only given a sort target is read in one message.
        let isStreamed: Bool = stream && (request.sortTarget == .key || !order.isEmpty)
        let response: Etcdserverpb_RangeResponse =
            isStreamed
            ? try await streamed(request, kind, session) : try await session.call("KV/Range", request, as: kind)
        if countOnly, session.printer.format != .fields {
            throw CommandFailure(.arguments, "--count-only is only for `--write-out=fields`")
        }
        if printValueOnly, session.printer.format != .simple {
            throw CommandFailure(.arguments, "print-value-only is only for `--write-out=simple`")
        }
        try session.printer.show(response, withKeys: !printValueOnly)
    }

    private func streamed(_ request: Etcdserverpb_RangeRequest, _ kind: CallKind, _ session: Session) async throws
        -> Etcdserverpb_RangeResponse
    {
        let whole: Shared<Etcdserverpb_RangeResponse> = Shared(Etcdserverpb_RangeResponse())
        try await session.client.call("KV/RangeStream", request, as: kind, limit: session.limits.timeout) {
            (part: Etcdserverpb_RangeStreamResponse) in
            try whole.change { try $0.merge(serializedBytes: part.rangeResponse.serializedData()) }
        }
        return whole.value
    }
}

struct Put: ClientCommand {
    static let configuration: CommandConfiguration = .init(
        "put KEY [VALUE]", "Writes a key.",
        """
        Without VALUE it is read from standard input, and may be any bytes. `--` ends the flags.

          martletctl put certificate <server.der
          martletctl put offset -- -1
        """)

    @OptionGroup(visibility: .hidden) var globals: Globals
    @Argument(help: .private) var operands: [Bytes] = []
    @Option(help: "The lease that the key ends with, in hexadecimal.") var lease: String = "0"
    @Flag(help: "Prints the key as it was.") var prevKv: Bool = false
    @Flag(help: "Keeps the key's value.") var ignoreValue: Bool = false
    @Flag(help: "Keeps the key's lease.") var ignoreLease: Bool = false

    func request(input: () throws -> [UInt8]) throws -> Etcdserverpb_PutRequest {
        let usage: String = "put command needs 1 argument and input from stdin or 2 arguments"
        try operands.requireApartFromEmptyWords(1...2, usage + "; put quotes around a value with spaces")
        var request: Etcdserverpb_PutRequest = Etcdserverpb_PutRequest()
        if ignoreValue {
            try operands.require(1...1, "put command needs only 1 argument when 'ignore-value' is set")
        } else {
            request.value = try operands.dropFirst().first?.data ?? Data(input())
            guard operands.count > 1 || !request.value.isEmpty else { throw CommandFailure(.arguments, usage) }
        }
        request.key = operands[0].data
        request.lease = try hexadecimal(lease, of: "lease")
        request.prevKv = prevKv
        request.ignoreValue = ignoreValue
        request.ignoreLease = ignoreLease
        return request
    }

    func run(_ session: Session) async throws {
        let response: Etcdserverpb_PutResponse = try await session.call(
            "KV/Put", request(input: StandardInput.all), as: .change)
        try session.printer.show(response, fields: { $0.fields(.responsePut(response)) }) {
            $0.simple(.responsePut(response))
        }
    }
}

struct Del: ClientCommand {
    static let configuration: CommandConfiguration = .init(
        "del KEY [END]", "Deletes a key, or the keys from KEY to before END, and prints how many.",
        "  martletctl del /sessions/ --prefix")

    @OptionGroup(visibility: .hidden) var globals: Globals
    @Argument(help: .private) var operands: [Bytes] = []
    @Flag(help: "All keys that begin with KEY.") var prefix: Bool = false
    @Flag(help: "KEY and all keys behind it.") var fromKey: Bool = false
    @Flag(help: "Prints the deleted keys.") var prevKv: Bool = false
    @Flag(help: "END is meant: no warning, and no pause.") var range: Bool = false

    func request() async throws -> Etcdserverpb_DeleteRangeRequest {
        try operands.require(1...2, "del command needs one argument as key and an optional argument as range_end")
        var request: Etcdserverpb_DeleteRangeRequest = Etcdserverpb_DeleteRangeRequest()
        (request.key, request.rangeEnd) = try bounds(operands[...], prefix: prefix, fromKey: fromKey)
        request.prevKv = prevKv
        if operands.count == 2, !range {
            Terminal.note(
                "Warning: Keys between \(GoString.quote(request.key)) and \(GoString.quote(request.rangeEnd)) will be "
                    + "deleted in 2 seconds. Ctrl-C cancels that; --range leaves out the pause.")
            try await Task.sleep(for: .seconds(2))
        }
        return request
    }

    func run(_ session: Session) async throws {
        let response: Etcdserverpb_DeleteRangeResponse = try await session.call(
            "KV/DeleteRange", request(), as: .change)
        try session.printer.show(response, fields: { $0.fields(.responseDeleteRange(response)) }) {
            $0.simple(.responseDeleteRange(response))
        }
    }
}

struct Compaction: ClientCommand {
    static let configuration: CommandConfiguration = .init(
        "compaction REVISION", "Drops the history before a revision.")

    @OptionGroup(visibility: .hidden) var globals: Globals
    @Argument(help: .private) var operands: [String] = []
    @Flag(help: "Waits until it is gone from the member's file.") var physical: Bool = false

    func run(_ session: Session) async throws {
        let text: String = try operands.only("compaction command needs 1 argument")
        guard let revision = Int64(text) else {
            throw CommandFailure(.failed, "\(text.debugDescription) is no revision")
        }
        let request: Etcdserverpb_CompactionRequest = .with {
            $0.revision = revision
            $0.physical = physical
        }
        let _: Etcdserverpb_CompactionResponse = try await session.call("KV/Compact", request, as: .change)
        Terminal.print("compacted revision \(revision)")
    }
}
