internal import Base
package import MartletClient
package import MartletEtcdProto
internal import MartletHTTP2
internal import NIOCore
internal import NIOPosix
internal import SwiftProtobuf

// A member that has not caught up sends no HTTP/2 SETTINGS frame. The gRPC libraries wait for that frame, but
// `GRPCClientConnection` does not, so this extension uses it to get such a member's status.
extension MemberHTTP {
    /// The encoded `HealthCheckResponse` with the status `NOT_SERVING`.
    private static let notServing: [UInt8] = [0x08, 0x02]
    /// The timeout of the requests that are tried after the ordinary status call has failed. It is short, because a
    /// member that hangs has already used up the client's whole timeout.
    private static let secondTry: TimeAmount = .seconds(1)

    /// Returns the member's status, even if the member does not accept ordinary client connections yet.
    /// - Parameter client: a client that has only this member's endpoint.
    package func status(by client: EtcdClient) async throws -> Etcdserverpb_StatusResponse {
        do {
            return try await client.call("Maintenance/Status", Etcdserverpb_StatusRequest(), as: .local)
        } catch let error as ClientError where error.isTransient {
            guard let connection = try? await connect() else { throw error }
            defer { _ = connection.close() }
            guard await call("/grpc.health.v1.Health/Check", on: connection) == Self.notServing else { throw error }
            guard let answer = await call("/etcdserverpb.Maintenance/Status", on: connection) else {
                // Unlike the status, `/health` needs no login.
                let page: Response? = try? await get("/health?serializable=true", within: Duration(Self.secondTry))
                let reason: String? = page.flatMap { try? JSON.parse(Array($0.body))["reason"]?.string }
                let cause: String = reason.flatMap { $0.isEmpty ? nil : $0 } ?? "\(error)"
                throw ClientError(
                    error.code, "the member runs, but has not caught up since its start or is degraded: \(cause)")
            }
            return try Etcdserverpb_StatusResponse(serializedBytes: answer)
        }
    }

    private func connect() async throws -> GRPCClientConnection {
        var configuration = ClientConfiguration()
        configuration.connectTimeout = Self.secondTry
        // Both protocols are offered. The member prefers HTTP/2, but delays the handshake of a client that offers only
        // HTTP/2.
        configuration.secure = try security(settings.tls ?? .init(), offering: ["h2", "http/1.1"])
        let group = MultiThreadedEventLoopGroup.singleton
        let connection =
            url.isUnixSocket
            ? GRPCClientConnection.connect(unixPath: url.host, group: group, configuration: configuration)
            : GRPCClientConnection.connect(host: url.host, port: url.port, group: group, configuration: configuration)
        return try await connection.get()
    }

    /// Sends an empty request. Returns nil if the call fails.
    private func call(_ path: String, on connection: GRPCClientConnection) async -> [UInt8]? {
        var metadata: [(name: String, value: String)] = []
        if case .token(let token) = settings.credentials { metadata = [("token", token)] }
        let deadline: NIODeadline = .now() + Self.secondTry
        return try? await connection.call(path: path, message: [], metadata: metadata, deadline: deadline).get()
    }
}
