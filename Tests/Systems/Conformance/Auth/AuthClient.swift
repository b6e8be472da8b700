import Foundation
import MartletEtcdProto
import MartletHTTP2
import NIOCore
import SwiftProtobuf
import TestSupport

/// A client of one server that makes each call as one of several users.
struct AuthClient: Sendable {
    let connection: UnaryClient
    var timeout: TimeAmount = TimeAmount(patience)

    static func connect(to server: TestServer) async throws -> AuthClient {
        AuthClient(connection: try await UnaryClient.connect(to: server))
    }

    /// - Parameters:
    ///   - path: without `/etcdserverpb.`, such as `Auth/UserAdd`.
    ///   - token: nil for a client that has not logged in.
    func call(_ path: String, _ request: any Message, token: String? = nil) async throws -> Answer {
        try await connection.call(
            "/etcdserverpb.\(path)", request.serializedBytes(), metadata: token.map { [("token", $0)] } ?? [],
            timeout: timeout)
    }

    /// - Throws: ``Refused``.
    @discardableResult
    func expect<Response: Message>(
        _ path: String, _ request: any Message, token: String? = nil, as type: Response.Type = Response.self
    ) async throws -> Response {
        switch try await call(path, request, token: token) {
        case .message(let bytes): return try Response(serializedBytes: bytes)
        case .failure(let code, let text): throw Refused(path: path, code: code, text: text)
        }
    }

    struct Refused: Error {
        var path: String
        var code: GRPCCode
        var text: String
    }

    func logIn(_ user: String, _ password: String) async throws -> String {
        try await expect(
            "Auth/Authenticate",
            Etcdserverpb_AuthenticateRequest.with {
                $0.name = user
                $0.password = password
            }, as: Etcdserverpb_AuthenticateResponse.self
        ).token
    }

    func addUser(_ user: String, _ password: String, roles: [String] = [], token: String? = nil) async throws {
        try await expect(
            "Auth/UserAdd",
            Etcdserverpb_AuthUserAddRequest.with {
                $0.name = user
                $0.password = password
            }, token: token, as: Etcdserverpb_AuthUserAddResponse.self)
        for role in roles {
            try await expect(
                "Auth/UserGrantRole",
                Etcdserverpb_AuthUserGrantRoleRequest.with {
                    $0.user = user
                    $0.role = role
                }, token: token, as: Etcdserverpb_AuthUserGrantRoleResponse.self)
        }
    }

    /// - Parameter prefix: of the keys that the role may read and write.
    func addRole(_ role: String, prefix: String, token: String? = nil) async throws {
        try await expect(
            "Auth/RoleAdd", Etcdserverpb_AuthRoleAddRequest.with { $0.name = role }, token: token,
            as: Etcdserverpb_AuthRoleAddResponse.self)
        try await expect(
            "Auth/RoleGrantPermission",
            Etcdserverpb_AuthRoleGrantPermissionRequest.with {
                $0.name = role
                $0.perm.permType = .readwrite
                $0.perm.key = Data(prefix.utf8)
                $0.perm.rangeEnd = Data(prefix.utf8.dropLast() + [(prefix.utf8.last ?? 0) + 1])
            }, token: token, as: Etcdserverpb_AuthRoleGrantPermissionResponse.self)
    }

    func enable() async throws {
        try await expect(
            "Auth/AuthEnable", Etcdserverpb_AuthEnableRequest(), as: Etcdserverpb_AuthEnableResponse.self)
    }

    /// Returns when the member has applied all that is committed. A linearizable read does that even if it is refused.
    func catchUp() async throws {
        _ = try await call("KV/Range", Etcdserverpb_RangeRequest.with { $0.key = Data("a".utf8) })
    }

    /// The first message of any call, or the status that ended it; nil when neither comes in time.
    func first(
        _ path: String, _ request: [UInt8], token: String?, timeout: TimeAmount = TimeAmount(patience)
    ) async throws -> Answer? {
        let (events, continuation) = AsyncStream<Answer?>.makeStream()
        let stream = connection.open(path, metadata: token.map { [("token", $0)] } ?? []) { event in
            switch event {
            case .message(let bytes): continuation.yield(.message(bytes))
            case .ended(let status):
                continuation.yield(.failure(GRPCCode(rawValue: status.code) ?? .unknown, status.message))
            }
        }
        stream.send(request)
        stream.halfClose()
        let end = Task {
            try await Task.sleep(for: .nanoseconds(timeout.nanoseconds))
            continuation.yield(nil)
        }
        defer {
            end.cancel()
            stream.cancel()
        }
        for await answer in events { return answer }
        return nil
    }

    func close() async { await connection.close() }
}
