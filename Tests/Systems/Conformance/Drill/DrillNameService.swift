/// How the members of a row resolve each other's names. The default is a sound name service.
struct DrillNameService {
    /// The manners of `Tests/Systems/name-servers`, by the last byte of their addresses on the clients' host.
    enum Server: Int, CaseIterable {
        case sound = 241, dead, slow, refusing

        var address: String { "10.77.0.\(rawValue)" }
    }

    /// The name of the row in which it is the fault.
    var name: String = ""
    var servers: [Server] = [.sound]
    /// A further line of `resolv.conf`.
    var settings: String = ""
    /// The peer URLs and certificates leave the domain to the search list.
    var hasShortNames: Bool = false
    /// The certificate has a wildcard, which only the second name of a peer's address matches.
    var hasWildcard: Bool = false
    /// All name servers stop answering once the cluster has formed.
    var fails: Bool = false

    func host(_ member: Int) -> String { "m\(member + 1)" + (hasShortNames ? "" : ".peer.test") }

    static let sick: [DrillNameService] = [
        DrillNameService(name: "dead name server", servers: [.dead, .sound]),
        DrillNameService(name: "dead name server over TCP", servers: [.dead, .sound], settings: "options use-vc"),
        DrillNameService(name: "slow name server", servers: [.slow]),
        DrillNameService(name: "refusing name server", servers: [.refusing, .sound]),
        // glibc's state has only six domains.
        DrillNameService(
            name: "name server refuses a domain",
            settings: "search closed.test a.test b.test c.test d.test e.test peer.test", hasShortNames: true),
        DrillNameService(name: "name server has two names", hasWildcard: true),
        DrillNameService(name: "name server fails", fails: true),
    ]
}
