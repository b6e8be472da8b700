import Base
import Foundation
import HTTP2TestSupport
import MartletAdmission
import MartletConnections
import MartletHTTP2
import NIOCore
import NIOEmbedded
import NIOPosix
import TestSupport
import Testing

private let echo = TestService.Method.echo.path
private let hold = TestService.Method.hold.path
private let calm: UInt32 = 11

@Suite(.needsOwnProcess) struct AbuseTests {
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

    @Test("An unfinished request counts with what has arrived, and a mere announcement does not", arguments: [0, 3000])
    func limitsUnfinishedRequests(arrived: Int) throws {
        var configuration = HTTP2ServerConfiguration()
        configuration.memory = MemoryBudget(limit: 20_000)
        let connection = try RawConnection(configuration)
        _ = try connection.send(Frame.hello)
        let statuses = try stride(from: UInt32(1), to: 10, by: 2).map { stream in
            let body = Call.message(pattern(arrived), length: 3001)
            let frames = try connection.send(Frame.headers(stream, Call.fields(echo)) + Frame.data(stream, body))
            return CallResult(frames, stream: stream).grpc
        }
        #expect(statuses == [nil, nil, nil] + (arrived == 0 ? [nil, nil] : ["8", "8"]))
        #expect(connection.service.refusals == (arrived == 0 ? [] : [.requestMemory, .requestMemory]))
        // The others are still good.
        #expect(CallResult(try connection.send(Frame.data(1, pattern(3001 - arrived), end: true))).grpc == "0")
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
        // Each gets a part of what is left.
        #expect(taken == taken.sorted(by: >) && taken[0] > 30 && taken.reduce(0, +) < 100, "\(taken)")
        #expect(CallResult(try polite.send(Call.unary(1, echo, [1, 2, 3]))).grpc == "0")
        // What one had is there for others when it has gone.
        try greedy[0].channel.close().wait()
        polite.loop.run()
        let late = (0..<10).map { UInt32(2 * $0 + 201) }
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
        #expect(abs(refused - 41) <= 2, "\(refused)")
    }

    @Test("When memory runs out, the largest holder loses the streams that stand still, whatever else it does")
    func progressIsThatOfTheStream() throws {
        var configuration = HTTP2ServerConfiguration()
        configuration.memory = MemoryBudget(limit: 1_000_000)
        configuration.keepaliveMinTime = .zero
        let reading = try RawConnection(configuration)
        let (large, small) = (try RawConnection(beside: reading), try RawConnection(beside: reading))
        for (connection, bytes) in [(reading, 400_000), (large, 300_000), (small, 100_000)] {
            _ = try connection.send(Frame.preface + Frame.settings([(4, 100)]) + Frame.windowUpdate(0, 1 << 20))
            _ = try connection.send(Call.unary(1, TestService.Method.size.path, size(bytes)))
        }
        var frames: [ReceivedFrame] = []
        for second in 1...10 as ClosedRange<UInt32> {
            #expect(CallResult(try reading.send(Frame.windowUpdate(1, 20_000))).grpc == nil)
            frames += try large.advance(.seconds(1)) + large.send(Frame.ping() + Call.unary(2 * second + 1, echo, [1]))
            #expect(CallResult(frames, stream: 2 * second + 1).grpc == "0")
            #expect(CallResult(frames).grpc == (second > 5 ? "14" : nil))
        }
        #expect(try small.received().isEmpty && reading.service.refusals == [.responseMemory])
    }

    /// A client that opens no window gets no more than the limit queued.
    @Test func limitsQueuedAnswers() throws {
        var configuration = HTTP2ServerConfiguration()
        configuration.memory = MemoryBudget(limit: 200_000)
        let connection = try RawConnection(configuration)
        _ = try connection.send(Frame.preface + Frame.settings([(4, 0)]))
        var frames: [ReceivedFrame] = []
        for index in 0..<14 {
            frames += try connection.send(
                Call.unary(UInt32(2 * index + 1), TestService.Method.size.path, [0, 0, 0x27, 0x10]))
        }
        let statuses = (0..<14).map { CallResult(frames, stream: UInt32(2 * $0 + 1)).grpc }
        #expect(statuses == Array(repeating: nil, count: 12) + ["8", "8"])
        // Resets make room again.
        for index in 0..<12 { _ = try connection.send(Frame.reset(UInt32(2 * index + 1))) }
        _ = try connection.send(Frame.settings([(4, 65_535)]))
        let late = try connection.send(Call.unary(29, TestService.Method.size.path, [0, 0, 0x27, 0x10]))
        #expect(CallResult(late, stream: 29).body.count == 10_005)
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

@Suite(.needsOwnProcess) struct DeafClientTests {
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
