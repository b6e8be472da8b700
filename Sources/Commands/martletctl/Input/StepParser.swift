internal import ArgumentParser
internal import MartletCommandSupport
internal import MartletEtcdProto

/// Turns the lines of `txn`'s input, which are written like the commands `get`, `put` and `del`, into requests.
struct StepParser {
    private struct Step: ParsableCommand {
        static let configuration: CommandConfiguration = CommandConfiguration(subcommands: [
            Get.self, Put.self, Del.self,
        ])
    }

    /// A cache of parsed commands that have no flags, keyed by the command's name. The argument parser takes 2 ms for
    /// each line, so later lines without flags reuse a cached command and replace only its operands.
    private var plainCommands: [[UInt8]: any ParsableCommand] = [:]

    mutating func step(_ line: [UInt8]) async throws -> Etcdserverpb_RequestOp {
        do { return try await request(line) } catch let failure as CommandFailure {
            throw CommandFailure(status: failure.code, "invalid txn request: \(GoString.quote(line)): \(failure)")
        }
    }

    private mutating func request(_ line: [UInt8]) async throws -> Etcdserverpb_RequestOp {
        guard let words = GoString.words(of: line) else {
            throw CommandFailure(.invalidInput, "a quoted word is malformed, or no space follows it")
        }
        var step: Etcdserverpb_RequestOp = Etcdserverpb_RequestOp()
        let parsed: (command: any ParsableCommand, operands: [[UInt8]])? = try parse(words)
        let operands: [Bytes] = parsed?.operands.map { Bytes($0) } ?? []
        switch parsed?.command {
        case var get as Get:
            if get.printValueOnly { throw Self.withoutEffect("print-value-only") }
            if get.stream { throw Self.withoutEffect("stream") }
            get.operands = operands
            step.requestRange = try get.request()
        case var put as Put:
            put.operands = operands
            step.requestPut = try put.request { [] }
        case var del as Del:
            del.operands = operands
            step.requestDeleteRange = try await del.request()
        default: throw CommandFailure(.invalidInput, "it is written like the command get, put or del")
        }
        return step
    }

    /// Returns the command that `words` name with its operands, or nil if they are no valid command line.
    private mutating func parse(_ words: [[UInt8]]) throws -> (command: any ParsableCommand, operands: [[UInt8]])? {
        guard words.count > 1 else { return nil }
        let isPlain: Bool = !words.contains { $0.first == UInt8(ascii: "-") }
        if isPlain, let command = plainCommands[words[0]] { return (command, Array(words[1...])) }
        guard let invocation = try? Invocation(words, root: Step.self, syntax: MartletCtl.syntax),
            let command = try? Step.parseAsRoot(invocation.arguments)
        else { return nil }
        if let flag = invocation.globalSettings.first { throw Self.withoutEffect(flag) }
        if isPlain { plainCommands[words[0]] = command }
        return (command, invocation.operands)
    }

    private static func withoutEffect(_ flag: String) -> CommandFailure {
        CommandFailure(.invalidInput, "--\(flag) has no effect on one request of a transaction")
    }
}
