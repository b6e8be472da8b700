public import MartletAdmission

/// Implements the calls that a ``GRPCServer`` receives. Each event loop has its own instance, and calls all its methods
/// on that loop.
public protocol GRPCService: AnyObject {
    /// Resolves a `:path` such as `/etcdserverpb.KV/Range`. Known methods are cached for each loop; unknown paths are
    /// resolved again each time.
    func resolve(_ path: [UInt8]) -> MethodResolution

    /// Whether the service accepts requests that are not gRPC; see ``StreamingCall/request``. If it does not, the
    /// server refuses them.
    var takesHTTP: Bool { get }

    /// Whether the service is ready for clients. While it is not, the server withholds its SETTINGS frame on new
    /// connections. gRPC clients wait for that frame, and use their other endpoints meanwhile. A client that sends a
    /// request without waiting is still served.
    var isReady: Bool { get }

    /// A client has connected. Later responses identify the connection by its ``ServerConnection/id``.
    func connectionOpened(_ connection: ServerConnection)

    /// Reports that the connection is closed; responses to its calls are dropped. Every open call has already been
    /// reported as cancelled.
    func connectionClosed(_ connection: ServerConnection)

    /// Receives the unary calls, at least one, whose requests were completed by one read from the socket. Responses
    /// given before this returns need no ``ServerConnection/flush()``. The array may be emptied or left as it is.
    func receive(_ calls: inout [UnaryCall], on connection: ServerConnection)

    /// Receives the new events of streaming calls, at least one, in order of arrival. Responses given before this
    /// returns need no ``ServerConnection/flush()``. Messages may still arrive for a call that the service has ended,
    /// and must be ignored.
    func receive(_ events: inout [StreamEvent], on connection: ServerConnection)

    /// Reports that the server is shutting down and this event loop gets no new calls. The service must end the
    /// streaming calls that would never end on their own.
    func drain()

    /// Reports that a call no longer needs a response, because the client reset the stream, the connection was lost, or
    /// the deadline passed. The server itself sends the error for a passed deadline. A late response is ignored.
    func cancelled(_ stream: StreamID, on connection: ServerConnection)

    /// Reports that all queued messages of a streamed response have been sent, so the service can queue the next one.
    /// Not called after the call has ended or was cancelled. Messages that are queued inside this method still need a
    /// ``ServerConnection/flush()``.
    func drained(_ stream: StreamID, on connection: ServerConnection)

    /// Reports that the server has refused a call because of one of its limits. This is only for metrics: the service
    /// must not use the connection here.
    func refused(_ reason: RefusalCause)
}

extension GRPCService {
    public func refused(_ reason: RefusalCause) {}
    public var takesHTTP: Bool { false }
    public var isReady: Bool { true }
    public func drained(_ stream: StreamID, on connection: ServerConnection) {}
    public func drain() {}
    public func receive(_ events: inout [StreamEvent], on connection: ServerConnection) {
        preconditionFailure("a service that resolves streaming methods takes their events")
    }
}
