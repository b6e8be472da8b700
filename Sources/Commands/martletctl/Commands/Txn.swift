internal import ArgumentParser
internal import FoundationEssentials
internal import MartletClient
internal import MartletCommandSupport
internal import MartletEtcdProto
internal import SwiftProtobuf

struct Txn: ClientCommand {
    static let configuration: CommandConfiguration = .init(
        "txn", "Carries out a transaction from standard input.",
        """
        The input has three parts, each ended by an empty line: conditions, the requests for when all hold, and those \
        for when one does not. The end of the input may replace the last empty line, and only empty lines may follow. \
        Each condition has a line of its own, and compares value, version, create, mod or lease with =, !=, < or >.

          martletctl txn <<'END'
          version("owner") = "0"

          put owner "first one"

          get owner

          END
        """)

    @OptionGroup(visibility: .hidden) var globals: Globals
    @Argument(help: .private) var operands: [String] = []
    @Flag(name: .shortAndLong, help: "Asks for each part.") var interactive: Bool = false

    func run(_ session: Session) async throws {
        try operands.require(0...0, "txn command does not accept argument")
        // Load the settings now, because a password on standard input comes before the transaction.
        _ = try session.settings
        var request: Etcdserverpb_TxnRequest = Etcdserverpb_TxnRequest()
        request.compare = try lines("compares:").map(Self.condition)
        var parser: StepParser = StepParser()
        for line in try lines("success requests (get, put, del):") {
            request.success.append(try await parser.step(line))
        }
        for line in try lines("failure requests (get, put, del):", isLastPart: true) {
            request.failure.append(try await parser.step(line))
        }
        try requireEndOfInput()
        let response: Etcdserverpb_TxnResponse = try await session.call("KV/Txn", request, as: .change)
        try session.printer.show(response, fields: { $0.fields(.responseTxn(response)) }) {
            $0.simple(.responseTxn(response))
        }
    }

    /// Reads one part of the input, up to the empty line that closes it.
    /// - Parameter isLastPart: whether the end of the input may close the part too. On a terminal it never does,
    ///   because people press Ctrl-D to give up.
    private func lines(_ prompt: String, isLastPart: Bool = false) throws -> [[UInt8]] {
        if interactive { Terminal.print(prompt) }
        let mayEnd: Bool = isLastPart && !StandardInput.isTerminal
        var lines: [[UInt8]] = []
        while let read = StandardInput.line(mayBeOpen: mayEnd), !StandardInput.hasFailed {
            let line: [UInt8] = Array(read.trimmingPrefix("\u{FEFF}".utf8))
            if line.allSatisfy(GoString.isSpace) { return lines }
            if StandardInput.hasEnded { try Self.checkUnterminated(line) }
            lines.append(line)
        }
        if StandardInput.hasFailed {
            throw CommandFailure(.invalidInput, "cannot read standard input; nothing was sent")
        }
        guard mayEnd else {
            throw CommandFailure(.invalidInput, "EOF before the empty line that ends a part; nothing was sent")
        }
        return lines
    }

    /// Throws if a last line that has no line feed may be the first half of a write. A broken pipe could turn
    /// `del --prefix /app/old/` into `del --prefix /app/`.
    private static func checkUnterminated(_ line: [UInt8]) throws {
        if StandardInput.isFile || GoString.words(of: line)?.first == Array("get".utf8) { return }
        throw CommandFailure(
            .invalidInput,
            "EOF within the line \(GoString.quote(line)), which may be cut short: end it with a line feed; nothing "
                + "was sent")
    }

    /// Throws if text follows the three parts of a transaction's input: conditions, success requests and failure
    /// requests. Such text means that an extra empty line has moved requests into the wrong part.
    private func requireEndOfInput() throws {
        // Do not wait for EOF: a program may keep the pipe open while it waits for the result, which etcdctl allows.
        let silence: Duration = interactive && StandardInput.isTerminal ? .zero : .seconds(1)
        guard let text = StandardInput.remainingText(unlessSilentFor: silence) else { return }
        throw CommandFailure(
            .invalidInput,
            "\(GoString.quote(text)) follows the third part: each empty line ends a part, so there is one too many "
                + "before it; nothing was sent")
    }

    /// Parses a condition of the form `TARGET("KEY") RELATION "VALUE"`.
    private static func condition(_ line: [UInt8]) throws -> Etcdserverpb_Compare {
        let malformed: CommandFailure = CommandFailure(
            .invalidInput, "malformed comparison: \(GoString.quote(line)); it is written like mod(\"key\") > \"0\"")
        var rest: ArraySlice<UInt8> = line.drop(while: GoString.isSpace)
        func take(until isEnd: (UInt8) -> Bool) -> String {
            let word: ArraySlice<UInt8> = rest.prefix { !isEnd($0) }
            rest = rest.dropFirst(word.count + 1).drop(while: GoString.isSpace)
            return String(decoding: word, as: UTF8.self)
        }
        let target: String = take { $0 == UInt8(ascii: "(") }
        let relations: [String: Etcdserverpb_Compare.CompareResult] = [
            "=": .equal, "!=": .notEqual, "<": .less, ">": .greater,
        ]
        guard let key = GoString.unquote(&rest), take(until: GoString.isSpace) == ")",
            let relation = relations[take(until: GoString.isSpace)], let value = GoString.unquote(&rest)
        else { throw malformed }
        guard rest.allSatisfy(GoString.isSpace) else {
            throw CommandFailure(
                .invalidInput,
                "text follows the comparison: \(GoString.quote(line)); each condition needs a line of its own")
        }
        var compare: Etcdserverpb_Compare = .with {
            $0.key = Data(key)
            $0.result = relation
        }
        let text: String = String(decoding: value, as: UTF8.self)
        switch (target, Int64(text, radix: target == "lease" ? 16 : 10)) {
        case ("val", _), ("value", _):
            compare.target = .value
            compare.value = Data(value)
        case ("ver", let number?), ("version", let number?):
            compare.target = .version
            compare.version = number
        case ("c", let number?), ("create", let number?):
            compare.target = .create
            compare.createRevision = number
        case ("m", let number?), ("mod", let number?):
            compare.target = .mod
            compare.modRevision = number
        case ("lease", let number?):
            compare.target = .lease
            compare.lease = number
        default: throw malformed
        }
        return compare
    }
}
