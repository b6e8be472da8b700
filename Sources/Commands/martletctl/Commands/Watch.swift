internal import ArgumentParser
internal import FoundationEssentials
internal import MartletClient
internal import MartletCommandSupport
internal import MartletEtcdProto
internal import SwiftProtobuf

struct Watch: ClientCommand {
    static let configuration: CommandConfiguration = .init(
        "watch [KEY [END]] [-- PROGRAM…]", "Prints the changes of keys as they happen.",
        """
        PROGRAM runs for each change, with ETCD_WATCH_KEY, ETCD_WATCH_VALUE, ETCD_WATCH_EVENT_TYPE and \
        ETCD_WATCH_REVISION, the revision of that change. ETCDCTL_WATCH_KEY and ETCDCTL_WATCH_RANGE_END may stand \
        for KEY and END.

          martletctl watch /config/ --prefix -- systemctl reload nginx
        """)

    /// The flags that describe a single watch. Only these may stand on a line of `--interactive`.
    private static let flagsOfOneWatch: Set<String> = ["prefix", "rev", "prev-kv", "progress-notify"]

    @OptionGroup(visibility: .hidden) var globals: Globals
    @Argument(help: .private) var operands: [Bytes] = []
    @Flag(help: "All keys that begin with KEY.") var prefix: Bool = false
    @Option(help: "Begins with the changes of this revision.") var rev: Int64 = 0
    @Flag(help: "Also prints each key as it was.") var prevKv: Bool = false
    @Flag(help: "Prints the revision now and then while nothing changes.") var progressNotify: Bool = false
    @Flag(name: .shortAndLong, help: "Reads lines with `watch …` and `progress` from standard input.")
    var interactive: Bool = false

    func run(_ session: Session) async throws {
        if interactive { return try await converse(session) }
        let (request, program): (Etcdserverpb_WatchCreateRequest, [Bytes]) = try request(terminator: session.terminator)
        try await follow(session.client.subscribe(request), program, session)
        throw CommandFailure(.interrupted, "watch is canceled by the server")
    }

    private func request(terminator: Int?) throws -> (Etcdserverpb_WatchCreateRequest, program: [Bytes]) {
        var keys: [Bytes] = Array(operands.prefix(terminator ?? .max))
        let program: [Bytes] = Array(operands.dropFirst(keys.count))
        if terminator != nil {
            try program.require(1...Int.max, "bad number of arguments (found separator --, but no commands)")
        }
        let named: [String] = ["KEY", "RANGE_END"].map {
            ProcessInfo.processInfo.environment["ETCDCTL_WATCH_\($0)"] ?? ""
        }
        if !named[0].isEmpty {
            try keys.require(0...0, "bad number of arguments (found conflicting environment key)")
            keys = named.filter { !$0.isEmpty }.map { Bytes(Array($0.utf8)) }
        } else if !named[1].isEmpty {
            throw CommandFailure(.arguments, "ETCDCTL_WATCH_KEY is empty but got ETCDCTL_WATCH_RANGE_END")
        }
        try keys.require(1...2, "bad number of arguments; a program follows `--`")
        var request: Etcdserverpb_WatchCreateRequest = Etcdserverpb_WatchCreateRequest()
        (request.key, request.rangeEnd) = try bounds(keys[...], prefix: prefix, fromKey: false)
        request.startRevision = rev
        request.prevKv = prevKv
        request.progressNotify = progressNotify
        return (request, program)
    }

    /// Prints the responses of a watch, and runs `program` for each event. Returns when the server has cancelled the
    /// watch.
    private func follow(_ watch: Subscription, _ program: [Bytes], _ session: Session) async throws {
        do {
            try await watch.forEach { response in
                if response.events.isEmpty, response.compactRevision == 0 {
                    Terminal.print("progress notify: \(response.header.revision)")
                }
                try session.printer.show(response)
                for event in response.events where !program.isEmpty {
                    let variables: [String: String] = [
                        "ETCD_WATCH_REVISION": "\(event.kv.modRevision)",
                        "ETCD_WATCH_EVENT_TYPE": "\"\(event.typeName)\"",
                        "ETCD_WATCH_KEY": GoString.quote(event.kv.key),
                        "ETCD_WATCH_VALUE": GoString.quote(event.kv.value),
                    ]
                    let status: Int32 = try await execute(program, adding: variables.mapValues { Array($0.utf8) })
                    if status != 0 {
                        throw CommandFailure(.failed, "\(GoString.quote(program[0].bytes)) ended with \(status)")
                    }
                }
            }
        } catch let error as ClientError where error.answer != .authFailed && error.answer != .noPasswordUser {
            Terminal.note("watch was canceled (\(error))")
        }
    }

    private func converse(_ session: Session) async throws {
        let advice: String =
            "with --interactive, the keys, the flags and the program of a watch belong on its line of the input"
        try operands.require(0...0, advice)
        guard !prefix, rev == 0, !prevKv, !progressNotify else { throw CommandFailure(.arguments, advice) }
        let client = try session.client
        while let line = await StandardInput.nextLine() {
            let words: [[UInt8]] = GoString.words(of: line) ?? []
            switch words.first.map({ String(decoding: $0, as: UTF8.self) }) {
            case "progress" where words.count == 1: client.requestProgress()
            case "progress": Terminal.note("Invalid command \(GoString.quote(line)) (progress takes no arguments)")
            case "watch":
                do {
                    let invocation: Invocation = try Invocation(
                        Array(words.dropFirst()), root: Self.self, syntax: MartletCtl.syntax)
                    if let other = invocation.settings.first(where: { !Self.flagsOfOneWatch.contains($0.name) }) {
                        throw CommandFailure(.arguments, "--\(other.name) belongs on the command line of martletctl")
                    }
                    let (request, program): (Etcdserverpb_WatchCreateRequest, [Bytes]) = try Self.parse(
                        invocation.arguments
                    )
                    .request(terminator: invocation.terminator)
                    let watch = client.subscribe(request)
                    Task { do { try await follow(watch, program, session) } catch { Terminal.fail(error) } }
                } catch {
                    Terminal.note("Invalid command \(GoString.quote(line)) (\(error))")
                }
            default: Terminal.note("Invalid command \(GoString.quote(line)) (watch and progress supported)")
            }
        }
        throw CommandFailure(.invalidInput, "error reading watch request line: EOF")
    }
}
