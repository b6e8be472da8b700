import ArgumentParser
import Base
import MartletCommandSupport
import Testing

@Suite struct InvocationTests {
    struct Globals: ParsableArguments {
        @Option var endpoints = CommaList(argument: "")
        @Option var insecureTransport: Switch = true
        @Option var writeOut = ""
    }

    struct Root: ParsableCommand {
        static let configuration = CommandConfiguration(subcommands: [Put.self, Purge.self])
    }

    struct Purge: ParsableCommand {}

    struct Put: ParsableCommand {
        @OptionGroup var globals: Globals
        @Flag var prevKv = false
        @Option var rev: Int64 = 0
        @Argument var operands: [Bytes] = []
    }

    private static let syntax = Invocation.Syntax(globals: Globals.self, letters: ["w": "write-out"])

    private func parse(_ words: [[UInt8]], _ environment: [String: String] = [:]) throws -> Put {
        var invocation = try Invocation(words, root: Root.self, syntax: Self.syntax)
        try invocation.readEnvironment(environment, prefix: "T_")
        return try #require(try Root.parseAsRoot(invocation.arguments) as? Put)
    }

    private func parse(_ line: String, _ environment: [String: String] = [:]) throws -> Put {
        try parse(line.split(separator: " ").map { Array($0.utf8) }, environment)
    }

    @Test func flagsStandAnywhere() throws {
        let put = try parse("--endpoints a,b --insecure-transport -w put put k --rev -0x10 --endpoints=c --prev-kv v")
        #expect(put.globals.endpoints.values == ["a", "b", "c"] && put.globals.writeOut == "put")
        #expect(put.rev == -16 && put.prevKv && put.operands.map(\.argument) == ["k", "v"])
        let off = try parse("-wjson put --prev-kv --prev-kv=false --insecure-transport=0 --write-out=")
        #expect(!off.prevKv && !off.globals.insecureTransport.isOn && off.globals.writeOut.isEmpty)
        #expect(try parse("put", ["T_WRITE_OUT": "table"]).globals.writeOut == "table")
    }

    @Test(arguments: ["pu", "get", "put --prev-kv=maybe", "put --rev", "put --rev=x", "put -x", "put --no", "put -w a"])
    func refuses(line: String) {
        #expect(throws: CommandFailure.self) { try parse(line, ["T_WRITE_OUT": "table"]) }
    }

    /// Each of these lines could pass for a request for help, which succeeds and does nothing.
    @Test(arguments: ["-- put k v", "put k -hello", "put k v --help=false"])
    func wordsDoNotVanishIntoTheHelp(line: String) throws {
        func invocation(_ line: String) throws -> Invocation {
            try Invocation(line.split(separator: " ").map { Array($0.utf8) }, root: Root.self, syntax: Self.syntax)
        }
        #expect(throws: CommandFailure.self) { try invocation(line) }
        for help in ["put k -h", "put k --help", "help put k", "-h -- put"] { #expect(try invocation(help).wantsHelp) }
    }

    @Test func operandsAreAnyBytes() throws {
        var random = SeededGenerator(seed: 1)
        let parts =
            ["-", "--", "=", "help", "-h", "\u{10FFFF}", "61", "é", "e\u{301}", " "].map { Array($0.utf8) } + [[0xFF]]
        for _ in 0..<300 {
            let operands = (0..<3).map { _ in
                (0..<Int.random(in: 0...3, using: &random)).flatMap { _ in parts.randomElement(using: &random) ?? [] }
            }
            #expect(try parse([Array("put".utf8), Array("--".utf8)] + operands).operands.map(\.bytes) == operands)
        }
    }

    @Test(arguments: [
        (9, "9 B"), (999, "999 B"), (1000, "1.0 kB"), (9950, "10 kB"), (24_576, "25 kB"), (1 << 31, "2.1 GB"),
    ])
    func sizes(bytes: Int, text: String) { #expect(ByteCount.text(Int64(bytes)) == text) }
}

@Suite struct GoStringTests {
    @Test func quotesAsGoDoes() {
        #expect(
            GoString.quote(Array("a\"\\\n\0\u{7F}é\u{A0}\u{E0001}".utf8) + [0xFF])
                == #""a\"\\\n\x00\x7fé\u00a0\U000e0001\xff""#)
        #expect(
            GoString.words(of: Array(#" put 'a "b' "\101\x42" c"d "#.utf8))
                == ["put", "a \"b", "AB", "c\"d"].map { Array($0.utf8) })
        for line in [#""open"#, "'open", #""\q""#, #""\x4""#, #""\400""#, #""\ud800""#, #""a"b"#, "'a''b'"] {
            #expect(GoString.words(of: Array(line.utf8)) == nil)
        }
    }

    @Test func readsWhatItWrites() {
        var random = SeededGenerator(seed: 2)
        for _ in 0..<2000 {
            let bytes = (0..<Int.random(in: 0...8, using: &random)).map { _ in UInt8.random(in: 0...255, using: &random)
            }
            #expect(GoString.words(of: Array(GoString.quote(bytes).utf8)) == [bytes])
            _ = GoString.words(of: [34, 92] + bytes)
        }
    }
}
