import Foundation
import MartletEtcdProto
import NIOCore
import SwiftProtobuf
import TestSupport
import Testing

/// The Lock and Election services at a Martlet and at an etcd 3.5.1: the same calls in the same order give the same
/// answers.
@Suite(.serialized, .needsOwnProcess) struct LockServiceTests {
    @Test func agreesWithEtcd() async throws {
        let purpose = "lock and election services"
        guard let martlet = Programs.martlet(for: purpose), let etcd = Programs.etcd35(for: purpose) else { return }
        let expected = try await Self.session(etcd)
        let answers = try await Self.session(martlet)
        #expect(answers == expected)
        // The control: the waiting calls did wait, and the one without a lease failed.
        #expect(expected.contains("second lock: waits") && expected.contains("lease ended while waiting: failed"))
    }

    private static func session(_ program: ServerProgram) async throws -> [String] {
        let directory = try PackageFiles.temporaryDirectory("locks")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let server = try await TestServer.start(
            program,
            TestServer.Options(
                dataDirectory: directory + "/data", clientPort: LoopbackPorts.next(), peerPort: LoopbackPorts.next()))
        let client = try await UnaryClient.connect(to: server)
        var lines: [String] = []
        /// Calls, and writes down an error in its words.
        func call<Request: Message, Response: Message>(
            _ path: String, _ request: Request, _ type: Response.Type, _ what: String,
            timeout: TimeAmount = TimeAmount(patience)
        ) async throws -> Response? {
            switch try await client.call(path, request.serializedBytes(), timeout: timeout) {
            case .message(let bytes): return try Response(serializedBytes: bytes)
            case .failure(let code, let text):
                // Who notices the end of a call's time first, client or server, decides about the code.
                lines.append(code == .deadlineExceeded ? "\(what): unknown \(text)" : "\(what): \(code) \(text)")
                return nil
            }
        }
        func grant(_ id: Int64) async throws {
            _ = try await call(
                "/etcdserverpb.Lease/LeaseGrant",
                Etcdserverpb_LeaseGrantRequest.with {
                    $0.id = id
                    $0.ttl = 1000
                }, Etcdserverpb_LeaseGrantResponse.self, "grant")
        }
        func lockRequest(_ lease: Int64) -> V3lockpb_LockRequest {
            .with {
                $0.name = Data("l".utf8)
                $0.lease = lease
            }
        }
        func lock(_ lease: Int64, _ what: String, timeout: TimeAmount = TimeAmount(patience)) async throws -> String? {
            try await call(
                "/v3lockpb.Lock/Lock", lockRequest(lease), V3lockpb_LockResponse.self, what, timeout: timeout
            ).map { String(decoding: $0.key, as: UTF8.self) }
        }
        func unlock(_ key: String) async throws {
            _ = try await call(
                "/v3lockpb.Lock/Unlock", V3lockpb_UnlockRequest.with { $0.key = Data(key.utf8) },
                V3lockpb_UnlockResponse.self, "unlock")
        }
        func queue() async throws -> [String] {
            let keys = try await call(
                "/etcdserverpb.KV/Range",
                Etcdserverpb_RangeRequest.with {
                    $0.key = Data("l/".utf8)
                    $0.rangeEnd = Data("l0".utf8)
                }, Etcdserverpb_RangeResponse.self, "keys")
            return keys?.kvs.map { String(decoding: $0.key, as: UTF8.self) } ?? []
        }

        for lease: Int64 in [7, 8, 9, 10, -255] { try await grant(lease) }
        let ofNegative = try await lock(-255, "negative lease") ?? "-"
        lines.append("negative lease: \(ofNegative)")
        try await unlock(ofNegative)
        lines.append("first lock: \(try await lock(7, "first lock") ?? "-")")
        lines.append("again: \(try await lock(7, "again") ?? "-")")
        _ = try await lock(77, "unknown lease")
        _ = try await lock(10, "gives up", timeout: .milliseconds(300))

        async let waiting = client.call("/v3lockpb.Lock/Lock", lockRequest(8).serializedBytes())
        var keys: [String] = []
        _ = try await becomesTrue {
            // etcd leaves the key behind if the call's time ends during its put.
            if program.name != "martlet" { try await unlock("l/a") }
            keys = try await queue()
            return keys == ["l/7", "l/8"]
        }
        // The call that gave up has left nothing.
        lines.append("waiting: \(keys)")
        lines.append("second lock: \(keys.count == 2 ? "waits" : "does not wait")")
        try await unlock("l/7")
        if case .message(let bytes) = try await waiting {
            lines.append(
                "has it: \(String(decoding: try V3lockpb_LockResponse(serializedBytes: bytes).key, as: UTF8.self))")
        }

        async let doomed = client.call("/v3lockpb.Lock/Lock", lockRequest(9).serializedBytes())
        let isQueued = try await becomesTrue { try await queue().contains("l/9") }
        #expect(isQueued)
        _ = try await call(
            "/etcdserverpb.Lease/LeaseRevoke", Etcdserverpb_LeaseRevokeRequest.with { $0.id = 9 },
            Etcdserverpb_LeaseRevokeResponse.self, "revoke")
        try await unlock("l/8")
        if case .failure(let code, let text) = try await doomed {
            lines.append("lease ended while waiting: failed")
            lines.append("\(code) \(text)")
        }

        let name = Data("e".utf8)
        func leader(_ what: String) async throws {
            let response = try await call(
                "/v3electionpb.Election/Leader", V3electionpb_LeaderRequest.with { $0.name = name },
                V3electionpb_LeaderResponse.self, what)
            if let kv = response?.kv {
                lines.append(
                    "\(what): \(String(decoding: kv.key, as: UTF8.self)) \(String(decoding: kv.value, as: UTF8.self))")
            }
        }
        try await leader("nobody")
        let campaign = V3electionpb_CampaignRequest.with {
            $0.name = name
            $0.lease = 8
            $0.value = Data("one".utf8)
        }
        let won = try await call(
            "/v3electionpb.Election/Campaign", campaign, V3electionpb_CampaignResponse.self, "campaign")
        guard var place = won?.leader else { return lines }
        lines.append("won: \(place.lease) \(String(decoding: place.key, as: UTF8.self))")
        try await leader("leads")
        func proclaim(_ what: String) async throws {
            _ = try await call(
                "/v3electionpb.Election/Proclaim",
                V3electionpb_ProclaimRequest.with {
                    $0.leader = place
                    $0.value = Data("two".utf8)
                }, V3electionpb_ProclaimResponse.self, what)
        }
        try await proclaim("proclaim")
        try await leader("proclaimed")
        place.rev += 1
        try await proclaim("wrong place")
        place.rev -= 1
        _ = try await call(
            "/v3electionpb.Election/Resign", V3electionpb_ResignRequest.with { $0.leader = place },
            V3electionpb_ResignResponse.self, "resign")
        try await leader("resigned")
        #expect(server.isRunning, "\(program) ended")
        await server.stop()
        return lines
    }
}
