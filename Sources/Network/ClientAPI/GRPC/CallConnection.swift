internal import Base
package import MartletAdmission
package import MartletConnections
package import MartletHTTP2
package import NIOCore

/// The operations that serving a call needs from a client's connection: sending responses, reserving memory and
/// applying backpressure. A gRPC connection and the JSON gateway conform to this protocol.
package protocol CallConnection: AnyObject, SendableMetatype {
    /// Whether each message is preceded by its length. If so, a long message can be sent in pieces, and no client
    /// mistakes a piece for a whole message.
    static var announcesLengths: Bool { get }
    /// Identifies the connection on its event loop.
    var id: UInt32 { get }
    /// Counts a call in progress against the client's share of memory; see
    /// ``ServerConnection/beginWork(requestBytes:)``.
    func beginWork(requestBytes: Int)
    func endWork(requestBytes: Int)
    /// Returns the number that identifies a stream's client to the member; see ``ClientRequest/client``.
    func client(of stream: StreamID) -> UInt32
    /// Records the party whose keys a call has been allowed to use; see ``ServerConnection/serve(_:at:)``.
    func serve(_ party: Party, at now: NIODeadline)
    var remoteAddress: SocketAddress? { get }
    /// Returns the address of the client that opened a stream. It can differ between streams, because the JSON gateway
    /// presents all its HTTP clients as one connection.
    func remoteAddress(of stream: StreamID) -> SocketAddress?
    /// Reserves memory for a call's next messages; see ``ServerConnection/reserve(_:for:)``.
    func reserve(_ bytes: Int, for stream: StreamID) -> Bool
    func hold(_ bytes: Int, for stream: StreamID)
    /// The bytes of this connection's responses that are in memory or have memory reserved. The value is 0 for the JSON
    /// gateway, which accounts for the memory of each call separately.
    var heldResponses: Int { get }
    func lastProgress(of stream: StreamID) -> NIODeadline?
    func respond(_ stream: StreamID, message: ArraySlice<UInt8>)
    func send(_ stream: StreamID, message: ArraySlice<UInt8>)
    func send(_ stream: StreamID, piece: ArraySlice<UInt8>, left: Int)
    func end(_ stream: StreamID)
    func fail(_ stream: StreamID, code: UInt8, message: String)
    func flush()
    func pauseReading(_ stream: StreamID)
    func resumeReading(_ stream: StreamID)
}

/// Identifies a call on an event loop by its connection and stream.
package struct CallKey: Hashable, Sendable {
    var connection: UInt32
    var stream: StreamID
}

extension CallConnection {
    package static var announcesLengths: Bool { true }
    package var heldResponses: Int { 0 }
    package func serve(_ party: Party, at now: NIODeadline) {}
    package func remoteAddress(of stream: StreamID) -> SocketAddress? { remoteAddress }
}

extension ServerConnection: CallConnection {
    package func client(of stream: StreamID) -> UInt32 { id }
}

/// The limits and options that a ``CallService`` applies to the calls of its event loop.
package struct CallLimits: Sendable {
    /// The memory budget for requests that are in progress.
    package var memory = MemoryBudget(limit: ClientLimits.defaultBudget)
    /// The maximum number of operations in one list of a transaction (etcd's `--max-txn-ops`).
    package var txnOperations = 128
    /// Calls that take longer than this are logged (etcd's `--warning-unary-request-duration`).
    package var slowCall = TimeAmount.milliseconds(300)
    /// Whether the duration of each unary call is recorded. etcd: `--metrics=extensive`.
    package var measuresCalls = false
    /// The tracer that records a span for each unary call and for its stages in the member, or nil if tracing is off.
    package var tracer: CallTracer?
    /// Whether calls are counted by client and key prefix for `martletctl top`, and reported to the audit log.
    package var observesCalls = false
    package var audit: AuditRecorder.Output?
    /// The interval of progress notifications for idle watchers that request them (etcd's
    /// `--watch-progress-notify-interval`). A random delay of up to a tenth of the interval is added.
    package var watchProgressInterval = TimeAmount.minutes(10)
    /// The size in bytes above which watch responses are fragmented, for clients that allow fragments.
    package var fragmentBytes = 1_572_864 + 524_288
    /// How long a client may read nothing of a snapshot before the call fails.
    package var snapshotStallTimeout = TimeAmount.seconds(60)
    /// The timeout of the requests that the HTTP endpoints make to the member.
    package var probeTimeout = TimeAmount.seconds(7)

    package init() {}
}
