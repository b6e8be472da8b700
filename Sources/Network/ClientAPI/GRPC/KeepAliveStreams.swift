internal import Base
internal import MartletAdmission
internal import MartletEtcdProto
internal import MartletHTTP2
internal import NIOCore

/// The state of one `etcdserverpb.Lease/LeaseKeepAlive` call. It counts the renewals in flight, and pauses reading when
/// there are too many. Pending renewals refer to this object, so that a response needs no lookup. Used on its event
/// loop only.
final class KeepAliveStream<Connection: CallConnection> {
    let key: CallKey
    let connection: Connection
    let client: StreamClient
    /// The number by which the member tells this stream from other clients. Each stream counts as a separate client, so
    /// that streams that share a proxy's connection do not wait for each other.
    let number: UInt32
    /// Whether the call has ended. Renewals may still be in flight then.
    fileprivate(set) var isClosed = false
    /// The number of renewals submitted on this stream. `finished` counts the ones whose response has been sent.
    private(set) var begun: Int = 0
    private(set) var finished: Int = 0
    /// Responses to lease renewals that arrived out of order, by their position in the stream. Each waits until all
    /// earlier responses are sent, because etcd answers a stream in order.
    var early: [Int: Result<[UInt8], EtcdError>] = [:]
    private var inFlight: Int { begun - finished }
    /// Whether the client has finished sending. The call then ends after the last response.
    private var isHalfClosed = false
    private var isPaused = false

    init(_ key: CallKey, _ client: StreamClient, number: UInt32, on connection: Connection) {
        self.number = number
        self.key = key
        self.client = client
        self.connection = connection
    }

    /// Counts a renewal that is submitted to the member, and pauses reading if too many are in flight.
    /// - Parameter all: the number of renewals in flight on the whole event loop.
    func begin(among all: Int) {
        begun += 1
        guard max(all, inFlight) >= ClientLimits.renewalsPerLoop, !isPaused else { return }
        isPaused = true
        connection.pauseReading(key.stream)
    }

    /// Counts a renewal whose response has been sent, and resumes reading once few enough are in flight.
    /// - Returns: whether that was the call's last response.
    func finish(among all: Int) -> Bool {
        finished += 1
        if isPaused, inFlight == 0 || max(all, inFlight) <= ClientLimits.renewalsPerLoop / 2 {
            isPaused = false
            connection.resumeReading(key.stream)
        }
        return isHalfClosed && inFlight == 0
    }

    /// Records that the client has finished sending.
    /// - Returns: whether the call can end now, because no renewal is in flight.
    func halfClose() -> Bool {
        isHalfClosed = true
        return inFlight == 0
    }
}

/// The open `etcdserverpb.Lease/LeaseKeepAlive` calls of one event loop.
struct KeepAliveStreams<Connection: CallConnection> {
    private var streams: [CallKey: KeepAliveStream<Connection>] = [:]
    /// The number of renewals in flight at the member, including those of calls that have ended.
    var renewals: Int = 0
    /// The number that identifies the newest stream to the member as a client. These numbers count down from
    /// `UInt32.max`, so that they do not collide with connection IDs, which identify clients too.
    private var lastNumber: UInt32 = 0

    subscript(key: CallKey) -> KeepAliveStream<Connection>? { streams[key] }

    /// All open streams, ordered by connection and then by stream ID.
    var all: [KeepAliveStream<Connection>] {
        streams.values.sorted { ($0.key.connection, $0.key.stream) < ($1.key.connection, $1.key.stream) }
    }

    mutating func open(_ key: CallKey, _ client: StreamClient, on connection: Connection) {
        lastNumber &-= 1
        streams[key] = KeepAliveStream(key, client, number: lastNumber, on: connection)
    }

    /// Removes a stream and marks it as closed. Returns the stream, or nil if `key` names none.
    mutating func close(_ key: CallKey) -> KeepAliveStream<Connection>? {
        let stream = streams.removeValue(forKey: key)
        stream?.isClosed = true
        return stream
    }
}
