public import NIOCore

/// The ID of an HTTP/2 stream, which stands for one call on its connection. Never used twice on one connection.
public typealias StreamID = Int32

/// One complete unary call. All calls that one read from the socket completed are handed over together.
public struct UnaryCall: Sendable {
    /// The stream of the response.
    public let stream: StreamID
    /// What ``GRPCService/resolve(_:)`` returned for the call's path.
    public let method: Int
    /// The request message, without gRPC's 5-byte prefix, decompressed.
    public var message: [UInt8]
    /// The client's deadline, from `grpc-timeout`. The connection responds when it passes.
    public let deadline: NIODeadline?
    /// Nil when the client sent none of the headers of ``CallMetadata``.
    public let metadata: CallMetadata?

    public init(stream: StreamID, method: Int, message: [UInt8], deadline: NIODeadline?, metadata: CallMetadata?) {
        self.stream = stream
        self.method = method
        self.message = message
        self.deadline = deadline
        self.metadata = metadata
    }
}

/// The request headers that the services use; of repeated ones the first counts. Shared by all calls of a connection
/// that sent the same headers.
public final class CallMetadata: Sendable {
    /// `token`: the auth token as gRPC clients send it.
    public let token: String?
    /// `authorization`: the auth token as HTTP clients send it.
    public let authorization: String?
    /// `hasleader` was `true`: the call must fail while the member has no leader.
    public let requiresLeader: Bool
    /// `client-api-version`, as sent; etcd refuses what is not UTF-8.
    public let clientAPIVersion: [UInt8]?
    /// `grpcgateway-accept` was present: the call came through a JSON gateway.
    public let throughGateway: Bool
    /// `martlet-max-staleness-ms`, as sent.
    public let maxStaleness: [UInt8]?
    /// `traceparent`, as sent: the client's span (W3C Trace Context). nil unless the server traces calls.
    public let traceParent: String?

    public init(
        token: String? = nil, authorization: String? = nil, requiresLeader: Bool = false,
        clientAPIVersion: [UInt8]? = nil, throughGateway: Bool = false, maxStaleness: [UInt8]? = nil,
        traceParent: String? = nil
    ) {
        self.traceParent = traceParent
        self.maxStaleness = maxStaleness
        self.token = token
        self.authorization = authorization
        self.requiresLeader = requiresLeader
        self.clientAPIVersion = clientAPIVersion
        self.throughGateway = throughGateway
    }
}

/// The result of resolving a path.
public enum MethodResolution: Sendable, Equatable {
    /// A unary method, with a number that the service chooses.
    case unary(Int)
    /// A method whose client may send many messages, likewise; see ``StreamEvent``.
    case streaming(Int)
    /// The service exists, the method does not.
    case unknownMethod
    case unknownService
}
