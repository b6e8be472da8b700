import Base
import Foundation
import HTTP2TestSupport
import MartletConnections
import MartletHTTP2
import NIOCore
import NIOEmbedded
import NIOPosix
import Testing

private let echo = TestService.Method.echo.path
private let hold = TestService.Method.hold.path
private let calm: UInt32 = 11

@Suite struct AbuseTests {
    @Test func endsRapidReset() throws {
        var configuration = HTTP2ServerConfiguration()
        configuration.resetBurst = 100
        configuration.resetsPerSecond = 10
        let connection = try RawConnection(configuration)
        _ = try connection.send(Frame.hello)
        var frames: [ReceivedFrame] = []
        var stream: UInt32 = 1
        while connection.isOpen && stream < 1000 {
            frames += try connection.send(Call.unary(stream, hold, [1]) + Frame.reset(stream))
            stream += 2
        }
        #expect(frames.goAway?.error == calm)
        #expect(frames.goAway?.text == "too_many_resets")
        #expect(stream == 203)
        #expect(connection.service.received.isEmpty)
    }

    /// Streams that the client makes the server reset count as well.
    @Test func endsProvokedResets() throws {
        var configuration = HTTP2ServerConfiguration()
        configuration.resetBurst = 100
        let connection = try RawConnection(configuration)
        _ = try connection.send(Frame.hello)
        var frames: [ReceivedFrame] = []
        var stream: UInt32 = 1
        while connection.isOpen && stream < 1000 {
            frames += try connection.send(Frame.headers(stream, Call.fields(hold)) + Frame.windowUpdate(stream, 0))
            stream += 2
        }
        #expect(frames.goAway?.error == calm || !connection.isOpen)
        #expect(stream <= 203)
    }

    @Test(arguments: [
        ("SETTINGS", Frame.emptySettings), ("PRIORITY", Frame.priority(1)), ("empty DATA", Frame.data(1, [])),
    ]) func endsFlood(_ name: String, _ frame: [UInt8]) throws {
        let connection = try RawConnection()
        _ = try connection.send(Frame.hello + Frame.headers(1, Call.fields(hold)))
        var frames: [ReceivedFrame] = []
        var sent = 0
        while connection.isOpen && sent < 5000 {
            frames += try connection.send((0..<50).flatMap { _ in frame })
            sent += 50
        }
        #expect(frames.goAway?.error == calm)
        #expect(frames.goAway?.text == "too_many_idle_frames")
        #expect(sent <= 1050)
    }

    /// grpc-go answers data with a ping, to measure its bandwidth.
    @Test func aPingAfterEachResponseIsNoFlood() throws {
        let connection = try RawConnection()
        _ = try connection.send(Frame.hello)
        for index in 0..<UInt32(3 * HTTP2ServerConfiguration().idleFrameBurst) {
            try #require(try connection.send(Call.unary(2 * index + 1, echo, [1])).goAway == nil, "call \(index)")
            try #require(try connection.send(Frame.ping()).goAway == nil, "ping \(index)")
        }
    }

    @Test func aResetBehindAResponseIsNoFlood() throws {
        var configuration = HTTP2ServerConfiguration()
        configuration.resetBurst = 10
        let connection = try RawConnection(configuration)
        // One byte of each response is sent, and its stream stays open.
        _ = try connection.send(Frame.preface + Frame.settings([(4, 1)]))
        for index in 0..<UInt32(100) {
            _ = try connection.send(Call.unary(2 * index + 1, echo, [1]))
            try #require(try connection.send(Frame.reset(2 * index + 1)).goAway == nil, "reset \(index)")
        }
    }

    @Test func endsPingFlood() throws {
        let connection = try RawConnection()
        _ = try connection.send(Frame.hello + Call.unary(1, hold, [1]))
        let frames = try connection.send((0..<10).flatMap { _ in Frame.ping() })
        #expect(frames.goAway?.error == calm)
        #expect(frames.goAway?.text == "too_many_pings")
        #expect(!connection.isOpen)
        #expect(connection.service.cancelled == [1])
    }

    @Test func refusesStreamsAboveTheLimit() throws {
        var configuration = HTTP2ServerConfiguration()
        configuration.maxOpenStreamsPerLoop = 20
        let connection = try RawConnection(configuration)
        _ = try connection.send(Frame.hello)
        var frames: [ReceivedFrame] = []
        for index in 0..<12 { frames += try connection.send(Call.unary(UInt32(2 * index + 1), hold, [1])) }
        #expect(connection.service.received.count == 10)
        #expect(CallResult(frames, stream: 21).reset == 7)
        #expect(CallResult(frames, stream: 23).reset == 7)
        #expect(connection.service.refusals == [.streams, .streams])
        connection.service.release()
        connection.loop.run()
        #expect(CallResult(try connection.received(), stream: 19).grpc == "0")
        #expect(CallResult(try connection.send(Call.unary(25, echo, [1])), stream: 25).grpc == "0")
    }

    @Test func limitsUnfinishedRequests() throws {
        var configuration = HTTP2ServerConfiguration()
        configuration.memory = MemoryBudget(limit: 20_000)
        let connection = try RawConnection(configuration)
        _ = try connection.send(Frame.hello)
        var frames: [ReceivedFrame] = []
        for index in 0..<5 {
            let stream = UInt32(2 * index + 1)
            let body = Call.message([UInt8](repeating: 1, count: 3000), length: 3001)
            frames += try connection.send(Frame.headers(stream, Call.fields(echo)) + Frame.data(stream, body))
        }
        let statuses = (0..<5).map { CallResult(frames, stream: UInt32(2 * $0 + 1)).grpc }
        #expect(statuses == [nil, nil, nil, "8", "8"])
        // The others are still good, and make room when they end.
        #expect(CallResult(try connection.send(Frame.data(1, [1], end: true))).grpc == "0")
        var late = try connection.send(Call.unary(11, echo, [UInt8](repeating: 2, count: 3000)))
        // So small a budget has room for one call at a time, and two that never end are ahead of this one.
        late += try connection.advance(MemoryShare.patience * 3)
        #expect(CallResult(late, stream: 11).grpc == "0")
    }

    @Test("An unfinished request counts with its whole buffer, and a mere announcement with nothing")
    func buffersCount() throws {
        var configuration = HTTP2ServerConfiguration()
        configuration.memory = MemoryBudget(limit: 20_000)
        let connection = try RawConnection(configuration)
        _ = try connection.send(Frame.hello)
        let statuses = try [0, 0, 0, 3000, 3000, 3000].enumerated().map { index, arrived in
            let stream = UInt32(2 * index + 1)
            let body = Call.message(pattern(arrived), length: 8000)
            let frames = try connection.send(Frame.headers(stream, Call.fields(echo)) + Frame.data(stream, body))
            return CallResult(frames, stream: stream).grpc
        }
        #expect(statuses == [nil, nil, nil, nil, nil, "8"])
        #expect(connection.service.refusals == [.requestMemory])
    }

    /// Each of these would have all that there is for the connections of a loop.
    struct Greed: Sendable, CustomTestStringConvertible {
        var name: String
        var call: @Sendable (UInt32) -> [UInt8]
        var testDescription: String { name }
    }

    static let greeds = [
        Greed(name: "unfinished requests") {
            Frame.headers($0, Call.fields(echo)) + Frame.data($0, Call.message(pattern(1000), length: 1001))
        },
        Greed(name: "metadata") {
            Frame.headers($0, Call.fields(echo, [("token", String(repeating: "\($0 % 10)", count: 1000))]))
        },
        Greed(name: "answers that are not taken") { Call.unary($0, TestService.Method.size.path, [0, 0, 3, 0xe8]) },
        Greed(name: "open calls") { Call.unary($0, hold, [1]) },
    ]

    @Test("Greedy clients leave room for others, and all together do not pass the limit", arguments: greeds)
    func sharesAreFair(greed: Greed) throws {
        var configuration = HTTP2ServerConfiguration()
        configuration.memory = MemoryBudget(limit: 100_000)
        configuration.maxOpenStreamsPerLoop = 100
        let polite = try RawConnection(configuration)
        _ = try polite.send(Frame.hello)
        var taken: [Int] = []
        var greedy: [RawConnection] = []
        for _ in 0..<4 {
            let connection = try RawConnection(beside: polite)
            _ = try connection.send(Frame.preface + Frame.settings([(4, 0)]))
            var frames: [ReceivedFrame] = []
            for index in 0..<100 { frames += try connection.send(greed.call(UInt32(2 * index + 1))) }
            let refused = frames.filter { $0.fields["grpc-status"] == "8" || $0.type == 3 && $0.payload.last == 7 }
            taken.append(100 - Set(refused.map(\.stream)).count)
            greedy.append(connection)
        }
        // Half of all for the first, half of what is left for the next, and so on.
        #expect(zip(taken, [50, 25, 12, 6]).allSatisfy { abs($0 - $1) <= 2 }, "\(taken)")
        #expect(CallResult(try polite.send(Call.unary(1, echo, [1, 2, 3]))).grpc == "0")
        // What one had is there for others when it has gone.
        try greedy[0].channel.close().wait()
        polite.loop.run()
        let late = (0..<20).map { UInt32(2 * $0 + 201) }
        let frames = try late.flatMap { try greedy[3].send(greed.call($0)) }
        #expect(!frames.contains { $0.fields["grpc-status"] == "8" || $0.type == 3 && $0.payload.last == 7 })
    }

    @Test("An answer that has been taken in part stays in memory as a whole, and counts so")
    func partsCountAsAWhole() throws {
        var configuration = HTTP2ServerConfiguration()
        configuration.memory = MemoryBudget(limit: 100_000)
        let connection = try RawConnection(configuration)
        _ = try connection.send(Frame.preface + Frame.settings([(4, 600)]))
        let frames = try (0..<100).flatMap { index in
            // An answer of 1,000 bytes.
            try connection.send(Call.unary(UInt32(2 * index + 1), TestService.Method.size.path, [0, 0, 3, 0xe8]))
        }
        let refused = frames.count { $0.fields["grpc-status"] == "8" }
        #expect(abs(refused - 50) <= 2, "\(refused)")
    }

    @Test("When memory is short the client goes that has taken nothing for longest, however much it pings")
    func pingsAreNoProgress() throws {
        var configuration = HTTP2ServerConfiguration()
        configuration.memory = MemoryBudget(limit: 100_000)
        configuration.keepaliveMinTime = .zero
        let polite = try RawConnection(configuration)
        _ = try polite.send(Frame.hello)
        let greedy = try (0..<3).map { _ in
            polite.loop.advanceTime(by: .seconds(1))
            let connection = try RawConnection(beside: polite)
            _ = try connection.send(Frame.preface + Frame.settings([(4, 0)]))
            for index in 0..<100 {
                _ = try connection.send(
                    Call.unary(UInt32(2 * index + 1), TestService.Method.size.path, [0, 0, 3, 0xe8]))
            }
            return connection
        }
        #expect(greedy.map(\.isOpen) == [true, true, true])
        for index in 0..<10 {
            polite.loop.advanceTime(by: .seconds(1))
            for connection in greedy { _ = try connection.send(Frame.ping()) }
            // The oldest takes some of an answer now and then, so it stays.
            _ = try greedy[0].send(Frame.windowUpdate(UInt32(2 * index + 1), 100))
        }
        #expect(greedy.map(\.isOpen) == [true, true, true])
        // Somebody is looked for 100 ms after the last time at the earliest, of the process's own time.
        var stream: UInt32 = 1
        while greedy[1].isOpen, stream < 1000 {
            Thread.sleep(forTimeInterval: 0.01)
            #expect(CallResult(try polite.send(Call.unary(stream, echo, [1])), stream: stream).grpc == "0")
            stream += 2
        }
        #expect(greedy.map(\.isOpen) == [true, false, true])
    }

    /// A client that opens no window gets no more than the limit queued.
    @Test func limitsQueuedAnswers() throws {
        var configuration = HTTP2ServerConfiguration()
        configuration.memory = MemoryBudget(limit: 200_000)
        let connection = try RawConnection(configuration)
        _ = try connection.send(Frame.preface + Frame.settings([(4, 0)]))
        var frames: [ReceivedFrame] = []
        for index in 0..<12 {
            frames += try connection.send(
                Call.unary(UInt32(2 * index + 1), TestService.Method.size.path, [0, 0, 0x27, 0x10]))
        }
        let statuses = (0..<12).map { CallResult(frames, stream: UInt32(2 * $0 + 1)).grpc }
        #expect(statuses == Array(repeating: nil, count: 9) + ["8", "8", "8"])
        // Resets make room again.
        for index in 0..<9 { _ = try connection.send(Frame.reset(UInt32(2 * index + 1))) }
        _ = try connection.send(Frame.settings([(4, 65_535)]))
        let late = try connection.send(Call.unary(25, TestService.Method.size.path, [0, 0, 0x27, 0x10]))
        #expect(CallResult(late, stream: 25).body.count == 10_005)
    }

    /// A response larger than the window goes out as the client opens it, byte for byte.
    @Test func sendsAsTheWindowAllows() throws {
        let connection = try RawConnection()
        _ = try connection.send(Frame.preface + Frame.settings([(4, 3)]))
        var frames = try connection.send(Call.unary(1, TestService.Method.size.path, [0, 0, 0, 100]))
        #expect(CallResult(frames).body.count == 3)
        while CallResult(frames).grpc == nil && frames.count < 200 {
            let before = CallResult(frames).body.count
            frames += try connection.send(Frame.windowUpdate(1, 1))
            #expect(CallResult(frames).body.count <= before + 1)
        }
        #expect(CallResult(frames).body == Call.message(pattern(100)))
        #expect(CallResult(frames).grpc == "0")
    }

    /// Takes what is written, and never says that it has been sent.
    private final class FullSocket: ChannelOutboundHandler {
        typealias OutboundIn = ByteBuffer
        private var unsent: [EventLoopPromise<Void>] = []

        func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
            if let promise { unsent.append(promise) }
        }

        func handlerRemoved(context: ChannelHandlerContext) {
            for promise in unsent { promise.fail(ChannelError.ioOnClosedChannel) }
        }
    }

    @Test func closesThoughTheFarewellIsNotTaken() throws {
        let connection = try RawConnection()
        _ = try connection.send(Frame.hello)
        try connection.channel.pipeline.syncOperations.addHandler(FullSocket(), position: .first)
        _ = try connection.send(Frame.data(0, [1]))
        #expect(connection.isOpen)
        _ = try connection.advance(.seconds(10))
        #expect(!connection.isOpen)
    }
}

@Suite struct DeafClientTests {
    /// Each frame makes the server answer: streams that are refused, requests that fail, pings, settings.
    struct Flood: Sendable, CustomTestStringConvertible {
        var name: String
        var frames: @Sendable (UInt32) -> [UInt8]
        var testDescription: String { name }
    }

    static let floods = [
        Flood(name: "unknown methods") { Frame.headers($0, Call.fields("/no.Such\($0)/Thing"), end: true) },
        Flood(name: "requests") { Call.unary($0, TestService.Method.size.path, [0, 0, 4, 0]) },
        Flood(name: "requests that wait") { Call.unary($0, hold, [1]) },
        Flood(name: "provoked resets") { Frame.headers($0, Call.fields(hold)) + Frame.windowUpdate($0, 0) },
        Flood(name: "pings") { _ in Frame.ping() },
        Flood(name: "settings") { _ in Frame.emptySettings },
    ]

    @Test("A client that never reads is not listened to after a while, or is sent away", arguments: floods)
    func neverReads(flood: Flood) async throws {
        try await withServer { live in
            let channel = try await ClientBootstrap(group: live.group).channelOption(.autoRead, value: false)
                .connect(host: "127.0.0.1", port: live.port).get()
            try await channel.writeAndFlush(ByteBuffer(bytes: Frame.hello))
            let limit = 64 << 20
            var (sent, stream) = (0, UInt32(1))
            var isStuck = false
            while sent < limit && !isStuck {
                var part: [UInt8] = []
                while part.count < 1 << 20 {
                    part += flood.frames(stream)
                    stream += 2
                }
                let timer = channel.eventLoop.scheduleTask(in: .seconds(2)) { channel.close(promise: nil) }
                do { try await channel.writeAndFlush(ByteBuffer(bytes: part)) } catch { isStuck = true }
                timer.cancel()
                sent += part.count
            }
            #expect(sent < limit)
        }
    }
}
