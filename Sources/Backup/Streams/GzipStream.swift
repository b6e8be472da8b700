internal import MartletGzip

/// Decompresses a gzip file (RFC 1952) piece by piece. The file may have several gzip members.
final class GzipStream: Decompression {
    private static let outputBytes: Int = 128 << 10

    private(set) var hasEnded: Bool = false
    private let inflater: Inflater = Inflater(outputBytes: GzipStream.outputBytes)

    func process(_ input: [UInt8], emit: ([UInt8]) throws -> Void) throws {
        var consumed: Int = 0
        while !hasEnded || input.dropFirst(consumed).first == 0x1F {
            if hasEnded { inflater.reset() }
            let step: Inflater.Step = inflater.step(input[consumed...])
            if case .corrupt(let reason) = step.outcome { throw MalformedBytes(reason) }
            consumed += step.consumed
            hasEnded = step.outcome == .memberEnded
            if !step.output.isEmpty { try emit(Array(step.output)) }
            if consumed == input.count, step.output.count < Self.outputBytes { return }
        }
        guard consumed == input.count else { throw MalformedBytes("there are bytes behind its end") }
    }
}
