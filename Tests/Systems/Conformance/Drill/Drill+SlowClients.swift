import TestSupport
import Testing

// Go clients without any permission send large puts over a narrow link, and root's large puts must not wait for them.
extension Drill {
    private static let slowClients = 24

    /// Takes as long as the link needs for one put of each client.
    func sendSlowly() async throws {
        let etcdctl = try #require(Programs.etcdctl("3.5", for: "the drill"))
        let (wrapper, member) = (faulty.network.clientWrapper, try #require(servers([Self.victim]).first).endpoint)
        @Sendable func run(_ command: [String], bytes: Int = 0) async throws -> Subprocess.Result {
            try await Subprocess.run(
                wrapper[0], wrapper.dropFirst() + command, input: Array(repeating: 118, count: bytes))
        }
        // Only the way to this gateway leads over the loopback device of the clients' namespace.
        let narrowing = "tc qdisc replace dev lo root tbf rate \(Self.slowClients)mbit burst 128kb latency 1s"
        let narrowed = try await run(narrowing.split(separator: " ").map(String.init))
        guard narrowed.status == 0 else { throw Failed(description: narrowed.errorText) }
        let (gateway, programs) = (TestNetwork.clientHost + ":2679", BackgroundPrograms(in: directory))
        defer { withExtendedLifetime(programs) {} }
        try programs.start(
            "narrow",
            wrapper + [tools + "/martlet", "gateway", "start", "--endpoints", member, "--listen-addr", gateway])
        var stranger = security
        stranger.client = try await authority.issue("stranger", commonName: "stranger")
        let slow = [etcdctl, "--endpoints=https://" + gateway, "--command-timeout=50s"] + stranger.clientArguments
        let quick = [etcdctl, "--endpoints", member, "--command-timeout=4s"] + security.clientArguments
        let senders = (0..<Self.slowClients).map { _ in Task { try await run(slow + ["put", "far"], bytes: 1_400_000) }
        }
        for bytes in [20_000, 200_000, 20_000, 1_000_000, 20_000] {
            try await Task.sleep(for: .seconds(1))
            let result = try await run(quick + ["put", "near"], bytes: bytes)
            guard result.status == 0 else { throw Failed(description: "a put of \(bytes) bytes: \(result.errorText)") }
        }
        for sender in senders {
            let said = try await sender.value.errorText
            guard said.contains("permission denied") else { throw Failed(description: "a slow client: \(said)") }
        }
    }
}
