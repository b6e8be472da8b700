import Base
import MartletClient
import NIOCore
import Testing

@Suite struct FrameFilterTests {
    private static func frame(_ kind: UInt8, flags: UInt8 = 0, stream: UInt32, _ payload: [UInt8] = []) -> [UInt8] {
        var bytes = ByteBuffer()
        bytes.writeMultipleIntegers(UInt32(payload.count) << 8 | UInt32(kind), flags, stream)
        return Array(bytes.readableBytesView) + payload
    }

    private static func pieces(of bytes: [UInt8], _ random: inout SeededGenerator) -> [ByteBuffer] {
        var (rest, pieces) = (bytes[...], [ByteBuffer]())
        while !rest.isEmpty {
            let piece = rest.prefix(Int.random(in: 1...40, using: &random))
            pieces.append(ByteBuffer(bytes: piece))
            rest = rest.dropFirst(piece.count)
        }
        return pieces
    }

    /// Stream 1 is answered, 3 and 5 are reset by the client, and 7 by the server.
    @Test func theSameFramesPassHoweverTheBytesAreCut() {
        let (frame, four, eight) = (Self.frame, [UInt8](repeating: 3, count: 4), [UInt8](repeating: 1, count: 8))
        let opening: [[UInt8]] = [1, 3, 5, 7].map { frame(1, 4, $0, eight) + frame(0, 1, $0, eight + four) }
        let sent = Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8) + opening.joined() + frame(3, 0, 3, four)
        let cases: [(received: [UInt8], passed: [UInt8]?)] = [
            (frame(4, 0, 0, []), nil), (frame(6, 0, 0, eight), []), (frame(6, 1, 0, eight), []),
            (frame(1, 4, 1, four), nil), (frame(0, 0, 1, eight), nil), (frame(1, 5, 1, four), nil),
            (frame(3, 0, 1, four), []),
            (frame(1, 0, 3, four), frame(1, 0, 5, four)), (frame(9, 4, 3, four), frame(9, 4, 5, four)),
            (frame(0, 1, 3, eight), frame(0, 1, 5, eight)), (frame(3, 0, 3, four), []),
            (frame(3, 0, 7, four), nil), (frame(3, 0, 7, four), []), (frame(8, 0, 0, four), nil),
            (frame(7, 0, 0, [0xFF, 0xFF, 0xFF, 0xFF] + four), []), (frame(7, 0, 0, [0x80, 0, 0, 5] + eight), []),
            (frame(7, 0, 0, [0, 0, 0, 7] + four), []), (frame(7, 0, 0, four), nil),
        ]
        for seed in UInt64(0)..<200 {
            var (random, filter) = (SeededGenerator(seed: seed), FrameFilter())
            #expect(!filter.hasCalls)
            for piece in Self.pieces(of: sent + frame(3, 0, 5, four), &random) { filter.sent(piece) }
            #expect(filter.hasCalls && filter.lastOpened == 7 && filter.lastTaken == nil)
            var (passed, answers) = ([UInt8](), ByteBuffer())
            for piece in Self.pieces(of: cases.flatMap(\.received), &random) {
                passed += filter.received(piece, answers: &answers).readableBytesView
            }
            #expect(passed == cases.flatMap { $0.passed ?? $0.received }, "seed \(seed)")
            #expect(Array(answers.readableBytesView) == frame(6, 1, 0, eight) && !filter.hasCalls, "seed \(seed)")
            #expect(filter.lastTaken == 5, "seed \(seed)")
        }
    }

    @Test func anotherProtocolPassesForNIOToRefuse() {
        var (filter, answers) = (FrameFilter(), ByteBuffer())
        for text in ["HTTP/1.1 400 Bad Request\r\n", "\r\n"] {
            #expect(filter.received(ByteBuffer(string: text), answers: &answers) == ByteBuffer(string: text))
        }
        #expect(!filter.hasReceivedFrame)
    }

    @Test func anyBytesAreTaken() {
        for seed in UInt64(0)..<300 {
            var (random, filter, answers) = (SeededGenerator(seed: seed), FrameFilter(), ByteBuffer())
            let frames = (0..<30).map { _ in
                Self.frame(
                    .random(in: 0...10, using: &random), flags: .random(in: 0...7, using: &random),
                    stream: .random(in: 0...4, using: &random),
                    Array(repeating: 0, count: .random(in: 0...9, using: &random)))
            }
            var passed = 0
            for piece in Self.pieces(of: Array(frames.joined()), &random) {
                filter.sent(piece)
                passed += filter.received(piece, answers: &answers).readableBytes
            }
            // Only pings, resets and GOAWAY may be held back.
            let kept = frames.filter { ![3, 6, 7].contains($0[3]) }.joined().count
            #expect((kept...frames.joined().count).contains(passed), "seed \(seed)")
        }
    }
}
