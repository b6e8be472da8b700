internal import Base
internal import MartletAdmission
package import MartletConnections
package import MartletHTTP2
package import NIOCore

/// The interface between the services and a client's connection.
package protocol CallConnection: AnyObject, SendableMetatype {
    /// Whether a message's length is sent before it, so that its client takes no piece for the whole.
    static var announcesLengths: Bool { get }
    /// Identifies the connection on its event loop.
    var id: UInt32 { get }
    /// See ``ServerConnection/beginWork(requestBytes:)``.
    func beginWork(requestBytes: Int)
    func endWork(requestBytes: Int)
    /// The client behind a stream, as ``ClientRequest/client`` names it.
    func client(of stream: StreamID) -> UInt32
    var remoteAddress: SocketAddress? { get }
    /// The same where the streams belong to different clients.
    func remoteAddress(of stream: StreamID) -> SocketAddress?
    /// See ``ServerConnection/reserve(_:for:)``.
    func reserve(_ bytes: Int, for stream: StreamID) -> Bool
    func hold(_ bytes: Int, for stream: StreamID)
    /// See ``ServerConnection/heldResponses``; 0 where each stream is a client of its own.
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
    package func remoteAddress(of stream: StreamID) -> SocketAddress? { remoteAddress }
}

extension ServerConnection: CallConnection {
    package func client(of stream: StreamID) -> UInt32 { id }
}

/// The limits of the calls of one event loop.
package struct CallLimits: Sendable {
    /// The memory budget for requests that are in progress.
    package var memory = MemoryBudget(limit: ClientLimits.defaultBudget)
    /// Operations in one list of a transaction. etcd: `--max-txn-ops`.
    package var txnOperations = 128
    /// Slower calls are logged. etcd: `--warning-unary-request-duration`.
    package var slowCall = TimeAmount.milliseconds(300)
    /// Whether the duration of each unary call is recorded. etcd: `--metrics=extensive`.
    package var measuresCalls = false
    /// Gets a span of each unary call, and of its stages in the member; nil: none are made.
    package var tracer: CallTracer?
    /// Whether calls are counted by client and prefix, and passed to `audit`.
    package var observesCalls = false
    package var audit: AuditRecorder.Output?
    /// Interval of progress notifications for watchers without events, if their clients request them; up to a tenth
    /// more. etcd: `--watch-progress-notify-interval`.
    package var watchProgressInterval = TimeAmount.minutes(10)
    /// Size in bytes above which responses to watches are fragmented, for clients that allow it.
    package var fragmentBytes = 1_572_864 + 524_288
    /// How long a client may read nothing of a snapshot before the call fails.
    package var snapshotPatience = TimeAmount.seconds(60)
    /// Timeout of the HTTP endpoints' requests to the member.
    package var probeTimeout = TimeAmount.seconds(7)

    package init() {}
}
