public import MartletAdmission

/// Implements the calls: one instance for each event loop, on which all methods are called.
public protocol GRPCService: AnyObject {
    /// Resolves a `:path` such as `/etcdserverpb.KV/Range`. Known methods are cached for each loop; unknown paths are
    /// resolved again each time.
    func resolve(_ path: [UInt8]) -> MethodResolution

    /// Whether it takes requests that are not gRPC: see ``StreamingCall/request``. If not, they are refused.
    var takesHTTP: Bool { get }

    /// While it is false, the server does not speak first on a new connection. gRPC's clients wait for the server's
    /// SETTINGS, and use their other endpoints meanwhile. A client that sends a request without waiting is served.
    var isReady: Bool { get }

    /// A client has connected. Later responses identify the connection by its ``ServerConnection/id``.
    func connectionOpened(_ connection: ServerConnection)

    /// The connection is closed; responses to its calls are dropped. Every open call has been reported as cancelled
    /// before.
    func connectionClosed(_ connection: ServerConnection)

    /// Receives all calls that one read from the socket completed, at least one. Responses given before this returns
    /// need no ``ServerConnection/flush()``. The array may be emptied or left as it is.
    func receive(_ calls: inout [UnaryCall], on connection: ServerConnection)

    /// Receives the new events of streaming calls, at least one, in order of arrival. Responses need no flush, as with
    /// unary calls. Messages of a call that the service has already ended may still arrive and must be ignored.
    func receive(_ events: inout [StreamEvent], on connection: ServerConnection)

    /// This loop gets no new calls. The service must end streaming calls that have no end of their own.
    func drain()

    /// The call needs no response: the client reset the stream, the deadline passed (the connection has responded), or
    /// the connection was lost. A late response is ignored.
    func cancelled(_ stream: StreamID, on connection: ServerConnection)

    /// All queued messages of a streamed response have been sent, within the client's flow-control windows: the service
    /// can send the next. Not called after the end or a cancellation. Messages queued before this returns still need a
    /// ``ServerConnection/flush()``.
    func drained(_ stream: StreamID, on connection: ServerConnection)

    /// A limit of the server has refused a call. Only for counting: the service must not use the connection here.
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
