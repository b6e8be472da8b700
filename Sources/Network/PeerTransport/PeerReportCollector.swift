internal import Base
internal import NIOCore
internal import NIOHTTP1

/// Asks the other members for their state, which the web console shows. However many callers ask, only one round of
/// requests runs at a time, and at most two run in a second. Used on its event loop only.
final class PeerReportCollector {
    private static let timeout: TimeAmount = .seconds(1)
    private static let validity: TimeAmount = .milliseconds(500)
    private static let reportBytes: Int = 64 << 10

    private unowned let core: TransportCore
    private var connections: [MemberID: PersistentConnection] = [:]
    private var reports: [MemberID: JSON] = [:]
    private var validUntil: NIODeadline = .distantPast
    /// The number of members that have not answered the current round of requests.
    private var remaining: Int = 0
    private var waiting: [([MemberID: JSON]) -> Void] = []

    init(_ core: TransportCore) { self.core = core }

    /// - Parameter finish: called once, with the reports of the members that have answered in time.
    func ask(_ finish: @escaping ([MemberID: JSON]) -> Void) {
        if core.peers.isEmpty { return finish([:]) }
        if core.eventLoop.now < validUntil { return finish(reports) }
        waiting.append(finish)
        guard remaining == 0 else { return }
        for id in connections.keys where core.peer(id) == nil { connections.removeValue(forKey: id)?.close() }
        reports = [:]
        remaining = core.peers.count
        for peer in core.peers {
            let connection: PersistentConnection = connections[peer.id] ?? PersistentConnection(core.connector)
            connections[peer.id] = connection
            request("/martlet/report", from: peer.id, at: peer.urls.current ?? "", over: connection)
        }
    }

    func close() {
        for connection in connections.values { connection.close() }
        connections = [:]
        endRound()
    }

    private func request(_ path: String, from id: MemberID, at url: String, over connection: PersistentConnection) {
        let request: PeerRequest = PeerRequest(
            method: .GET, path: path, timeout: Self.timeout, responseLimit: Self.reportBytes)
        connection.send(request, to: url) { [weak self] result in
            guard let self else { return }
            let response: ReceivedResponse? = try? result.get()
            // An etcd member does not have Martlet's endpoint for its state, so ask it for its version instead.
            if response?.status == 404, path != "/version" {
                return self.request("/version", from: id, at: url, over: connection)
            }
            if let response, response.status == 200, let json = try? JSON.parse(response.body) {
                if path == "/version" {
                    reports[id] = .object([.init("etcdserver", .string(json["etcdserver"]?.string ?? ""))])
                } else if json["id"]?.string == "\(id)", json["cluster"]?.string == "\(core.identity.clusterID)" {
                    reports[id] = json
                }
            }
            remaining -= 1
            if remaining == 0 { endRound() }
        }
    }

    private func endRound() {
        validUntil = core.eventLoop.now + Self.validity
        let callers: [([MemberID: JSON]) -> Void] = waiting
        waiting = []
        for finish in callers { finish(reports) }
    }
}
