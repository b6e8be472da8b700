internal import MartletEtcdProto
internal import MartletHTTP2
internal import NIOCore
internal import SwiftProtobuf

/// The values of `HealthCheckResponse.status` in gRPC's health protocol.
enum ServingStatus: UInt8 {
    case serving = 1
    case notServing = 2
    /// The client asked about a service name that the server does not know. Only `Watch` sends this status.
    case unknownService = 3

    /// The encoded `HealthCheckResponse` with this status.
    var message: [UInt8] { [0x08, rawValue] }
}

/// The calls of `grpc.health.v1.Health/Watch` on one event loop, each with the status that its client has received.
/// Used on its event loop only.
struct HealthWatches<Connection: CallConnection> {
    struct Watch {
        var key: CallKey
        var connection: Connection
        /// The status that was sent last.
        var status: ServingStatus
    }

    private var watches: [CallKey: Watch] = [:]
    private var inOrder: [Watch] {
        watches.values.sorted { ($0.key.connection, $0.key.stream) < ($1.key.connection, $1.key.stream) }
    }

    var isEmpty: Bool { watches.isEmpty }

    mutating func open(_ key: CallKey, _ status: ServingStatus, on connection: Connection) {
        watches[key] = Watch(key: key, connection: connection, status: status)
    }

    /// Removes a health watch, and returns whether `key` named one.
    mutating func close(_ key: CallKey) -> Bool { watches.removeValue(forKey: key) != nil }

    /// Records a new status, and returns the calls whose clients must be notified.
    mutating func change(to status: ServingStatus) -> [Watch] {
        let behind = inOrder.filter { $0.status != status && $0.status != .unknownService }
        for watch in behind { watches[watch.key]?.status = status }
        return behind
    }

    mutating func removeAll() -> [Watch] {
        defer { watches = [:] }
        return inOrder
    }
}

// This extension serves gRPC's health service. As in etcd, it reports only on the server as a whole, under the empty
// service name. It never waits for the member: the server is healthy unless the member is holding back or refusing
// calls, or is shutting down.
extension CallService {
    /// The interval at which health watches poll for a change of the serving status.
    static var healthInterval: TimeAmount { .milliseconds(500) }

    private var servingStatus: ServingStatus { member.servesClients && !isDraining ? .serving : .notServing }

    /// Responds to a `Check`, `List` or `Watch` call of the health service.
    func serveHealth(_ call: UnaryCall, _ method: Method, on connection: Connection) throws(EtcdError) {
        let isWholeServer: Bool
        do {
            isWholeServer =
                try method == .healthList
                || Grpc_Health_V1_HealthCheckRequest(serializedBytes: call.message).service.isEmpty
        } catch {
            throw .malformedRequest
        }
        if call.metadata?.requiresLeader == true, lacksLeader { throw .noLeader }
        if method == .healthList {
            var entry: [UInt8] = []
            Wire.appendBytesField(1, [], to: &entry)
            Wire.appendBytesField(2, servingStatus.message, to: &entry)
            var list: [UInt8] = []
            Wire.appendBytesField(1, entry, to: &list)
            return respond(list)
        }
        if method == .healthCheck {
            guard isWholeServer else { throw EtcdError(.notFound, "unknown service") }
            return respond(servingStatus.message)
        }
        let status = isWholeServer ? servingStatus : .unknownService
        if healthWatches.isEmpty { scheduleHealthCheck() }
        healthWatches.open(CallKey(connection: connection.id, stream: call.stream), status, on: connection)
        connection.send(call.stream, message: status.message[...])
        counters.send(.healthWatch, bytes: status.message.count)
        if isDraining { endHealthWatches() }

        func respond(_ message: [UInt8]) {
            connection.respond(call.stream, message: message[...])
            counters.finish(method, .ok, bytes: message.count)
        }
    }

    private func scheduleHealthCheck() {
        eventLoop.assumeIsolated().scheduleTask(in: Self.healthInterval) { [weak self] in
            guard let self, !healthWatches.isEmpty else { return }
            reportHealth()
            scheduleHealthCheck()
        }
    }

    private func reportHealth() {
        let status = servingStatus
        for watch in healthWatches.change(to: status) {
            watch.connection.send(watch.key.stream, message: status.message[...])
            counters.send(.healthWatch, bytes: status.message.count)
            watch.connection.flush()
        }
    }

    /// Sends the final status to all health watches, and then ends them. Called when the server shuts down.
    func endHealthWatches() {
        reportHealth()
        for watch in healthWatches.removeAll() {
            watch.connection.end(watch.key.stream)
            watch.connection.flush()
            counters.finish(.healthWatch, .ok)
        }
    }
}
