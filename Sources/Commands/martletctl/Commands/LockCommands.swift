internal import ArgumentParser
internal import FoundationEssentials
internal import MartletClient
internal import MartletCommandSupport
internal import MartletEtcdProto
internal import SwiftProtobuf

struct Lock: ClientCommand {
    static let configuration: CommandConfiguration = .init(
        "lock NAME [-- PROGRAM…]", "Holds a lock while a program runs, or until a signal.",
        """
        PROGRAM gets ETCD_LOCK_KEY, and ETCD_LOCK_REV, which rises from holder to holder. If the lock cannot be kept, \
        or martletctl is killed, PROGRAM and all its descendants get SIGTERM, and SIGKILL at most a second later. \
        While PROGRAM runs, martletctl ignores SIGINT and SIGTERM.

          martletctl lock backup -- ./backup.sh
        """)

    /// The share of the lease's time to live that is left when the program is killed at the latest. The client gives
    /// the lock up earlier, when a tenth is left, so the program has the time in between to obey `SIGTERM`.
    private static let killMargin: Double = 0.02

    @OptionGroup(visibility: .hidden) var globals: Globals
    @Argument(help: .private) var operands: [Bytes] = []
    @Option(help: "Seconds after which the lock of a holder that has died is free.") var ttl: Int64 = 10

    /// Throws if words that seem to be the program's would not reach it. As with etcdctl, the `--` may be left out, and
    /// flags may then follow the program's last word.
    static func requireWholeProgram(in invocation: Invocation) throws {
        func refusal(_ reason: String) -> CommandFailure {
            CommandFailure(.arguments, "\(reason); write lock [FLAGS] NAME -- PROGRAM [ARGUMENTS]")
        }
        // One word after the separator is a program whose lock's name has expanded to nothing, unless it begins with a
        // dash, and so is a name that needs the separator.
        if invocation.terminator == 0, invocation.operands.count == 1, invocation.operands[0].first != UInt8(ascii: "-")
        {
            throw refusal("the lock's name is missing before --")
        }
        if let terminator = invocation.terminator, terminator > 1 {
            throw refusal("the program would not get the -- among its arguments")
        }
        for (name, before) in invocation.flagPlaces
        where before > 1 && (before < invocation.operands.count || name == "help") {
            throw refusal("the program would not get the flag --\(name) among its arguments")
        }
    }

    func run(_ session: Session) async throws {
        try operands.require(1...Int.max, "lock takes a lock name argument and an optional command to execute")
        guard session.terminator != operands.count else {
            throw CommandFailure(.arguments, "found the separator --, but no program after it")
        }
        let client: EtcdClient = try session.client
        let program: [Bytes] = Array(operands.dropFirst())
        // Signals are ignored while the user's program runs under the lock. The keyboard's signals reach the program
        // itself, which keeps the lock while it cleans up.
        let isRunning: Shared<Bool> = Shared(false)
        let ignoresSignals: @Sendable () -> Bool = { isRunning.value }
        let status: Int32 = try await untilSignal(unless: ignoresSignals) {
            try await client.withLock(ByteString(bytes: operands[0].bytes), timeToLive: .seconds(ttl > 0 ? ttl : 60)) {
                lock in
                let response: Etcdserverpb_RangeResponse = try await session.read(lock.key)
                if program.isEmpty { return try await session.hold(response) }
                isRunning.change { $0 = true }
                try Task.checkCancellation()
                let guarded: GuardedProgram = try GuardedProgram()
                let margin: Duration = lock.lease.timeToLive * Self.killMargin
                client.observeExpiry(of: lock.lease.id) { guarded.allow(until: $0 - margin) }
                return try await guarded.run(
                    program,
                    adding: [
                        "ETCD_LOCK_KEY": Array(lock.key.data),
                        "ETCD_LOCK_REV": Array("\(response.header.revision)".utf8),
                    ])
            }
        }
        if status != 0 { throw CommandFailure(status: status, "exit status \(status)") }
    }
}

struct Elect: ClientCommand {
    static let configuration: CommandConfiguration = .init(
        "elect NAME [VALUE]", "Stands in an election and leads until a signal, or prints its leaders.",
        """
          martletctl elect scheduler 10.0.0.1
          martletctl elect scheduler --listen
        """)

    @OptionGroup(visibility: .hidden) var globals: Globals
    @Argument(help: .private) var operands: [Bytes] = []
    @Flag(name: .shortAndLong, help: "Only prints the leaders.") var listen: Bool = false

    func run(_ session: Session) async throws {
        try operands.require(1...2, "elect takes one election name argument and an optional proposal argument")
        try operands.require(
            listen ? 1...1 : 2...2, listen ? "proposal given but -l is set" : "no proposal argument but -l not set")
        let client: EtcdClient = try session.client
        let name: ByteString = ByteString(bytes: operands[0].bytes)
        try await untilSignal {
            guard listen else {
                _ = try await client.withLeadership(
                    of: name, as: ByteString(bytes: operands[1].bytes), timeToLive: .seconds(60)
                ) {
                    try await session.hold(session.read($0.key))
                }
                return
            }
            do {
                for try await case let leader? in client.leaders(of: name) {
                    var response: Etcdserverpb_RangeResponse = try await session.read(leader.key)
                    // Print the leader's key as it was observed, because it may have changed again before this read.
                    response.count = 0
                    response.kvs = [
                        .with {
                            $0.key = leader.key.data
                            $0.value = leader.value.data
                            $0.lease = leader.lease?.rawValue ?? 0
                            $0.createRevision = leader.createRevision
                            $0.modRevision = leader.modRevision
                            $0.version = leader.version
                        }
                    ]
                    try session.printer.show(response)
                }
            } catch is CancellationError {}
        }
    }
}

extension Session {
    fileprivate func read(_ key: ByteString) async throws -> Etcdserverpb_RangeResponse {
        try await call("KV/Range", Etcdserverpb_RangeRequest.with { $0.key = key.data }, as: .retryable)
    }

    /// Prints the key of the lock or the leadership that is held, and then waits until the task is cancelled.
    fileprivate func hold(_ response: Etcdserverpb_RangeResponse) async throws -> Int32 {
        try printer.show(response)
        while (try? await Task.sleep(for: .seconds(3600))) != nil {}
        return 0
    }
}
