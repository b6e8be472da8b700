import Base
import HTTP2TestSupport
import MartletConnections
import MartletGzip
import MartletHTTP2
import NIOCore
import NIOEmbedded
import TestSupport
import Testing

/// Clients that send more at once than the budget holds are slowed down, and none is refused.
@Suite(.needsOwnProcess) struct BackPressureTests {
    private static let budget = 4 << 20

    private func client() throws -> InterleavingClient {
        var configuration = HTTP2ServerConfiguration()
        configuration.memory = MemoryBudget(limit: Self.budget)
        (configuration.streamWindow, configuration.connectionWindow) = (65_535, 128 << 10)
        configuration.maxMessageBytes = Self.budget / 16
        let client = InterleavingClient(try RawConnection(configuration))
        client.connection.service.remembersCalls = false
        return client
    }

    @Test(arguments: UInt64(0)..<8) func everyBurstIsServedWithinTheShares(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        let first = try client()
        let service = first.connection.service
        let others = try (0..<random.next(below: 3)).map { _ in try RawConnection(beside: first.connection) }
        let clients = [first] + others.map { InterleavingClient($0) }
        let sizes = [0, 1019, 1020, 16_384, 16_385, 65_530, 65_531, 120_000]
        for client in clients {
            for _ in 0..<300 / clients.count { client.call(.work, bytes: sizes[random.next(below: sizes.count)]) }
        }
        var most = 0
        for round in 0..<5000 where !clients.allSatisfy(\.isDone) {
            for client in clients { try client.exchange() }
            most = max(most, service.working.reduce(0) { $0 + $1.bytes })
            // At first the service finishes nothing, as with a disk that pauses.
            if round > 100 { service.finishWork(random.next(below: 8)) }
        }
        #expect(clients.allSatisfy { $0.isDone && Set($0.statuses.values) == ["0"] }, "seed \(seed)")
        #expect(most < Self.budget / 4 * 3 && service.refusals.isEmpty, "seed \(seed)")
        for client in clients { try client.exchange() }
        #expect(clients.allSatisfy { $0.initialWindow == 65_535 }, "seed \(seed)")
    }

    @Test func largeRequestsKeepOutNeitherSmallOnesNorOtherClients() throws {
        let greedy = try client()
        for _ in 0..<100 { greedy.call(.work, bytes: 100_000) }
        for _ in 0..<50 { try greedy.exchange() }
        #expect(greedy.initialWindow < 65_535 && greedy.connection.service.working.count < 12)
        let small = greedy.call(.echo, bytes: 5000)
        let other = InterleavingClient(try RawConnection(beside: greedy.connection))
        other.call(.work, bytes: 100_000)
        for _ in 0..<10 { for client in [greedy, other] { try client.exchange() } }
        #expect(greedy.statuses == [small: "0"])
        #expect(Set(greedy.connection.service.working.map(\.connection.id)).count == 2)
    }

    @Test func aCrowdWithRequestsThatNeedNoWindowLetsALongerOneIn() throws {
        let quiet = try client()
        let service = quiet.connection.service
        let crowd = try (0..<20).map { _ in InterleavingClient(try RawConnection(beside: quiet.connection)) }
        for round in 0..<30 where !quiet.isDone || round <= 3 {
            if round == 3 { quiet.call(.work, bytes: 200_000) }
            for client in crowd {
                if client.isDone { client.call(.work, bytes: 40_000) }
                try client.exchange()
            }
            try quiet.exchange()
            service.finishWork(3)
        }
        #expect(quiet.statuses == [1: "0"])
    }

    @Test func narrowWindowsDoNotSlowStreamingCalls() throws {
        let greedy = try client()
        for _ in 0..<100 { greedy.call(.work, bytes: 100_000) }
        for _ in 0..<50 { try greedy.exchange() }
        try #require(greedy.initialWindow < 2000)
        let chat = greedy.call(.chat, bytes: 30_000)
        for _ in 0..<2 { try greedy.exchange() }
        #expect(greedy.statuses == [chat: "0"])
    }

    @Test func requestsThatDoNotArriveKeepNobodyOut() throws {
        let honest = try client()
        let announcement = Frame.headers(1, Call.fields(TestService.Method.work.path))
        let silent = try (0..<40).map { _ in try RawConnection(beside: honest.connection) }
        for other in silent {
            _ = try other.send(Frame.hello + announcement + Frame.data(1, Call.message([], length: 200_000)))
        }
        honest.call(.work, bytes: 100_000)
        for _ in 0..<3 { try honest.exchange() }
        #expect(honest.connection.service.working.map(\.bytes) == [100_000])
        // A client that is merely slow still gets its call through.
        _ = try silent[0].advance(.seconds(60))
        for part in 0..<20 { _ = try silent[0].send(Frame.data(1, pattern(10_000), end: part == 19)) }
        #expect(honest.connection.service.working.map(\.bytes) == [100_000, 200_000])
    }

    @Test func callsThatWaitForALeaderKeepNoOtherConnectionWaiting() throws {
        let quiet = try client()
        let crowd = try (0..<8).map { _ in InterleavingClient(try RawConnection(beside: quiet.connection)) }
        for client in crowd {
            for _ in 0..<150 { client.call(.work, bytes: 10) }
            try client.exchange()
        }
        quiet.call(.work, bytes: 10)
        let status = quiet.call(.echo, bytes: 10)
        try quiet.exchange()
        #expect(quiet.statuses == [status: "0"] && quiet.connection.service.working.count < 8 * 150)
    }

    @Test(arguments: [8, 60]) func aProxyThatKeepsTheOrderOfFramesGetsItsWindows(calls: Int) throws {
        let proxy = try client()
        proxy.keepsOrder = true
        for _ in 0..<calls { proxy.call(.work, bytes: 80_000) }
        for _ in 0..<200 where !proxy.isDone {
            try proxy.exchange()
            proxy.connection.service.finishWork()
            proxy.connection.loop.advanceTime(by: .milliseconds(100))
        }
        #expect(proxy.isDone && Set(proxy.statuses.values).isSubset(of: ["0", "8"]))
        #expect(proxy.statuses.values.count { $0 == "0" } >= min(calls, 20))
        // The next burst does not stand still first.
        for _ in 0..<calls { proxy.call(.work, bytes: 80_000) }
        for _ in 0..<200 where !proxy.isDone {
            try proxy.exchange()
            proxy.connection.service.finishWork()
        }
        #expect(proxy.isDone)
    }

    @Test func aClientThatPausesAboveItsShareLosesNothing() throws {
        let client = try client()
        for _ in 0..<40 { client.call(.work, bytes: 80_000) }
        for round in 0..<200 where !client.isDone {
            try client.exchange()
            client.connection.service.finishWork()
            if round == 5 { client.connection.loop.advanceTime(by: .seconds(60)) }
        }
        #expect(client.isDone && Set(client.statuses.values) == ["0"])
    }

    @Test func waitingCallsEndByResetDeadlineAndClose() throws {
        let client = try client()
        let (connection, path) = (client.connection, TestService.Method.work.path)
        let calls = stride(from: UInt32(1), to: 400, by: 2).flatMap { Call.unary($0, path, [1]) }
        _ = try connection.send(Frame.hello + calls)
        let admitted = connection.service.working.count
        #expect((100..<150).contains(admitted))
        _ = try connection.send(Call.unary(401, path, [1], [("grpc-timeout", "50m")]) + Frame.reset(399))
        #expect(CallResult(try connection.advance(.milliseconds(50)), stream: 401).grpc == "4")
        #expect(connection.service.cancelled.isEmpty)
        try connection.channel.close().wait()
        connection.loop.advanceTime(by: .milliseconds(10))
        #expect(connection.service.cancelled.count == admitted)
        connection.service.finishWork()
        let next = try RawConnection(beside: connection)
        _ = try next.send(Frame.hello + calls)
        #expect(next.service.working.count == admitted)
    }

    @Test func compressedRequestsCountAsTheyAreUnpacked() throws {
        let connection = try client().connection
        let packed = Call.message(Gzip.compress([UInt8](repeating: 0, count: 100_000), isFast: true), compressed: 1)
        let fields = Call.fields(TestService.Method.work.path, [("grpc-encoding", "gzip")])
        var calls = Frame.hello
        for stream in stride(from: UInt32(1), to: 60, by: 2) {
            calls += Frame.headers(stream, fields)
            calls += Frame.data(stream, packed, end: true)
        }
        _ = try connection.send(calls)
        _ = try connection.advance(.milliseconds(100))
        #expect((1...10).contains(connection.service.working.count))
    }
}
