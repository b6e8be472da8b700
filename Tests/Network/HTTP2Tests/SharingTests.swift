import Base
import HTTP2TestSupport
import MartletConnections
import MartletGzip
import MartletHTTP2
import NIOCore
import Testing

/// Calls share a connection: none is starved or ended by another one.
@Suite struct SharingTests {
    private let sized = TestService.Method.size.path
    private let echo = TestService.Method.echo.path

    @Test func longResponsesTakeTurnsAndShortOnesPass() throws {
        let connection = try RawConnection()
        _ = try connection.send(Frame.preface + Frame.settings([(4, 1 << 24)]))
        for stream in [1, 3] as [UInt32] { _ = try connection.send(Call.unary(stream, sized, size(1_000_000))) }
        _ = try connection.send(Call.unary(5, echo, [1]))
        let order = try connection.send(Frame.windowUpdate(0, 1 << 24)).filter { $0.type == 0 }.map(\.stream)
        #expect(order.prefix(3).contains(5) && Set(order.prefix(6)) == [1, 3, 5], "\(order)")
    }

    @Test func refusedRequestsInFlightKeepTheConnection() throws {
        let connection = try RawConnection()
        _ = try connection.send(Frame.hello)
        for stream in stride(from: UInt32(1), to: 60, by: 2) {
            let start = Frame.data(stream, Call.message([], length: 3_000_000))
            #expect(
                CallResult(try connection.send(Frame.headers(stream, Call.fields(echo)) + start), stream: stream).grpc
                    == "8")
            let rest = Array(repeating: Frame.data(stream, [0]), count: 100).flatMap { $0 }
            #expect(try connection.send(rest).goAway == nil)
        }
        #expect(CallResult(try connection.send(Call.unary(61, echo, [1])), stream: 61).grpc == "0")
    }

    @Test(arguments: UInt64(1)...12) func longMetadataEndsItsOwnCallAlone(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        let long = String(repeating: "a", count: 65_537 + random.next(below: 200_000))
        let fields = [
            [("x", long)], [(long, "x")], [("x", long), ("y", long)],
            (0..<100).map { ("x\($0)", String(long.prefix(2000))) },
        ]
        var block = Frame.block(Call.fields(echo, fields[Int(seed) % fields.count]))
        // A field for HPACK's table, which the next call refers to.
        block += [0x40, 5] + Array("token".utf8) + [1, UInt8(ascii: "t")]
        var bytes = Frame.hello + Call.unary(1, TestService.Method.hold.path, [1])
        for start in stride(from: 0, to: block.count, by: 16_384) {
            let piece = block[start...].prefix(16_384)
            bytes += Frame.raw(
                type: start == 0 ? 1 : 9, flags: piece.endIndex == block.count ? 4 : 0, stream: 3, Array(piece))
        }
        bytes += Frame.data(3, Call.message([1]), end: true)
        bytes += Frame.raw(type: 1, flags: 4, stream: 5, Frame.block(Call.fields(echo)) + [0x80 | 62])
        bytes += Frame.data(5, Call.message([1]), end: true)

        let connection = try RawConnection()
        var frames: [ReceivedFrame] = []
        var rest = bytes[...]
        while !rest.isEmpty {
            let piece = rest.prefix(1 + random.next(below: random.chance(1, in: 2) ? 12 : 100_000))
            rest = rest.dropFirst(piece.count)
            frames += try connection.send(Array(piece))
        }
        #expect(frames.goAway == nil && connection.service.cancelled.isEmpty, "seed \(seed)")
        #expect(CallResult(frames, stream: 3).reset != nil && CallResult(frames, stream: 5).grpc == "0")
        #expect(connection.service.received.last?.metadata?.token == "t")
    }

    @Test(arguments: [(100, false), (50_000, true)]) func gzipAnswersGzip(count: Int, isCompressed: Bool) throws {
        let connection = try RawConnection()
        let frames = try connection.send(Frame.hello + Call.unary(1, sized, size(count), [("grpc-encoding", "gzip")]))
        #expect(frames.contains { $0.fields["grpc-encoding"] == "gzip" })
        let body = CallResult(frames).body
        #expect(body.first == (isCompressed ? 1 : 0))
        let message = Array(body.dropFirst(5))
        #expect((isCompressed ? try Gzip.decompress(message, limit: count) : message) == pattern(count))
    }

    @Test func veryLargeResponsesTakeTurnsAndHinderNoSmallOnes() throws {
        var configuration = HTTP2ServerConfiguration()
        configuration.memory = MemoryBudget(limit: 100_000)
        let first = try RawConnection(configuration)
        _ = try first.send(Frame.hello)
        var frames = try first.send(Call.unary(1, sized, size(300_000)))
        let second = try RawConnection(beside: first)
        _ = try second.send(Frame.hello + Call.unary(1, TestService.Method.hold.path, [1]))
        let waiting = try #require(second.service.connection)
        #expect(!waiting.reserve(300_000, for: 1))
        #expect(CallResult(try second.send(Call.unary(3, sized, size(300_000))), stream: 3).grpc == "8")
        #expect(CallResult(try second.send(Call.unary(5, sized, size(5000))), stream: 5).grpc == "0")
        frames += try first.send(Call.unary(3, sized, size(1000)))
        frames += try first.send(Frame.windowUpdate(0, 1 << 20) + Frame.windowUpdate(1, 1 << 20))
        #expect(CallResult(frames).body == Call.message(pattern(300_000)) && CallResult(frames, stream: 3).grpc == "0")
        #expect(waiting.reserve(300_000, for: 1))
    }

    @Test func longResponsesThatCannotWaitMayExceedTheShare() throws {
        var configuration = HTTP2ServerConfiguration()
        configuration.memory = MemoryBudget(limit: 400_000)
        let client = try RawConnection(configuration)
        _ = try client.send(Frame.preface + Frame.settings([(4, 0)]))
        let statuses = try stride(from: UInt32(1), to: 40, by: 2).map { stream in
            CallResult(try client.send(Call.unary(stream, sized, size(20_000))), stream: stream).grpc
        }
        #expect(statuses.prefix(13).allSatisfy { $0 == nil } && statuses.last == "8")
    }

    @Test func reservationsStopBeforeResponsesAreRefused() throws {
        var configuration = HTTP2ServerConfiguration()
        configuration.memory = MemoryBudget(limit: 100_000)
        let client = try RawConnection(configuration)
        _ = try client.send(Frame.preface + Frame.settings([(4, 0)]))
        let streams = (0..<100).map { StreamID(2 * $0 + 1) }
        for stream in streams { _ = try client.send(Call.unary(UInt32(stream), TestService.Method.hold.path, [1])) }
        let connection = try #require(client.service.connection)
        let admitted = streams.filter { connection.reserve(1000, for: $0) }
        #expect((24...26).contains(admitted.count))
        for stream in admitted { connection.respond(stream, message: pattern(1000)[...]) }
        // What cannot wait still has room.
        #expect(try client.send(Call.unary(201, sized, size(3000))).allSatisfy { $0.fields["grpc-status"] == nil })
        #expect(!connection.reserve(1000, for: 199))
        _ = try client.send(Frame.settings([(4, 65_535)]))
        #expect(connection.reserve(30_000, for: 199) && !connection.reserve(30_000, for: 197))
        _ = try client.send(Frame.reset(199))
        #expect(connection.reserve(30_000, for: 197))
    }
}
