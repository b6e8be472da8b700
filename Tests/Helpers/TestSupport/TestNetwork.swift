import Foundation
import Glibc
import Synchronization

/// An isolated network for one test: a network namespace for each member, and a central one with the clients and the
/// bridge that connects all namespaces. Nothing outside of these namespaces is changed.
///
/// Traffic from one member to another is cut by setting a non-existent link-layer address for the second in the first
/// one's neighbour table. Packets are then lost silently, as on a broken link, and no packet filter is needed.
package final class TestNetwork: Sendable {
    package struct Failed: Error, CustomStringConvertible {
        package var description: String
    }

    /// Unique on the machine; the names of all namespaces begin with it.
    package let name: String
    package let members: Int

    private static let prefix = "martlet-"
    private static let made = Mutex(0)
    private static let nowhere = "02:00:00:00:ff:ff"
    /// The client's number on the network; members have theirs from 1.
    private static let hub = 254

    private static func program(_ name: String) -> String? {
        ["/usr/sbin", "/sbin", "/usr/bin", "/bin"].map { "\($0)/\(name)" }
            .first(where: FileManager.default.isExecutableFile)
    }

    /// Creates the namespaces; returns nil if that is not possible, and prints the reason.
    package static func make(members: Int, for purpose: String) async throws -> TestNetwork? {
        guard program("ip") != nil else {
            Skip.test("\(purpose) (no `ip`; Debian's package is iproute2)")
            return nil
        }
        await removeLeftovers()
        let number = made.withLock {
            $0 += 1
            return $0
        }
        let network = TestNetwork("\(prefix)\(getpid())-\(number)", members)
        do {
            try await run(["netns", "add", network.namespace(hub)])
        } catch {
            Skip.test("\(purpose) (\(error))")
            return nil
        }
        do { try await network.build() } catch {
            await network.remove()
            throw error
        }
        return network
    }

    private init(_ name: String, _ members: Int) {
        self.name = name
        self.members = members
    }

    // MARK: Addresses

    /// The address of member `i`, counted from 0.
    package static func host(_ i: Int) -> String { address(i + 1) }
    package func host(_ i: Int) -> String { Self.host(i) }

    /// The command prefix that runs a program as member `i`.
    package func wrapper(_ i: Int) -> [String] {
        [Self.program("ip") ?? "ip", "netns", "exec", namespace(i + 1)]
    }

    /// The address of the clients, whom no cut separates from a member.
    package static let clientHost: String = address(hub)

    /// The command prefix that runs a program as a client.
    package var clientWrapper: [String] { wrapper(Self.hub - 1) }

    private func namespace(_ number: Int) -> String { number == Self.hub ? "\(name)-hub" : "\(name)-m\(number)" }
    private static func address(_ number: Int) -> String { "10.77.0.\(number)" }
    private static func link(_ number: Int) -> String { "02:00:00:00:00:" + Hex.text([UInt8(number)]) }

    /// Moves the calling thread, and all sockets that it opens from now on, to the namespace of a member, or else to
    /// the clients'. This cannot be undone, so use it on threads that end with the test.
    package func enter(member: Int? = nil) throws {
        let target: String = namespace(member.map { $0 + 1 } ?? Self.hub)
        let descriptor = open("/var/run/netns/\(target)", O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { throw Failed(description: "no namespace \(target)") }
        defer { close(descriptor) }
        let networkNamespaces: Int32 = 0x4000_0000
        guard let setns = dlsym(nil, "setns") else { throw Failed(description: "no setns in the C library") }
        // SAFETY: that is its signature (setns(2)); Swift's view of the C library leaves it out.
        let call = unsafeBitCast(setns, to: (@convention(c) (Int32, Int32) -> Int32).self)
        guard call(descriptor, networkNamespaces) == 0 else {
            throw Failed(description: "setns: \(String(cString: strerror(errno)))")
        }
    }

    // MARK: Faults

    /// Drops all packets from `sender` to `receiver`, but not in the other direction.
    package func cut(from sender: Int, to receiver: Int) async throws {
        try await point(sender + 1, receiver + 1, to: Self.nowhere)
    }

    /// Undoes all cuts.
    package func heal() async throws {
        for i in 1...members {
            for j in 1...members where i != j { try await point(i, j, to: Self.link(j)) }
        }
    }

    /// The kernel's methods to slow down a network, the best one first.
    package enum Slowness: String, Sendable, CaseIterable {
        /// Delays each packet by 30 ms.
        case delay = "netem delay 30ms"
        /// Limits the bandwidth; packets are dropped when the queue exceeds 300 ms.
        case narrow = "tbf rate 1mbit burst 2kb latency 300ms"
    }

    /// Slows down the outgoing traffic of member `i`.
    /// - Returns: the method used; nil if the kernel supports neither.
    package func slowDown(_ i: Int) async throws -> Slowness? {
        for slowness in Slowness.allCases {
            let words = slowness.rawValue.split(separator: " ").map(String.init)
            if try await queue(i, "replace", words) { return slowness }
        }
        return nil
    }

    package func endSlowness(_ i: Int) async throws { _ = try await queue(i, "del", []) }

    private func queue(_ i: Int, _ verb: String, _ discipline: [String]) async throws -> Bool {
        guard let tc = Self.program("tc") else { return false }
        let arguments = ["-n", namespace(i + 1), "qdisc", verb, "dev", "eth0", "root"] + discipline
        return try await Subprocess.run(tc, arguments).status == 0
    }

    private func point(_ i: Int, _ j: Int, to link: String) async throws {
        try await Self.run(
            [
                "-n", namespace(i), "neigh", "replace", Self.address(j), "lladdr", link, "dev", "eth0", "nud",
                "permanent",
            ])
    }

    // MARK: Making and removing

    private func build() async throws {
        try await batch(
            Self.hub,
            [
                "link set lo up", "link add br0 address \(Self.link(Self.hub)) type bridge", "link set br0 up",
                "addr add \(Self.address(Self.hub))/24 dev br0",
            ])
        for i in 1...members {
            try await Self.run(["netns", "add", namespace(i)])
            try await batch(
                Self.hub,
                [
                    "link add port\(i) type veth peer name eth0 netns \(namespace(i))",
                    "link set port\(i) master br0", "link set port\(i) up",
                ])
            let others = (Array(1...members) + [Self.hub]).filter { $0 != i }
            try await batch(
                i,
                [
                    "link set lo up", "link set eth0 address \(Self.link(i))", "link set eth0 up",
                    "addr add \(Self.address(i))/24 dev eth0",
                ]
                    + others.map {
                        "neigh replace \(Self.address($0)) lladdr \(Self.link($0)) dev eth0 nud permanent"
                    })
        }
    }

    private func batch(_ number: Int, _ lines: [String]) async throws {
        let input = lines.joined(separator: "\n") + "\n"
        try await Self.run(["-n", namespace(number), "-batch", "-"], input: Array(input.utf8))
    }

    /// Removes the namespaces; their network disappears with the last process in them.
    package func remove() async {
        for number in Array(1...members) + [Self.hub] {
            try? await Self.run(["netns", "delete", namespace(number)])
        }
    }

    /// Removes the namespaces of test processes that were killed, and ends the members that still run in them.
    private static func removeLeftovers() async {
        guard let ip = program("ip"), let list = try? await Subprocess.run(ip, ["netns", "list"]).text else { return }
        for line in list.split(separator: "\n") {
            guard let name = line.split(separator: " ").first.map(String.init), name.hasPrefix(prefix),
                let owner = name.dropFirst(prefix.count).split(separator: "-").first.flatMap({ Int32($0) }),
                kill(owner, 0) != 0, errno == ESRCH
            else { continue }
            let inside = (try? await Subprocess.run(ip, ["netns", "pids", name]).text) ?? ""
            for pid in inside.split(separator: "\n").compactMap({ Int32($0) }) { kill(pid, SIGKILL) }
            try? await run(["netns", "delete", name])
        }
    }

    private static func run(_ arguments: [String], input: [UInt8] = []) async throws {
        guard let ip = program("ip") else { throw Failed(description: "no `ip`") }
        let result = try await Subprocess.run(ip, arguments, input: input)
        guard result.status == 0 else {
            let said = result.errorText.trimmingCharacters(in: .whitespacesAndNewlines)
            throw Failed(description: "ip \(arguments.joined(separator: " ")): \(said)")
        }
    }
}
