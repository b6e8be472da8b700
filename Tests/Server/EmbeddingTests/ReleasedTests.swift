import Foundation
import HTTPTestSupport
import MartletClientAPI
import MartletServer
import TestSupport
import Testing

/// What earlier releases stored and served, as `Tests/Released` records it.
@Suite(.serialized, .needsOwnProcess) struct ReleasedTests {
    private static let folder = PackageFiles.root + "/Tests/Released"

    private static func lines(_ name: String) throws -> [String] {
        try String(contentsOfFile: "\(folder)/\(name)", encoding: .utf8).split(separator: "\n").map(String.init)
    }

    private static func unpack(_ release: String, into directory: String) async throws {
        let tar = try await Subprocess.run(
            "/usr/bin/env", ["tar", "xzf", "\(folder)/\(release).tar.gz", "-C", directory])
        try #require(tar.status == 0)
    }

    /// All values as text: the gateway quotes its numbers.
    private static func rows(_ list: Any?) -> [[String: String]] {
        (list as? [[String: Any]] ?? []).map { $0.mapValues { "\($0)" } }
    }

    @Test(arguments: [
        "97ac59d", "51d8a6f", "24c0f6e", "0.1.0", "19e9dfd", "0.2.0", "8653fc1", "0.3.0", "08192d7", "0.4.0",
        "5180584", "0.5.0", "3ead727", "0.6.0",
    ])
    func dataDirectoryOpensWhole(release: String) async throws {
        let data = try Data(contentsOf: URL(fileURLWithPath: "\(Self.folder)/\(release).json"))
        let expected = try #require(try JSONSerialization.jsonObject(with: data) as? [String: Any])
        try await withDirectory { directory in
            try await Self.unpack(release, into: directory)
            try await running([.init(dataDirectory: directory)]) { ready in
                for (revision, name) in [(0, "kvs"), (100, "at_revision_100")] {
                    let response = try await ready[0].post(
                        "/v3/kv/range", #"{"key":"AA==","range_end":"AA==","revision":\#(revision)}"#)
                    let body = try #require(response.components(separatedBy: "\r\n\r\n").last)
                    let found = try #require(try JSONSerialization.jsonObject(with: Data(body.utf8)) as? [String: Any])
                    #expect(Self.rows(found["kvs"]) == Self.rows(expected[name]) && Self.rows(found["kvs"]).count > 20)
                    #expect(Self.rows([found["header"]]).first?["revision"] == expected["revision"].map { "\($0)" })
                }
            }
        }
    }

    /// The directory defines a tenant with the prefix `/ci/` and a limit of 100 kB.
    @Test(arguments: ["0.6.0"]) func tenantKeepsItsLimit(release: String) async throws {
        try await withDirectory { directory in
            try await Self.unpack(release, into: directory)
            try await running([.init(dataDirectory: directory)]) { ready in
                let value = Data(count: 100_000).base64EncodedString()
                for (name, isRefused) in [("/ci/large", true), ("/other/large", false)] {
                    let key = Data(name.utf8).base64EncodedString()
                    let response = try await ready[0].post("/v3/kv/put", #"{"key":"\#(key)","value":"\#(value)"}"#)
                    #expect(response.contains("database space exceeded") == isRefused, "\(name): \(response)")
                }
            }
        }
    }

    @Test func flagsAreAccepted() async throws {
        guard let martlet = Programs.martlet(for: "released flags") else { return }
        // Flags are parsed before the version is printed.
        let flags = try Self.lines("flags")
        let result = try await Subprocess.run(martlet.path, flags + ["--version"])
        #expect(flags.count > 100 && result.status == 0, "\(result.errorText.prefix(200))")
        #expect(try await Subprocess.run(martlet.path, ["--never-released=1", "--version"]).status == 2)
    }

    @Test func argumentsOfTheToolsAreAccepted() async throws {
        let folder = URL(fileURLWithPath: CommandLine.arguments[0]).deletingLastPathComponent().path
        let released = try Self.lines("arguments")
        #expect(released.count > 90)
        // Commands and flags are parsed before the help is printed.
        for line in released + ["martletctl member never-released", "martletutl defrag --never-released"] {
            let words = line.split(separator: " ").map(String.init)
            let result = try await Subprocess.run("\(folder)/\(words[0])", words.dropFirst() + ["--help"])
            #expect((result.status != 0) == line.contains("never"), "\(line): \(result.errorText.prefix(200))")
        }
    }

    @Test func routesAreServed() async throws {
        let routes = try Self.lines("routes").map { $0.split(separator: " ").map(String.init) }
        #expect(routes.count > 100)
        let methods = Set(MartletClientAPI.Method.allCases.map(\.path))
        for route in routes where route[0] == "gRPC" { #expect(methods.contains(route[1])) }
        try await withDirectory { directory in
            var configuration = EmbeddedMember.Configuration(dataDirectory: directory)
            configuration.servesConsole = true
            try await running([configuration]) { ready in
                let controls = [["POST", "/v3/never/released"], ["GET", "/martlet/v1/never"]]
                for route in routes + controls where route[0] != "gRPC" {
                    let socket = try await HTTPSocket(port: ready[0].port)
                    // A body that is no JSON is refused by each route that exists, and changes nothing.
                    try await socket.send(
                        "\(route[0]) \(route[1]) HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\n\r\n?")
                    let status = try await socket.wait { $0.contains("\r\n") }.split(separator: " ")[1]
                    #expect(
                        ["404", "405", "501"].contains(status) == route[1].contains("never"), "\(route): \(status)")
                    await socket.close()
                }
            }
        }
    }
}
