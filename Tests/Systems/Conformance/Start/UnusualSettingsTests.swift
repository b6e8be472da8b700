import Foundation
import TestSupport
import Testing

/// A member serves with settings that make little sense, if an etcd does: templates of installers produce them.
@Suite(.serialized, .needsOwnProcess) struct UnusualSettingsTests {
    private func expectService(_ arguments: [String], like etcd: ServerProgram?) async throws {
        for case let program? in [Programs.martlet(for: "unusual settings"), etcd] {
            try await ClusterUnderTest.with([program], arguments: arguments) { cluster in
                try await cluster.put("k", "v", at: 0)
                #expect(try await cluster.get("k", at: 0) == "v")
            }
        }
    }

    @Test func ofEtcd35() async throws {
        let directory = try PackageFiles.temporaryDirectory("settings")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let made = try await Subprocess.run("/usr/bin/env", ["openssl", "genrsa", "-out", directory + "/key", "1024"])
        try #require(made.status == 0)
        try await expectService(
            [
                "--discovery-fallback=proxy", "--backend-batch-limit=-1",
                "--backend-batch-interval=-1s", "--experimental-compaction-batch-limit=-1",
                "--self-signed-cert-validity=5000", "--peer-auto-tls",
                "--listen-peer-urls=https://127.0.0.1:\(LoopbackPorts.next())",
                "--auth-token=jwt,sign-method=RS256,priv-key=\(directory)/key,ttl=",
            ], like: Skip.partWithout(Programs.etcd35(for: "unusual settings")))
    }

    @Test func ofEtcd37() async throws {
        let times = ["dial-timeout", "request-timeout", "keepalive-time", "keepalive-timeout"]
        try await expectService(
            times.map { "--discovery-\($0)=0" } + ["--compaction-sleep-interval=-1s"],
            like: Skip.partWithout(Programs.etcd37(for: "unusual settings")))
    }

    /// etcd takes it, too, but is no control: 3.5 panics if its start lasts longer than the period.
    @Test func aShortRetention() async throws {
        try await expectService(["--auto-compaction-retention=500ms"], like: nil)
    }
}
