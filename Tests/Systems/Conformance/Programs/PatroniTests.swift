import Foundation
import TestSupport
import Testing

/// Patroni keeps PostgreSQL available with its state in Martlet. It is configured as docs/using/patroni.md says.
@Suite(.needsOwnProcess) struct PatroniTests {
    private static let isSoak = ProcessInfo.processInfo.environment["MARTLET_SOAK"] != nil

    /// The primary is killed; in the long form the same happens again together with the leader of three members.
    @Test func replicaTakesOver() async throws {
        guard let martlet = Programs.martlet(for: "Patroni"),
            let python = try await PythonClientTests.python(with: "patroni")
        else { return }
        if Self.isSoak {
            try await ClusterUnderTest.with([martlet, martlet, martlet]) { cluster in
                try await Self.session(python, cluster.members.compactMap(\.server))
            }
        } else {
            try await withServer(martlet) { server in try await Self.session(python, [server]) }
        }
    }

    private static func session(_ python: String, _ members: [TestServer]) async throws {
        let processes = members.count > 1 ? ["--members", members.map { "\($0.pid)" }.joined(separator: ",")] : []
        let result = try await Subprocess.run(
            python,
            ["\(PackageFiles.root)/Tests/Systems/Clients/patroni_session.py"] + processes + members.map(\.endpoint),
            environment: PythonClientTests.environment(for: "patroni"), timeout: patience * 3)
        if result.status == 77, !result.signalled {
            return Skip.test("Patroni (no PostgreSQL; get it with `apt-get install postgresql`)")
        }
        #expect(result.status == 0, "\(result.text)\(result.errorText)")
    }
}
