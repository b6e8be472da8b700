import Foundation
import MartletClient
import MartletEtcdProto
import NIOCore
import SwiftProtobuf
import TestSupport
import Testing

/// How the client shares a connection among calls: stream limits, resets, flow control, GOAWAY and pings.
@Suite(.needsOwnProcess) struct StreamTests {
    /// Runs `body` with a server that answers nothing by itself.
    private func withSilentServer(maxStreams: UInt32, _ body: (EtcdClient, ScriptedServer) async throws -> Void)
        async throws
    {
        let server = try await ScriptedServer(maxStreams: maxStreams) { _, _ in }
        defer { server.close() }
        try await withClient(withoutKeepalive([server.endpoint])) { try await body($0, server) }
    }

    @Test func callsWaitForAFreeStream() async throws {
        try await withSilentServer(maxStreams: 2) { client, server in
            let puts: [Task<Int64, any Error>] = (0..<6).map { _ in Task { try await client.put("k", "v") } }
            try await eventually { server.received(.data).count == 2 }
            let late: ClientError? = await failure { try await client.withTimeout(.milliseconds(50)).put("k", "v") }
            #expect(late?.code == .timedOut && late?.isOutcomeUnknown == false)
            for answered in 0..<6 {
                try await eventually { server.received(.data).count >= min(answered + 2, 6) }
                #expect(server.received(.headers).count == min(answered + 2, 6))
                server.connections[0].send(Frame.success(server.received(.headers)[answered].stream))
            }
            for put in puts { _ = try await put.value }
            #expect(server.received(.headers).count == 6 && server.connections.count == 1)
        }
    }

    @Test func aCallThatTimesOutFreesItsStream() async throws {
        try await withSilentServer(maxStreams: 1) { client, server in
            let first: Task<Int64, any Error> = Task { try await client.put("k", "v") }
            try await eventually { server.received(.data).count == 1 }
            server.connections[0].send(Frame.success(1))
            _ = try await first.value
            // The connection's timer is set for the first call, whose deadline is much later.
            let start: ContinuousClock.Instant = .now
            let late: ClientError? = await failure { try await client.withTimeout(.seconds(1)).put("k", "v") }
            #expect(late?.code == .timedOut && late?.isOutcomeUnknown == true && .now - start < patience / 2)
            try await eventually { server.received(.reset).map(\.number) == [8] }
        }
    }

    /// The request is larger than the window of its stream, which the server never refills.
    @Test func anAnswerBeforeTheEndOfTheRequestFreesItsStream() async throws {
        let server = try await ScriptedServer(maxStreams: 1) { frame, client in
            if frame.kind == .headers { client.send([.failure(frame.stream, status: "3", "too early")]) }
        }
        defer { server.close() }
        try await withClient(withoutKeepalive([server.endpoint])) { client in
            for _ in 0..<3 {
                let error: ClientError? = await failure {
                    try await client.put("k", ByteString(bytes: Data(count: 99_999)))
                }
                #expect(error?.message == "too early")
            }
            try await eventually { server.received(.reset).map(\.number) == [0, 0, 0] }
            #expect(server.connections.count == 1)
        }
    }

    /// Returns the response to a renewal of lease 1, without trailers.
    private static func renewed(_ stream: UInt32) throws -> [Frame] {
        let response: Etcdserverpb_LeaseKeepAliveResponse = .with { ($0.id, $0.ttl) = (1, 5) }
        return [.head(stream), .data(stream, Frame.prefixed(try response.serializedBytes()))]
    }

    /// The request has taken 7 bytes of the stream's window when the server changes that window.
    @Test(arguments: [(0, 0, true), (6, 0, true), (7, 0, false), (0, 7, false), (1024, 0, false)])
    func aRenewalIsResetOnlyIfItsWindowIsNegative(window: Int, update: Int, isReset: Bool) async throws {
        let updates: [Frame] = update > 0 ? [.windowUpdate(1, by: UInt32(update))] : []
        let answer: [Frame] = try [Frame.initialWindow(UInt32(window))] + updates + Self.renewed(1)
        let server = try await ScriptedServer { frame, client in
            if frame.kind == .data { client.send(frame.endsRequest ? [.trailers(1)] : answer) }
        }
        defer { server.close() }
        try await withClient(withoutKeepalive([server.endpoint])) { client in
            #expect(try await client.keepAlive(1).ttl == 5)
            try await eventually { server.received(.reset).count == (isReset ? 1 : 0) }
            #expect(server.received(.data).map(\.payload.count) == (isReset ? [7] : [7, 0]))
        }
    }

    /// An end that waited for the connection's window could meet a stream's window that has become negative meanwhile.
    @Test func aRenewalIsResetIfTheConnectionHasNoWindow() async throws {
        let window: Int = 65_536
        let server = try await ScriptedServer(window: UInt32(window)) { _, _ in }
        defer { server.close() }
        try await withClient(withoutKeepalive([server.endpoint])) { client in
            let renewal: Task<Int64, any Error> = Task { try await client.keepAlive(1).ttl }
            try await eventually { server.received(.data).count == 1 }
            let put: Task<Int64, any Error> = Task { try await client.put("k", ByteString(bytes: Data(count: window))) }
            try await eventually { server.received(.data).flatMap(\.payload).count == window }
            server.connections[0].send(try Self.renewed(1))
            try await eventually { server.received(.reset).map(\.stream) == [1] }
            #expect(try await renewal.value == 5)
            server.connections[0].send([.initialWindow(0), .windowUpdate(0, by: 100)] + Frame.success(3))
            _ = try await put.value
        }
    }

    @Test func theOnlyRequestOfAStreamCarriesItsEnd() async throws {
        let server = try await ScriptedServer { frame, client in
            if frame.kind == .data { client.send([.initialWindow(0)] + Frame.success(frame.stream)) }
        }
        defer { server.close() }
        try await withClient(withoutKeepalive([server.endpoint])) { client in
            try await client.call("Maintenance/Snapshot", Etcdserverpb_SnapshotRequest(), as: .maintenance) {
                (_: Etcdserverpb_SnapshotResponse) in
            }
            #expect(server.received(.data).map(\.endsRequest) == [true])
        }
    }

    @Test func anIdleConnectionIsClosedAndTheNextCallDialsAgain() async throws {
        let server = try await ScriptedServer { frame, client in
            if frame.endsRequest { client.send(Frame.success(frame.stream)) }
        }
        defer { server.close() }
        var configuration: EtcdClient.Configuration = withoutKeepalive([server.endpoint])
        #expect(configuration.idleTimeout == .seconds(1800))
        configuration.idleTimeout = .milliseconds(300)
        try await withClient(configuration) { client in
            for _ in 0..<2 {
                try await client.put("k", "v")
                try await eventually { server.connections.allSatisfy { !$0.isActive } }
            }
            #expect(server.received(.headers).count == 2 && server.received(.ping).isEmpty)
        }
    }

    @Test func aGoAwayLetsTakenCallsFinishAndMovesTheOthers() async throws {
        try await withSilentServer(maxStreams: 2) { client, server in
            let puts: [Task<Int64, any Error>] = (0..<3).map { _ in Task { try await client.put("k", "v") } }
            try await eventually { server.received(.data).count == 2 }
            server.connections[0].send([.goAway(last: 0x7FFF_FFFF), .goAway(last: 1)])
            try await eventually { server.received(.data).count == 4 }
            server.connections[0].send(Frame.success(1))
            server.connections[1].send(Frame.success(1) + Frame.success(3))
            for put in puts { _ = try await put.value }
            try await eventually { !server.connections[0].isActive }
            #expect(server.received(.headers).count == 4 && server.connections.count == 2)
        }
    }

    @Test func theReasonOfAGoAwayIsInTheError() async throws {
        let server = try await ScriptedServer { frame, client in
            guard frame.endsRequest else { return }
            client.send([.goAway(last: frame.stream, code: 11, reason: "too_many_pings\n")])
            client.close(mode: .output, promise: nil)
        }
        defer { server.close() }
        try await withClient(withoutKeepalive([server.endpoint])) { client in
            let error: ClientError? = await failure { try await client.put("k", "v") }
            #expect(error?.message.hasSuffix(#"11: "too_many_pings\n""#) == true && error?.isOutcomeUnknown == true)
        }
    }

    /// NIO remembers a limited number of resets. Above that number the client must leave the connection.
    /// - Parameter answers: how many of the oldest calls get a late answer. NIO forgets the oldest resets first, and
    ///   searches its whole list for each late frame, so the large case has few answers.
    @Test(arguments: [(500, 300), (9_000, 3)])
    func lateAnswersToCancelledCallsHarmNoOtherCall(count: Int, answers: Int) async throws {
        let requests: Locked<Int> = Locked(0)
        let server = try await ScriptedServer(maxStreams: 10_000) { frame, _ in
            if frame.endsRequest { requests.change { $0 += 1 } }
        }
        defer { server.close() }
        try await withClient(withoutKeepalive([server.endpoint])) { client in
            // This call has to outlast all the steps below.
            let kept: Task<Int64, any Error> = Task { try await client.withTimeout(patience * 10).put("k", "v") }
            try await eventually { requests.value == 1 }
            // The calls come in batches, because a debug build takes minutes for thousands of open streams.
            for sent in stride(from: 500, through: count, by: 500) {
                try await withThrowingTaskGroup(of: Void.self) { group in
                    for _ in 0..<500 { group.addTask { _ = try? await client.get("k") } }
                    try await eventually { requests.value >= sent + 1 }
                    group.cancelAll()
                }
            }
            try await eventually { server.received(.reset).count >= min(count, 4_000) }
            let oldest: [Frame] = server.received(.reset).prefix(answers).flatMap { Frame.success($0.stream) }
            server.connections[0].send(oldest + Frame.success(1))
            _ = try await kept.value
        }
    }

    /// By default NIO ends a connection after 200 pings or resets.
    @Test func aPingAndAResetForEachCallKeepTheConnection() async throws {
        let ping: Frame = Frame(kind: .ping, payload: [1, 2, 3, 4, 5, 6, 7, 8])
        let server = try await ScriptedServer { frame, client in
            if frame.endsRequest { client.send([ping] + Frame.success(frame.stream) + [.reset(frame.stream, code: 0)]) }
        }
        defer { server.close() }
        try await withClient(withoutKeepalive([server.endpoint])) { client in
            for _ in 0..<300 { try await client.put("k", "v") }
            try await eventually { server.received(.ping).count == 300 }
            #expect(server.received(.ping).allSatisfy { $0.flags == 1 && $0.payload == ping.payload })
            #expect(server.connections.count == 1)
        }
    }

    /// The sending side of a stream of equal messages, which obeys the client's windows.
    private struct Download {
        static let window: Int = 8 << 20
        static let count: Int = 2_000

        let message: [UInt8]
        var sent: Int = 0
        var streamWindow: Int = window
        var connectionWindow: Int = 65_535

        /// Returns the frames that the server sends on stream 1 when it has received `frame`.
        mutating func answer(_ frame: Frame) -> [Frame] {
            if frame.kind == .windowUpdate, frame.stream == 0 { connectionWindow += frame.number }
            if frame.kind == .windowUpdate, frame.stream == 1 { streamWindow += frame.number }
            let begins: Bool = frame.endsRequest && frame.stream == 1
            guard begins || sent > 0 else { return [] }
            var frames: [Frame] = begins ? [.head(1)] : []
            // The connection keeps a little room for the responses to other calls.
            while sent < Self.count, min(streamWindow, connectionWindow - 100) >= message.count {
                sent += 1
                streamWindow -= message.count
                connectionWindow -= message.count
                frames += [.data(1, message)] + (sent == Self.count ? [.trailers(1)] : [])
            }
            return frames
        }
    }

    @Test func aSlowReaderHoldsUpOnlyItsOwnStream() async throws {
        let piece: Etcdserverpb_SnapshotResponse = .with { $0.blob = Data(count: 16_000) }
        let download: Locked<Download> = Locked(Download(message: Frame.prefixed(try piece.serializedBytes())))
        let server = try await ScriptedServer { frame, client in
            client.send(download.change { $0.answer(frame) })
            if frame.endsRequest, frame.stream > 1 { client.send(Frame.success(frame.stream)) }
        }
        defer { server.close() }
        try await withClient(withoutKeepalive([server.endpoint])) { client in
            let reader: Locked<(isReady: Bool, count: Int)> = Locked((false, 0))
            let snapshot: Task<Void, any Error> = Task {
                try await client.call("Maintenance/Snapshot", Etcdserverpb_SnapshotRequest(), as: .maintenance) {
                    (_: Etcdserverpb_SnapshotResponse) in
                    try await eventually { reader.value.isReady }
                    reader.change { $0.count += 1 }
                }
            }
            try await eventually { download.value.streamWindow < download.value.message.count }
            // After the first put the client has read the whole window, and the second one follows any update of it.
            for _ in 0..<2 { try await client.put("k", "v") }
            #expect(download.value.sent == Download.window / download.value.message.count)
            reader.change { $0.isReady = true }
            try await snapshot.value
            #expect(reader.value.count == Download.count && server.connections.count == 1)
        }
    }

    @Test func pingsAreSpacedAndNeedACall() async throws {
        let interval: Duration = .milliseconds(100)
        let times: Locked<[ContinuousClock.Instant]> = Locked([])
        let server = try await ScriptedServer { frame, client in
            guard frame.kind == .ping else { return }
            times.change { $0.append(.now) }
            client.send([Frame(kind: .ping, flags: 1, payload: frame.payload)])
        }
        defer { server.close() }
        var configuration: EtcdClient.Configuration = EtcdClient.Configuration(endpoints: [server.endpoint])
        configuration.keepaliveInterval = interval
        configuration.keepaliveTimeout = patience
        try await withClient(configuration) { client in
            let put: Task<Int64, any Error> = Task { try await client.put("k", "v") }
            try await eventually { times.value.count >= 4 }
            // The ping that follows the response lets the test wait for all earlier frames of the client.
            server.connections[0].send(
                Frame.success(1) + [Frame(kind: .ping, payload: [UInt8](repeating: 7, count: 8))])
            _ = try await put.value
            try await eventually { server.received(.ping).last?.flags == 1 }
            let pings: [ContinuousClock.Instant] = times.value.dropLast()
            #expect(zip(pings, pings.dropFirst()).allSatisfy { $1 - $0 >= interval })
            try await Task.sleep(for: interval * 4)
            #expect(times.value.count == pings.count + 1)
        }
    }

    /// The server ends each connection at its first ping. The read has not been taken, and goes on at the next one.
    @Test func tooManyPingsDoublesTheInterval() async throws {
        let interval: Duration = .milliseconds(100)
        let lastSettings: Locked<ContinuousClock.Instant> = Locked(.now)
        let silences: Locked<[Duration]> = Locked([])
        let server = try await ScriptedServer { frame, client in
            // The client reads the acknowledgement of its settings after this time, and is silent from then on.
            if frame.kind == .settings, frame.flags == 0 { lastSettings.change { $0 = .now } }
            guard frame.kind == .ping else { return }
            silences.change { $0.append(.now - lastSettings.value) }
            client.send([.goAway(last: 0, code: 11, reason: "too_many_pings")])
        }
        defer { server.close() }
        var configuration: EtcdClient.Configuration = EtcdClient.Configuration(endpoints: [server.endpoint])
        configuration.keepaliveInterval = interval
        configuration.keepaliveTimeout = patience
        try await withClient(configuration) { client in
            let read: Task<Void, Never> = Task { _ = try? await client.get("k") }
            defer { read.cancel() }
            try await eventually { silences.value.count >= 4 }
            for (number, silence) in silences.value.enumerated() { #expect(silence >= interval * (1 << number)) }
        }
    }

    @Test func anUnansweredPingEndsTheConnection() async throws {
        let server = try await ScriptedServer { _, _ in }
        defer { server.close() }
        try await withClient(impatient([server.endpoint])) { client in
            let error: ClientError? = await failure { try await client.put("k", "v") }
            #expect(error?.code == .unavailable && error?.isOutcomeUnknown == true)
            #expect(error?.message.hasSuffix("does not answer on its connection") == true)
            try await eventually { server.received(.ping).count == 1 }
        }
    }
}
