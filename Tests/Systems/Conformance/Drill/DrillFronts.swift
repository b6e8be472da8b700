import TestSupport

/// `martlet gateway` and `martlet grpc-proxy` before all members, on the machine of a healthy one.
///
/// A silent member is cut off from that machine, too. So those rows have a second pair beside the clients, which
/// reaches the member, and begins at it.
final class DrillFronts: Sendable {
    /// It passes TLS through.
    let gateways: [String]
    /// Its clients log in, without TLS.
    let proxies: [String]
    private let programs: BackgroundPrograms
    /// Of the second pair.
    private let others: LateEndpoints?

    init(_ drill: Drill) async throws {
        // Without a common name.
        let pair = try await drill.authority.issue("proxy", commonName: "/O=proxy")
        let tls = ["--cacert", drill.security.authority, "--cert", pair.certificate, "--key", pair.key]
        let (martlet, network): (String, TestNetwork) = (drill.tools + "/martlet", drill.faulty.network)
        let endpoints: [String] = drill.cluster.members.compactMap(\.server?.endpoint)
        var places: [(host: String, wrapper: [String], endpoints: [String])] = [
            (TestNetwork.host(Drill.victim + 1), network.wrapper(Drill.victim + 1), endpoints)
        ]
        others =
            drill.row.fault == .silent
            ? LateEndpoints(of: drill.cluster.members.dropFirst().map(\.options), martlet: martlet) : nil
        if let others {
            places.append((TestNetwork.clientHost, network.clientWrapper, [endpoints[Drill.victim]] + others.endpoints))
        }
        (gateways, proxies) = (places.map { $0.host + ":2479" }, places.map { $0.host + ":2579" })
        programs = BackgroundPrograms(in: drill.directory)
        for (number, place) in places.enumerated() {
            for (role, address, flags) in [("gateway", gateways[number], []), ("grpc-proxy", proxies[number], tls)] {
                let list: String = place.endpoints.joined(separator: ",")
                try programs.start(
                    "\(role)\(number)",
                    place.wrapper + [martlet, role, "start", "--endpoints", list, "--listen-addr", address] + flags)
            }
        }
    }

    /// To be called when their clients have begun.
    func openOtherMembers() throws { try others?.open(programs) }

    /// The second proxy has begun at the silent member, and gone on to another one.
    func judge() throws {
        guard let others else { return }
        let log: String = programs.log(of: "grpc-proxy1")
        let isAtOther: [Bool] = log.split(separator: "\n").filter { $0.contains("connected to an endpoint") }
            .map { line in others.endpoints.contains { line.contains($0) } }
        guard isAtOther.first != false || !isAtOther.contains(true) else { return }
        throw Drill.Failed(description: "the proxy beside the clients has not left the silent member:\n\(log)")
    }
}
