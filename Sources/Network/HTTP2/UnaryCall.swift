public import NIOCore

/// The ID of an HTTP/2 stream, which stands for one call on its connection. Never used twice on one connection.
public typealias StreamID = Int32

/// A unary call whose request has arrived completely. The service gets all such calls from one socket read together.
public struct UnaryCall: Sendable {
    /// The HTTP/2 stream on which to respond.
    public let stream: StreamID
    /// The method number that ``GRPCService/resolve(_:)`` returned for the call's path.
    public let method: Int
    /// The request message, without gRPC's 5-byte prefix, decompressed.
    public var message: [UInt8]
    /// The client's deadline, from `grpc-timeout`. When it passes, the server fails the call with DEADLINE_EXCEEDED.
    public let deadline: NIODeadline?
    /// The headers that a service may read, or nil if the client sent none of them.
    public let metadata: CallMetadata?

    public init(stream: StreamID, method: Int, message: [UInt8], deadline: NIODeadline?, metadata: CallMetadata?) {
        self.stream = stream
        self.method = method
        self.message = message
        self.deadline = deadline
        self.metadata = metadata
    }
}

/// The request headers that the services use. If a header occurs twice, the first value counts. Consecutive calls on a
/// connection share one instance if their headers are the same.
public final class CallMetadata: Sendable {
    /// `token`: the auth token as gRPC clients send it.
    public let token: String?
    /// `authorization`: the auth token as HTTP clients send it.
    public let authorization: String?
    /// Whether the `hasleader` header is `true`. The call must then fail while the member has no leader.
    public let requiresLeader: Bool
    /// The unparsed value of the `client-api-version` header. etcd refuses a value that is not UTF-8.
    public let clientAPIVersion: [UInt8]?
    /// Whether the `grpcgateway-accept` header is present, which shows that the call came through a JSON gateway.
    public let throughGateway: Bool
    /// The unparsed value of the `martlet-max-staleness-ms` header, which limits the age of the data that a read
    /// returns.
    public let maxStaleness: [UInt8]?
    /// The unparsed `traceparent` header, which names the client's span (W3C Trace Context). It is nil unless the
    /// server traces calls.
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

/// The gRPC method that a request's `:path` names, or the reason why there is none.
public enum MethodResolution: Sendable, Equatable {
    /// A unary method, with a number that the service chooses.
    case unary(Int)
    /// A method whose client may send many messages, with a number that the service chooses; see ``StreamEvent``.
    case streaming(Int)
    /// The service exists, the method does not.
    case unknownMethod
    case unknownService
}
