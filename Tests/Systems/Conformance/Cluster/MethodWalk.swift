import Foundation
import HTTPTestSupport
import MartletClientAPI
import MartletEtcdProto
import MartletHTTP2
import SwiftProtobuf
import Synchronization
import TestSupport

/// One call of every method that a member has, over gRPC, the JSON gateway and a WebSocket, all under way at once.
final class MethodWalk: Sendable {
    enum Outcome: Equatable, Sendable {
        case served
        case refused(String)
    }

    enum Transport: Sendable { case grpc, gateway, webSocket }

    struct Call: Sendable, CustomStringConvertible {
        var method: MartletClientAPI.Method
        var transport: Transport
        /// nil while there is no response.
        var outcome: @Sendable () -> Outcome?

        var description: String { "\(method) over \(transport)" }
    }

    private final class Slot: Sendable { let outcome = Mutex<Outcome?>(nil) }

    /// What the requests name as key, lock, user and role.
    static let key = "secret"

    let calls: [Call]
    private let client: UnaryClient
    private let sockets: [HTTPSocket]

    /// Ranges and transactions are serializable.
    /// - Parameter isEmpty: sends etcd's methods requests without fields, of which many are invalid.
    init(
        at options: TestServer.Options, token: String?, requiresLeader: Bool = false, isEmpty: Bool = false
    ) async throws {
        client = try await UnaryClient.connect(to: options)
        let metadata = (token.map { [("token", $0)] } ?? []) + (requiresLeader ? [("hasleader", "true")] : [])
        let headers =
            (token.map { "Authorization: \($0)\r\n" } ?? "")
            + (requiresLeader ? "Grpc-Metadata-hasleader: true\r\n" : "")
        var calls: [Call] = []
        var sockets: [HTTPSocket] = []
        for method in MartletClientAPI.Method.allCases {
            let isReflection: Bool = method == .reflection || method == .reflectionAlpha
            let request: any Message = isEmpty && !isReflection ? Google_Protobuf_Empty() : Self.request(method)
            let slot = Slot()
            let stream = client.open(method.path, metadata: metadata) { event in
                slot.outcome.withLock { $0 = $0 ?? Self.outcome(event, of: method) }
            }
            stream.send(try request.serializedBytes())
            if !method.isClientStream { stream.halfClose() }
            calls.append(Call(method: method, transport: .grpc) { slot.outcome.withLock { $0 } })
            guard let path = method.gatewayPath else { continue }
            let socket = try await HTTPSocket(port: options.clientPort)
            try await socket.post(path, try request.jsonString(), headers)
            sockets.append(socket)
            calls.append(Call(method: method, transport: .gateway) { Self.outcome(inJSON: socket.text) })
        }
        let socket = try await HTTPSocket(port: options.clientPort)
        try await socket.send(
            "GET /v3/watch HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\(headers)"
                + "Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n")
        try await socket.wait { $0.contains("\r\n\r\n") }
        let frame = Array(try Self.request(.watch).jsonString().utf8)
        // A stream that is refused when it opens may be closed already.
        try? await socket.send([0x81, 0x80 | UInt8(frame.count), 0, 0, 0, 0] + frame)
        self.calls = calls + [Call(method: .watch, transport: .webSocket) { Self.outcome(inJSON: socket.text) }]
        self.sockets = sockets + [socket]
    }

    /// The clients give up.
    func close() async {
        await client.close()
        for socket in sockets { await socket.close() }
    }

    private static func outcome(_ event: GRPCClientStream.Event, of method: MartletClientAPI.Method) -> Outcome {
        switch event {
        case .ended(let status): return .refused(status.message)
        case .message(let bytes):
            let watch = method == .watch ? try? Etcdserverpb_WatchResponse(serializedBytes: bytes) : nil
            return watch.flatMap { $0.canceled ? .refused($0.cancelReason) : nil } ?? .served
        }
    }

    private static func outcome(inJSON text: String) -> Outcome? {
        if let match = text.firstMatch(of: /"(?:message|cancel_reason)":\s*"([^"]*)"/) {
            return .refused(String(match.1))
        }
        return text.contains("}") ? .served : nil
    }

    /// A request that passes the checks which need no state.
    private static func request(_ method: MartletClientAPI.Method) -> any Message {
        let name = Data(key.utf8)
        let range = Etcdserverpb_RangeRequest.with { ($0.key, $0.serializable) = (name, true) }
        let leader = V3electionpb_LeaderKey.with { ($0.name, $0.key, $0.rev, $0.lease) = (name, name, 2, 1) }
        let url = "http://127.0.0.1:1"
        switch method {
        case .range, .rangeStream: return range
        case .txn: return Etcdserverpb_TxnRequest.with { $0.success = [.with { $0.requestRange = range }] }
        case .put: return Etcdserverpb_PutRequest.with { $0.key = name }
        case .deleteRange: return Etcdserverpb_DeleteRangeRequest.with { $0.key = name }
        case .watch: return Etcdserverpb_WatchRequest.with { $0.createRequest.key = name }
        case .memberAdd: return Etcdserverpb_MemberAddRequest.with { $0.peerUrls = [url] }
        case .memberUpdate: return Etcdserverpb_MemberUpdateRequest.with { ($0.id, $0.peerUrls) = (1, [url]) }
        case .leaseGrant: return Etcdserverpb_LeaseGrantRequest.with { $0.ttl = 60 }
        case .leaseKeepAlive: return Etcdserverpb_LeaseKeepAliveRequest.with { $0.id = 1 }
        case .lock: return V3lockpb_LockRequest.with { ($0.name, $0.lease) = (name, 1) }
        case .unlock: return V3lockpb_UnlockRequest.with { $0.key = name }
        case .campaign: return V3electionpb_CampaignRequest.with { ($0.name, $0.lease) = (name, 1) }
        case .proclaim: return V3electionpb_ProclaimRequest.with { $0.leader = leader }
        case .resign: return V3electionpb_ResignRequest.with { $0.leader = leader }
        case .leader, .observe: return V3electionpb_LeaderRequest.with { $0.name = name }
        case .reflection, .reflectionAlpha:
            return Grpc_Reflection_V1_ServerReflectionRequest.with { $0.listServices = "*" }
        case .authenticate: return Etcdserverpb_AuthenticateRequest.with { $0.name = key }
        case .userAdd: return Etcdserverpb_AuthUserAddRequest.with { ($0.name, $0.password) = (key, key) }
        case .roleAdd: return Etcdserverpb_AuthRoleAddRequest.with { $0.name = key }
        case .compact, .status, .hashKV, .alarm, .snapshot, .defragment, .memberList, .memberRemove, .memberPromote,
            .moveLeader, .downgrade, .healthCheck, .leaseRevoke, .leaseTimeToLive, .leaseLeases, .hash, .healthWatch,
            .healthList, .authEnable, .authDisable, .authStatus, .userGet, .userList, .userDelete, .userChangePassword,
            .userGrantRole, .userRevokeRole, .roleGet, .roleList, .roleDelete, .roleGrantPermission,
            .roleRevokePermission:
            return Google_Protobuf_Empty()
        }
    }
}
