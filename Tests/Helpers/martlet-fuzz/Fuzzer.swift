import Foundation
import Synchronization

/// A reader of bytes from outside. It may refuse them, but must not trap, hang, leak or touch memory of others.
protocol FuzzTarget: SendableMetatype {
    /// Valid inputs, from which libFuzzer derives the others.
    static func seeds() throws -> [[UInt8]]
    /// - Throws: if the reader refuses the input.
    static func read(_ input: [UInt8]) throws
}

/// A refusal for which the reader has no error of its own.
struct Refusal: Error {}

@_silgen_name("LLVMFuzzerRunDriver")
func runLibFuzzer(
    _ count: UnsafeMutablePointer<Int32>,
    _ arguments: UnsafeMutablePointer<UnsafeMutablePointer<UnsafeMutablePointer<CChar>?>>,
    _ test: @convention(c) (UnsafePointer<UInt8>?, Int) -> Int32
) -> Int32

@main enum Fuzzer {
    static let accepted: Atomic<Int> = Atomic(0)
    static let target: any FuzzTarget.Type = {
        switch CommandLine.arguments.dropFirst().first {
        case "http2": return HTTP2Target.self
        case "wal": return WALTarget.self
        case "bolt": return BoltTarget.self
        default:
            print("usage: martlet-fuzz http2|wal|bolt (--seed FOLDER | ARGUMENT OF LIBFUZZER...)")
            exit(1)
        }
    }()

    static func main() throws {
        let target: any FuzzTarget.Type = target
        if CommandLine.arguments.count == 4, CommandLine.arguments[2] == "--seed" {
            for (number, seed) in try target.seeds().enumerated() {
                // With refused seeds, a run would pass without getting into the reader.
                try target.read(seed)
                try Data(seed).write(to: URL(fileURLWithPath: "\(CommandLine.arguments[3])/seed-\(number)"))
            }
            return
        }
        atexit { print("the reader accepted \(Fuzzer.accepted.load(ordering: .relaxed)) inputs") }
        var (count, arguments) = (CommandLine.argc - 1, CommandLine.unsafeArgv + 1)
        exit(runLibFuzzer(&count, &arguments) { testOneInput($0, $1) })
    }
}

/// libFuzzer's own `main` refers to this name, although ours replaces it.
@_cdecl("LLVMFuzzerTestOneInput")
public func testOneInput(_ bytes: UnsafePointer<UInt8>?, _ count: Int) -> Int32 {
    if (try? Fuzzer.target.read(Array(UnsafeBufferPointer(start: bytes, count: count)))) != nil {
        Fuzzer.accepted.add(1, ordering: .relaxed)
    }
    return 0
}
