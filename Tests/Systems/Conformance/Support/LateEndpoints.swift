import TestSupport

/// Second addresses of some members, which refuse connections until they are opened. A client that knows these and one
/// other member is certain to begin at that one.
final class LateEndpoints: Sendable {
    /// On the members' own machines, for which their certificates hold.
    let endpoints: [String]
    private let commands: [[String]]

    /// - Parameter martlet: the program whose gateway passes the connections on.
    init(of members: [TestServer.Options], martlet: String) {
        endpoints = members.map { "\($0.host):2679" }
        commands = zip(members, endpoints).map { member, endpoint in
            member.wrapper + [
                martlet, "gateway", "start", "--listen-addr=\(endpoint)",
                "--endpoints=\(member.host):\(member.clientPort)",
            ]
        }
    }

    func open(_ programs: BackgroundPrograms) throws {
        for (number, command) in commands.enumerated() { try programs.start("endpoint\(number)", command) }
    }
}
