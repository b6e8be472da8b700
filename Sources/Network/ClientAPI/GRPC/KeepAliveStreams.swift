internal import Base
internal import MartletAdmission
internal import MartletEtcdProto
internal import MartletHTTP2
internal import NIOCore

/// One call of `etcdserverpb.Lease/LeaseKeepAlive`, and the number of its renewals in progress. Used on its event loop
/// only. Pending renewals refer to it, so that a response needs no lookup.
final class KeepAliveStream<Connection: CallConnection> {
    let key: CallKey
    let connection: Connection
    let client: StreamClient
    /// To the member each stream is a client, so those of a proxy's connection do not wait for each other.
    let number: UInt32
    /// The call is over, even if renewals are still in progress.
    fileprivate(set) var isClosed = false
    /// Renewals that have begun, and those of them whose responses have been sent.
    private(set) var begun: Int = 0
    private(set) var finished: Int = 0
    /// Responses that wait for earlier ones, by the renewal's number: etcd answers a stream in order.
    var early: [Int: Result<[UInt8], EtcdError>] = [:]
    private var inFlight: Int { begun - finished }
    /// The client sends no more; the call ends with the last response.
    private var isHalfClosed = false
    private var isPaused = false

    init(_ key: CallKey, _ client: StreamClient, number: UInt32, on connection: Connection) {
        self.number = number
        self.key = key
        self.client = client
        self.connection = connection
    }

    /// A renewal has been handed to the member.
    /// - Parameter all: the renewals in progress on the event loop.
    func begin(among all: Int) {
        begun += 1
        guard max(all, inFlight) >= ClientLimits.renewalsPerLoop, !isPaused else { return }
        isPaused = true
        connection.pauseReading(key.stream)
    }

    /// The response to a renewal has been sent.
    /// - Returns: whether the call is over with it.
    func finish(among all: Int) -> Bool {
        finished += 1
        if isPaused, inFlight == 0 || max(all, inFlight) <= ClientLimits.renewalsPerLoop / 2 {
            isPaused = false
            connection.resumeReading(key.stream)
        }
        return isHalfClosed && inFlight == 0
    }

    /// The client sends no more.
    /// - Returns: whether the call is over with it.
    func halfClose() -> Bool {
        isHalfClosed = true
        return inFlight == 0
    }
}

/// The calls of `etcdserverpb.Lease/LeaseKeepAlive` on one event loop.
struct KeepAliveStreams<Connection: CallConnection> {
    private var streams: [CallKey: KeepAliveStream<Connection>] = [:]
    /// The renewals that the member is working on, also for calls that have ended.
    var renewals: Int = 0
    /// Counts down, away from the numbers of connections.
    private var lastNumber: UInt32 = 0

    subscript(key: CallKey) -> KeepAliveStream<Connection>? { streams[key] }

    /// In order of arrival.
    var all: [KeepAliveStream<Connection>] {
        streams.values.sorted { ($0.key.connection, $0.key.stream) < ($1.key.connection, $1.key.stream) }
    }

    mutating func open(_ key: CallKey, _ client: StreamClient, on connection: Connection) {
        lastNumber &-= 1
        streams[key] = KeepAliveStream(key, client, number: lastNumber, on: connection)
    }

    /// - Returns: the call, if there was one.
    mutating func close(_ key: CallKey) -> KeepAliveStream<Connection>? {
        let stream = streams.removeValue(forKey: key)
        stream?.isClosed = true
        return stream
    }
}
