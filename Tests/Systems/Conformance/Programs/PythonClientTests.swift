import Foundation
import TestSupport
import Testing

/// Programs that use these Python packages see the same at a Martlet as at an etcd 3.5.1: watches, transactions,
/// leases, groups, users, and locks that wait for each other. `etcd3` and `aetcd` speak gRPC, the others JSON.
@Suite(.serialized, .needsOwnProcess) struct PythonClientTests {
    @Test(arguments: [
        ("etcd3", "lock True True True"), ("aetcd", "lock True True True"), ("etcd3gw", "end"), ("tooz", "end"),
        ("etcd3-py", "end"),
    ])
    func sessionAgrees(package: String, lastLine: String) async throws {
        let purpose = "python package \(package)"
        guard let martlet = Programs.martlet(for: purpose), let etcd = Programs.etcd35(for: purpose),
            let python = try await Self.python(with: package)
        else { return }
        let expected = try await Self.session(python, package, etcd)
        let printed = try await Self.session(python, package, martlet)
        #expect(printed == expected)
        // The control: it came to its end.
        #expect(expected.last == lastLine[...])
    }

    /// The interpreter that `make peers` has set up.
    static func python(with package: String) async throws -> String? {
        let python = "\(PackageFiles.root)/.build/peers/python/bin/python3"
        if FileManager.default.isExecutableFile(atPath: python),
            try await Subprocess.run(
                python, ["-m", "pip", "show", "--quiet", package], environment: environment(for: package)
            ).status == 0
        {
            return python
        }
        Skip.test("python package \(package) (get it with `make peers`)")
        return nil
    }

    /// Packages that conflict with others are installed in folders of their own.
    static func environment(for package: String) -> [String: String] {
        // What protobuf's compiler made for etcd3 in 2020 works with the interpreter's own implementation only.
        [
            "PYTHONPATH": "\(PackageFiles.root)/.build/peers/\(package):\(PackageFiles.root)/Tests/Helpers/Python",
            "PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION": package == "etcd3" ? "python" : "upb",
        ]
    }

    private static func session(
        _ python: String, _ package: String, _ program: ServerProgram
    ) async throws -> [Substring] {
        try await withServer(program) { server in
            let script = "\(package.filter { $0 != "-" })_session.py"
            let result = try await Subprocess.run(
                python, ["\(PackageFiles.root)/Tests/Systems/Clients/\(script)", "\(server.options.clientPort)"],
                environment: environment(for: package))
            #expect(result.status == 0, "\(package) at \(program): \(result.errorText)")
            return result.text.split(separator: "\n")
        }
    }
}
