import Base
import Foundation
import MartletClient
import MartletEtcdProto
import MartletGRPC
import NIOCore
import SwiftProtobuf
import TestSupport
import Testing

/// What the client makes of the responses that gRPC's description of HTTP/2 allows, and of those that it does not.
@Suite(.needsOwnProcess) struct ResponseTests {
    private typealias Answer = @Sendable (_ stream: UInt32) -> [Frame]

    /// Runs `body` with a server that gives the first request `answer`, and all later ones a success.
    private func withFirstAnswer(_ answer: @escaping Answer, _ body: (EtcdClient, ScriptedServer) async throws -> Void)
        async throws
    {
        let isFirst: Locked<Bool> = Locked(true)
        let server = try await ScriptedServer { frame, client in
            guard frame.endsRequest else { return }
            client.send(isFirst.value ? answer(frame.stream) : Frame.success(frame.stream))
            isFirst.change { $0 = false }
        }
        defer { server.close() }
        try await withClient(withoutKeepalive([server.endpoint])) { try await body($0, server) }
    }

    @Test func aRequestHasTheHeadersOfGRPC() async throws {
        try await withFirstAnswer(Frame.success) { client, server in
            try await client.withTimeout(.seconds(90)).put("k", "v")
            var fields: [String: String] = try #require(server.received(.headers).first).fields
            let timeout = try GRPCTimeout.parse(Array((fields.removeValue(forKey: "grpc-timeout") ?? "").utf8))
            #expect(timeout > .zero && timeout <= .milliseconds(90_001))
            let expected: [String: String] = [
                ":method": "POST", ":scheme": "http", ":path": "/etcdserverpb.KV/Put", ":authority": server.endpoint,
                "te": "trailers", "content-type": "application/grpc", "hasleader": "true",
            ]
            #expect(fields == expected)
            #expect(server.received(.data).map(\.payload) == [Frame.prefixed([0x0A, 1, 107, 0x12, 1, 118])])
            #expect(server.received(.reset).isEmpty)
        }
    }

    @Test(arguments: [("caf%C3%A9 100%25", "café 100%"), ("50% %zz %4", "50% %zz %4"), ("%FF", "\u{FFFD}"), ("", "")])
    func trailersAloneCarryAnError(sent: String, meant: String) async throws {
        try await withFirstAnswer({ [.failure($0, status: "9", sent)] }) { client, _ in
            let error: ClientError? = await failure { _ = try await client.get("k") }
            #expect(error == ClientError(.refused, meant))
        }
    }

    @Test func anInterimResponseIsSkipped() async throws {
        try await withFirstAnswer({ [.headers($0, [":status": "103"])] + Frame.success($0) }) { client, _ in
            try await client.put("k", "v")
        }
    }

    @Test(arguments: [200, 204, 301, 400, 401, 403, 404, 429, 500, 502, 503, 504])
    func theErrorPageOfAProxyLeavesAChangeUnknown(status: Int) async throws {
        let page: Answer = { stream in
            [
                .headers(stream, [":status": "\(status)", "content-type": "text/html"]),
                .data(stream, Array("<html>".utf8), ends: true),
            ]
        }
        let isTransient: Bool = [429, 502, 503, 504].contains(status)
        try await withFirstAnswer(page) { client, server in
            let error: ClientError = try #require(await failure { try await client.put("k", "v") })
            #expect(error.code == (isTransient ? .unavailable : .refused) && error.isOutcomeUnknown)
            #expect(error.message.hasSuffix(status == 200 ? "not application/grpc" : "from server: \(status)"))
            try await client.put("k", "v")
            #expect(server.received(.headers).count == 2 && server.connections.count == 1)
        }
        try await withFirstAnswer(page) { client, _ in
            let isAnswered: Bool = (try? await client.page("k", limit: 1)) != nil
            #expect(isAnswered == isTransient)
        }
    }

    /// The manual of nginx recommends this form for its error pages.
    @Test func theStatusOfAProxyCountsWhateverTheHTTPStatus() async throws {
        let fields: [String: String] = [":status": "204", "grpc-status": "14", "grpc-message": "no upstream"]
        try await withFirstAnswer({ [.headers($0, fields, ends: true)] }) { client, _ in
            let error: ClientError = try #require(await failure { try await client.put("k", "v") })
            #expect(error.code == .unavailable && error.message.hasSuffix("no upstream") && error.isOutcomeUnknown)
        }
    }

    enum Flaw: CaseIterable {
        case noTrailers, noStatus, noMessage, twoMessages, cutMessage, compressed, hugeMessage, notProtobuf
        case statusIsNoNumber, successOfAnErrorPage, noHeaders
        case noHTTPStatus, statusOnlyInHeaders, refusalAfterAnswer, goAwayAfterAnswer, evenGoAway

        func frames(_ id: UInt32) -> [Frame] {
            let empty: [UInt8] = Frame.prefixed([])
            return switch self {
            case .noTrailers: [.head(id), .data(id, empty, ends: true)]
            case .noStatus: [.head(id), .data(id, empty), .headers(id, ["a": "b"], ends: true)]
            case .noMessage: [.head(id), .trailers(id)]
            case .twoMessages: [.head(id), .data(id, empty + empty), .trailers(id)]
            case .cutMessage: [.head(id), .data(id, empty + [0, 0]), .trailers(id)]
            case .compressed: [.head(id), .data(id, [1, 0, 0, 0, 0]), .trailers(id)]
            case .hugeMessage: [.head(id), .data(id, [0, 0xFF, 0xFF, 0xFF, 0xFF])]
            case .notProtobuf: [.head(id), .data(id, Frame.prefixed([0xFF])), .trailers(id)]
            case .statusIsNoNumber: [.head(id), .data(id, empty), .headers(id, ["grpc-status": "-0"], ends: true)]
            case .successOfAnErrorPage:
                [.headers(id, [":status": "500", "grpc-status": "0"]), .data(id, empty), .trailers(id)]
            case .noHeaders: [.data(id, empty), .trailers(id)]
            case .noHTTPStatus: [.headers(id, ["content-type": "application/grpc"]), .data(id, empty), .trailers(id)]
            case .statusOnlyInHeaders:
                [
                    .headers(id, Frame.responseFields.merging(["grpc-status": "0"]) { $1 }), .data(id, empty),
                    .headers(id, ["a": "b"], ends: true),
                ]
            case .refusalAfterAnswer: [.head(id), .data(id, empty), .reset(id, code: 7)]
            case .goAwayAfterAnswer: [.head(id), .data(id, empty), .goAway(last: 0)]
            case .evenGoAway: [.goAway(last: 2)]
            }
        }
    }

    @Test(arguments: Flaw.allCases) func aFlawedResponseIsNeitherASuccessNorARefusal(flaw: Flaw) async throws {
        try await withFirstAnswer(flaw.frames) { client, server in
            let error: ClientError = try #require(await failure { try await client.put("k", "v") })
            #expect(error.isOutcomeUnknown && error.code != .timedOut)
            #expect(!error.message.contains(".swift"))
            #expect(server.received(.headers).count == 1)
            #expect(try await client.get("k") == nil)
        }
    }

    @Test(arguments: UInt32(0)...14) func onlyARefusedStreamRepeatsAChange(code: UInt32) async throws {
        try await withFirstAnswer({ [.reset($0, code: code)] }) { client, server in
            if code == 7 {
                try await client.put("k", "v")
            } else {
                let error: ClientError = try #require(await failure { try await client.put("k", "v") })
                #expect(error.isOutcomeUnknown && error.message.hasSuffix("error code: \(code)"))
            }
            #expect(server.received(.headers).count == (code == 7 ? 2 : 1))
        }
        try await withFirstAnswer({ [.head($0), .reset($0, code: code)] }) { client, server in
            let entry: KeyValue? = try await client.get("k")
            #expect(entry == nil && server.received(.headers).count == 2 && server.connections.count == 1)
        }
    }

    // MARK: Seeded cases

    @Test func messagesArriveHoweverTheyAreCutAndPadded() async throws {
        for seed in UInt64(0)..<40 {
            var random: SeededGenerator = SeededGenerator(seed: seed)
            let blobs: [Data] = (0..<Int.random(in: 0...8, using: &random)).map { _ in
                Data(
                    (0..<Int.random(in: 0...300, using: &random)).map { _ in UInt8.random(in: 0...255, using: &random) }
                )
            }
            var rest: ArraySlice<UInt8> = try blobs.flatMap { blob in
                Frame.prefixed(try Etcdserverpb_SnapshotResponse.with { $0.blob = blob }.serializedBytes())
            }[...]
            var frames: [Frame] = [.head(1)]
            while !rest.isEmpty {
                let piece: [UInt8] = Array(rest.prefix(Int.random(in: 0...(seed % 2 == 0 ? 7 : 500), using: &random)))
                let padding: UInt8 = UInt8.random(in: 0...9, using: &random)
                let padded: [UInt8] = [padding] + piece + [UInt8](repeating: 0, count: Int(padding))
                let isPadded: Bool = Bool.random(using: &random)
                frames.append(
                    Frame(kind: .data, flags: isPadded ? 8 : 0, stream: 1, payload: isPadded ? padded : piece))
                rest = rest.dropFirst(piece.count)
            }
            try await withFirstAnswer({ [frames] in frames + [.trailers($0)] }) { client, _ in
                let received: Locked<[Data]> = Locked([])
                try await client.call("Maintenance/Snapshot", Etcdserverpb_SnapshotRequest(), as: .maintenance) {
                    (response: Etcdserverpb_SnapshotResponse) in received.change { $0.append(response.blob) }
                }
                #expect(received.value == blobs, "seed \(seed)")
            }
        }
    }

    /// The server damages a good response, and then closes the connection.
    @Test func noFramesMakeTheClientTrapOrHang() async throws {
        let script: Locked<[Frame]> = Locked([])
        let server = try await ScriptedServer { frame, client in
            guard frame.endsRequest else { return }
            client.send(script.change { $0.isEmpty ? Frame.success(frame.stream) : $0 })
            script.change { $0 = [] }
            client.close(mode: .output, promise: nil)
        }
        defer { server.close() }
        var successes: Int = 0
        for seed in UInt64(0)..<400 {
            var random: SeededGenerator = SeededGenerator(seed: seed)
            var frames: [Frame] = Frame.success(1)
            for _ in 0..<Int.random(in: 1...3, using: &random) { Self.damage(&frames, &random) }
            script.change { $0 = frames }
            try await withClient(withoutKeepalive([server.endpoint])) { client in
                do {
                    try await client.put("k", "v")
                    successes += 1
                } catch let error as ClientError {
                    #expect(error.code != .timedOut && error.isOutcomeUnknown, "seed \(seed)")
                }
            }
        }
        #expect((20...380).contains(successes))
    }

    private static func damage(_ frames: inout [Frame], _ random: inout SeededGenerator) {
        let place: Int = Int.random(in: frames.indices, using: &random)
        let others: [Frame] =
            Frame.success(1) + [
                .reset(1, code: .random(in: 0...14, using: &random)), .goAway(last: .random(in: 0...3, using: &random)),
                .windowUpdate(.random(in: 0...1, using: &random), by: .random(in: 0...UInt32.max, using: &random)),
                Frame(kind: .settings, payload: [0, .random(in: 0...9, using: &random), 0, 0, 0, 0]),
                Frame(kind: .ping, payload: [UInt8](repeating: 1, count: 8)),
            ]
        switch Int.random(in: 0...6, using: &random) {
        case 0: frames[place].flags ^= 1 << UInt8.random(in: 0...5, using: &random)
        case 1: frames[place].stream = .random(in: 0...3, using: &random)
        case 2: frames[place].kind = Frame.Kind.allCases.randomElement(using: &random) ?? .data
        case 3: frames[place].payload = frames[place].payload.dropLast(.random(in: 1...5, using: &random))
        case 4:
            guard let index = frames[place].payload.indices.randomElement(using: &random) else { break }
            frames[place].payload[index] = .random(in: 0...255, using: &random)
        default: frames.insert(others[Int.random(in: others.indices, using: &random)], at: place)
        }
    }

    @Test func onlyAZeroInAGRPCResponseIsASuccess() {
        let values: [String] = ["0", "00", "", "+0", "-0", " 0", "256", "14", "200", "1000000000000000000000", "é"]
        var successes: Int = 0
        for seed in UInt64(0)..<3_000 {
            var random: SeededGenerator = SeededGenerator(seed: seed)
            func pick(_ choices: [String]) -> String { choices[Int.random(in: choices.indices, using: &random)] }
            let http: String = pick(values + ["200", "200", "65736"])
            let type: String = pick(["application/grpc", "application/grpc+proto", "application/json", ""])
            let code: String = pick(values)
            let message: String = (0..<6).map { _ in pick(["%", "4", "1", "é", "\n", " ", "%25"]) }.joined()
            var headers: ResponseHeaders = ResponseHeaders()
            for (name, value) in [(":status", http), ("content-type", type), ("grpc-status", code)] {
                headers.receive(name: name.utf8, value: value.utf8)
            }
            headers.receive(name: "grpc-message".utf8, value: PercentEncoding.encode(message))
            let isZero: Bool = ["0", "00"].contains(code)
            let isSuccess: Bool = isZero && http == "200" && type.hasPrefix("application/grpc")
            #expect((headers.status?.code == GRPCStatus.ok) == isSuccess, "seed \(seed)")
            if !isZero { #expect(headers.status?.message == message, "seed \(seed)") }
            if isSuccess { successes += 1 }
        }
        #expect(successes > 0)
    }
}
