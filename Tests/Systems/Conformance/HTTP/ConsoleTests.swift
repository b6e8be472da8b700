import Foundation
import TestSupport
import Testing

// The web console in a headless Chromium, by the tests of `Tests/Server/Console`. Two suites, to run side by side.

@Suite(.serialized, .needsOwnProcess) struct ConsoleKeyTests {
    @Test func keys() async throws { try await run("test_keys") }
    @Test func tenants() async throws { try await run("test_tenants") }
    @Test func parsersAndFormats() async throws { try await run("test_properties") }
}

@Suite(.serialized, .needsOwnProcess) struct ConsoleClusterTests {
    @Test func usersAndOrigins() async throws { try await run("test_access") }
    @Test func failingClusters() async throws { try await run("test_cluster") }

    @Test func aClusterWithEtcd() async throws {
        guard let etcd = Programs.etcd35(for: "the console of a mixed cluster") else { return }
        try await run("test_mixed", ["MARTLET_ETCD": etcd.path])
    }
}

private func run(_ module: String, _ environment: [String: String] = [:]) async throws {
    guard FileManager.default.isExecutableFile(atPath: "/usr/bin/chromium") else {
        return Skip.test("the console (get a browser with `apt-get install chromium`)")
    }
    guard let martlet = Programs.martlet(for: "the console"),
        let python = try await PythonClientTests.python(with: "playwright")
    else { return }
    let own = ["MARTLET_BINARY": martlet.path, "PYTHONPATH": "\(PackageFiles.root)/Tests/Server/Console"]
    let result = try await Subprocess.run(
        python, ["-m", "unittest", module], environment: environment.merging(own) { $1 }, timeout: patience * 5)
    #expect(result.status == 0 && !result.errorText.contains("Ran 0 tests"), "\(result.errorText)")
}
