import Foundation
import TestSupport

/// How the members of a row reach each other: their peer addresses, their names, and the delay between them.
///
/// Each member has a subnet for its peer addresses, which the others reach through its address in the `TestNetwork`. So
/// cuts and slow links apply to peers, while clients and tools have no delay and an address that never changes.
final class DrillNetwork {
    private typealias Failed = ClusterUnderTest.Failed

    private static let members: Range<Int> = 0..<3
    /// The last bytes of the peer addresses that a member can have in turn.
    private static let generations: ClosedRange<Int> = 1...3

    private let network: TestNetwork
    private let row: DrillRow
    private let directory: String
    private let programs: BackgroundPrograms
    private let ports: [Int]
    /// For each member, the last byte of its present peer address.
    private var generation: [Int] = [1, 1, 1]

    /// - Parameter members: gets the peer URLs, and the commands that start a member with its name servers.
    init(_ row: DrillRow, _ members: inout [TestServer.Options], directory: String) async throws {
        guard let network = members[0].network else { throw Failed(description: "the members have no network") }
        (self.network, self.row, self.directory) = (network, row, directory)
        (programs, ports) = (BackgroundPrograms(in: directory), members.map(\.peerPort))
        if row.surroundings.isFar { try await delayPeers() }
        for member in Self.members { try await useAddress(of: member) }
        if row.surroundings.hasNames { try await startNameServers() }
        for member in Self.members {
            members[member].wrapper = wrapper(member)
            // All addresses of the member's own namespace.
            members[member].arguments += ["--listen-peer-urls", "https://0.0.0.0:\(ports[member])"]
            advertise(member, in: &members[member])
            guard row.clientTrouble != nil else { continue }
            // These clients use the members' peer addresses.
            members[member].arguments += ["--listen-client-urls", "https://0.0.0.0:\(members[member].clientPort)"]
            let route = "route add \(Self.subnet(of: member)) via \(TestNetwork.host(member))"
            try await ip([route], in: network.clientWrapper)
        }
    }

    // MARK: Addresses

    private static func address(of member: Int, _ generation: Int) -> String { "10.77.\(member + 1).\(generation)" }
    private static func subnet(of member: Int) -> String { address(of: member, 0) + "/24" }

    /// The names of the members' common certificate. With names it has no peer address, so peers must look it up.
    static func certifiedNames(in row: DrillRow) -> [String] {
        let clients = (members.map(TestNetwork.host) + [TestNetwork.clientHost]).map { "IP:\($0)" }
        guard row.surroundings.hasNames else {
            return clients + members.flatMap { member in generations.map { "IP:" + address(of: member, $0) } }
        }
        let service = row.nameService
        return clients + (service.hasWildcard ? ["DNS:*.peer.test"] : members.map { "DNS:" + service.host($0) })
    }

    /// - Parameter isNext: the URL that the member has after ``move(_:)``.
    func peerURL(of member: Int, isNext: Bool = false) -> String {
        let address = Self.address(of: member, generation[member] + (isNext ? 1 : 0))
        return "https://\(row.surroundings.hasNames ? row.nameService.host(member) : address):\(ports[member])"
    }

    /// The last of two equal flags counts.
    func advertise(_ member: Int, in options: inout TestServer.Options) {
        options.arguments += ["--initial-advertise-peer-urls", peerURL(of: member)]
        options.initialCluster = Self.members.map { "m\($0 + 1)=\(peerURL(of: $0))" }.joined(separator: ",")
    }

    /// Gives a member that is down its next address. Packets to its former one get no answer.
    func move(_ member: Int) async throws {
        let former = Self.address(of: member, generation[member])
        generation[member] += 1
        precondition(Self.generations.contains(generation[member]), "the certificate lacks this address")
        try await useAddress(of: member)
        try await ip(["addr del \(former)/32 dev lo"], in: network.wrapper(member))
        if row.surroundings.hasNames { try publishNames() }
    }

    private func useAddress(of member: Int) async throws {
        let own = Self.address(of: member, generation[member])
        let routes = Self.members.filter { $0 != member }.map { other in
            let way = row.surroundings.isFar ? "dev far\(member)" : "via \(TestNetwork.host(other))"
            return "route replace \(Self.subnet(of: other)) \(way) src \(own)"
        }
        try await ip(
            ["addr add \(own)/32 dev lo", "route replace blackhole \(Self.subnet(of: member))"] + routes,
            in: network.wrapper(member))
    }

    // MARK: Delay

    /// A packet for a peer goes into the member's device of `far-links`, comes back late, and is then forwarded.
    private func delayPeers() async throws {
        let oneWay = Int(row.surroundings.roundTrip / .milliseconds(2))
        try await start("far-links", ["\(oneWay)"] + Self.members.map { "far\($0)" })
        for member in Self.members {
            let (device, wrapper) = ("far\(member)", network.wrapper(member))
            // The wrapper ends with the name of the namespace.
            try await ip(["link set \(device) netns \(wrapper[wrapper.count - 1])"], in: network.clientWrapper)
            let routes = Self.members.filter { $0 != member }.map {
                "route add \(Self.subnet(of: $0)) via \(TestNetwork.host($0)) table 1"
            }
            try await ip(
                ["link set \(device) txqueuelen 10000 up", "rule add iif \(device) lookup 1"] + routes, in: wrapper)
            // These settings belong to the member's namespace.
            let settings = """
                cd /proc/sys/net/ipv4; echo 1 > ip_forward; echo 1 > conf/\(device)/accept_local
                for device in all eth0 \(device); do echo 0 > conf/$device/rp_filter; done
                """
            try await run(wrapper + ["/bin/sh", "-ec", settings])
        }
    }

    // MARK: Names

    private var zone: String { directory + "/zone" }

    /// The command prefix that runs a program on a member's host. `ip netns exec` keeps its mounts private.
    func wrapper(_ member: Int) -> [String] {
        guard row.surroundings.hasNames else { return network.wrapper(member) }
        return network.wrapper(member) + resolving(as: member)
    }

    /// The command prefix that runs a program on the clients' host, with the name servers.
    var clientWrapper: [String] { network.clientWrapper + resolving(as: 0) }

    /// For a client in this process, which cannot have a `resolv.conf` of its own.
    var resolver: @Sendable (String) throws -> [String] {
        { [zone] name in
            try String(contentsOfFile: zone, encoding: .utf8).split(separator: "\n").map { $0.split(separator: " ") }
                .filter { $0[1] == name }.map { String($0[0]) }
        }
    }

    private func resolving(as member: Int) -> [String] {
        let mounts = #"for file in resolv.conf nsswitch.conf; do mount -n --bind "$0/$file" /etc/$file; done"#
        return ["/bin/sh", "-ec", mounts + #"; exec "$@""#, "\(directory)/etc\(member)"]
    }

    private func startNameServers() async throws {
        for member in Self.members {
            // etcd joins no cluster behind some sick name servers, which would fail the row through no fault of ours.
            let servers = member == row.etcdMember ? [.sound] : row.nameService.servers
            let lines = servers.map { "nameserver " + $0.address } + [row.nameService.settings, ""]
            let folder = "\(directory)/etc\(member)"
            try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
            try lines.joined(separator: "\n").write(toFile: folder + "/resolv.conf", atomically: true, encoding: .utf8)
            try "hosts: files dns\n".write(toFile: folder + "/nsswitch.conf", atomically: true, encoding: .utf8)
        }
        let servers = DrillNameService.Server.allCases
        try await ip(servers.map { "addr add \($0.address)/24 dev br0" }, in: network.clientWrapper)
        try publishNames()
        try await start("name-servers", [zone] + servers.map { "\($0)=\($0.address)" })
    }

    func publishNames() throws {
        try Self.members.map { "\(Self.address(of: $0, generation[$0])) m\($0 + 1).peer.test\n" }.joined()
            .write(toFile: zone, atomically: true, encoding: .utf8)
    }

    /// No name server answers until ``publishNames()``.
    func silenceNameServers() throws { try FileManager.default.removeItem(atPath: zone) }

    // MARK: Programs

    /// Starts a script of `Tests/Systems` on the clients' host.
    private func start(_ script: String, _ arguments: [String]) async throws {
        try programs.start(script, network.clientWrapper + ["\(PackageFiles.root)/Tests/Systems/\(script)"] + arguments)
        _ = await becomesTrue { programs.log(of: script).contains("\n") }
        guard programs.log(of: script) == "ready\n" else {
            throw Failed(description: "\(script) does not start: \(programs.log(of: script))")
        }
    }

    /// The wrapper begins with the path of `ip`.
    private func ip(_ lines: [String], in wrapper: [String]) async throws {
        try await run(wrapper + [wrapper[0], "-batch", "-"], input: lines.joined(separator: "\n") + "\n")
    }

    private func run(_ command: [String], input: String = "") async throws {
        let result = try await Subprocess.run(command[0], Array(command.dropFirst()), input: Array(input.utf8))
        guard result.status == 0 else { throw Failed(description: "\(command) \(input): \(result.errorText)") }
    }
}
