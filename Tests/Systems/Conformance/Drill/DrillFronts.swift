import TestSupport

/// `martlet gateway` and `martlet grpc-proxy` before all members, on the machine of a healthy one.
final class DrillFronts: Sendable {
    /// It passes TLS through.
    let gateway = TestNetwork.host(Drill.victim + 1) + ":2479"
    /// Its clients log in, without TLS.
    let proxy = TestNetwork.host(Drill.victim + 1) + ":2579"
    private let children: [ChildProcess]

    init(_ drill: Drill) async throws {
        // Without a common name.
        let pair = try await drill.authority.issue("proxy", commonName: "/O=proxy")
        let tls = ["--cacert", drill.security.authority, "--cert", pair.certificate, "--key", pair.key]
        let endpoints = drill.cluster.members.compactMap(\.server?.endpoint).joined(separator: ",")
        children = try [("gateway", gateway, []), ("grpc-proxy", proxy, tls)].map { role, address, flags in
            let command =
                drill.faulty.network.wrapper(Drill.victim + 1)
                + [drill.tools + "/martlet", role, "start", "--endpoints", endpoints, "--listen-addr", address] + flags
            let log = "\(drill.directory)/\(role).log"
            return try ChildProcess(command[0], Array(command.dropFirst()), outputPath: log, errorPath: log)
        }
    }

    deinit { for child in children { child.signal(.kill) } }
}
