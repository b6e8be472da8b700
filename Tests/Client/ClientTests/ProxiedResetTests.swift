import MartletClient
import MartletEtcdProto
import NIOCore
import SwiftProtobuf
import TestSupport
import Testing

/// A proxy on a gRPC library passes the reset of its own stream on as a status, usually `INTERNAL`.
@Suite(.needsOwnProcess) struct ProxiedResetTests {
    private static let statuses: [(String, String)] = [
        ("13", "stream terminated by RST_STREAM with error code: INTERNAL_ERROR"),
        ("13", "server closed the stream without sending trailers"),
        ("8", "stream terminated by RST_STREAM with error code: ENHANCE_YOUR_CALM"),
    ]

    /// Runs `body` with a server that fails the first call, and answers each later request with `response`.
    private func withFirstFailure(
        _ status: String, _ message: String, response: [UInt8] = [],
        _ body: (EtcdClient, ScriptedServer) async throws -> Void
    ) async throws {
        let server = try await ScriptedServer { frame, client in
            guard frame.kind == .data, !frame.payload.isEmpty else { return }
            let id: UInt32 = frame.stream
            let success: [Frame] = [.head(id), .data(id, Frame.prefixed(response)), .trailers(id)]
            client.send(id == 1 ? [.failure(id, status: status, message)] : success)
        }
        defer { server.close() }
        try await withClient(withoutKeepalive([server.endpoint])) { try await body($0, server) }
    }

    @Test(arguments: statuses) func whatIsSafeToRepeatIsRepeated(status: String, message: String) async throws {
        try await withFirstFailure(status, message) { client, server in
            let entry: KeyValue? = try await client.get("k")
            #expect(entry == nil && server.received(.headers).count == 2)
        }
        let renewal: Etcdserverpb_LeaseKeepAliveResponse = .with { $0.ttl = 5 }
        try await withFirstFailure(status, message, response: renewal.serializedBytes()) { client, _ in
            let answer: Etcdserverpb_LeaseKeepAliveResponse = try await client.keepAlive(1)
            #expect(answer == renewal)
        }
        try await withFirstFailure(status, message) { client, server in
            try await client.call("Maintenance/Snapshot", Etcdserverpb_SnapshotRequest(), as: .local) {
                (_: Etcdserverpb_SnapshotResponse) in
            }
            #expect(server.received(.headers).count == 2)
        }
    }

    @Test(arguments: statuses) func aChangeIsNotRepeated(status: String, message: String) async throws {
        try await withFirstFailure(status, message) { client, server in
            let error: ClientError? = await failure { try await client.put("k", "v") }
            #expect(error?.code == .unavailable && error?.isOutcomeUnknown == true)
            #expect(server.received(.headers).count == 1)
        }
    }

    @Test func aMembersOwnFailureIsReportedAtOnce() async throws {
        try await withFirstFailure("13", "martlet: cannot hash the backend") { client, _ in
            let error: ClientError? = await failure { _ = try await client.get("k") }
            #expect(error?.code == .refused)
        }
    }

    /// Returns the frames with which a member confirms a watch, and sends a put at the watch's first revision.
    private static func firstEvent(of create: Etcdserverpb_WatchCreateRequest, on stream: UInt32) -> [Frame] {
        var created: Etcdserverpb_WatchResponse = Etcdserverpb_WatchResponse()
        created.header.revision = 9
        created.watchID = create.watchID
        var changed: Etcdserverpb_WatchResponse = created
        created.created = true
        var event: Mvccpb_Event = Mvccpb_Event()
        event.kv.key = create.key
        event.kv.modRevision = create.startRevision
        changed.events = [event]
        let messages: [[UInt8]] = [created, changed].compactMap { try? $0.serializedBytes() }
        return [.head(stream)] + messages.map { .data(stream, Frame.prefixed($0)) }
    }

    @Test(arguments: statuses) func aWatchResumes(status: String, message: String) async throws {
        let read: [UInt8] = try Etcdserverpb_RangeResponse.with { $0.header.revision = 9 }.serializedBytes()
        let watches: Locked<[UInt32]> = Locked([])
        let server = try await ScriptedServer { frame, client in
            let id: UInt32 = frame.stream
            if frame.fields[":path"] == "/etcdserverpb.Watch/Watch" { watches.change { $0.append(id) } }
            guard watches.value.contains(id) else {
                if frame.endsRequest { client.send([.head(id), .data(id, Frame.prefixed(read)), .trailers(id)]) }
                return
            }
            guard frame.kind == .data,
                let request = try? Etcdserverpb_WatchRequest(serializedBytes: Array(frame.payload.dropFirst(5))),
                case .createRequest(let create)? = request.requestUnion
            else { return }
            client.send(Self.firstEvent(of: create, on: id))
        }
        defer { server.close() }
        try await withClient(withoutKeepalive([server.endpoint])) { client in
            var revisions: [Int64] = []
            for try await events in try await client.watch("k", from: 3) {
                for case .put(let entry) in events { revisions.append(entry.modRevision) }
                guard revisions.count == 1 else { break }
                let trailers: [String: String] = ["grpc-status": status, "grpc-message": message]
                server.connections[0].send([.headers(watches.value[0], trailers, ends: true)])
            }
            #expect(revisions == [3, 4] && watches.value.count == 2)
        }
    }
}
