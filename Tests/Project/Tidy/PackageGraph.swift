import Foundation
import TestSupport

/// The targets of `Package.swift` and their dependencies, as SwiftPM evaluates them. Call `load` once, then look
/// targets up by name or by file.
struct PackageGraph: Decodable, Sendable {
    struct Target: Decodable, Sendable {
        var name: String
        /// The target's folder, relative to the package.
        var path: String
        var dependencies: [Dependency]
    }

    /// A dependency on any platform: a target of this package, or a product of another.
    struct Dependency: Hashable, Sendable {
        /// The name of the target or product, which is also the name of the module to import.
        var name: String
        /// The package that has the product, or nil for a target of this package.
        var package: String?
    }

    /// SwiftPM could not evaluate the manifest.
    struct DumpFailed: Error {
        var diagnostics: String
    }

    /// The targets stand in the order of the manifest.
    var targets: [Target]

    /// Runs `swift package dump-package`, which compiles the manifest but fetches and builds nothing else.
    static func load() async throws -> PackageGraph {
        // With a scratch path of its own, SwiftPM does not wait for a command that holds the lock of `.build`.
        let scratch = try PackageFiles.temporaryDirectory("manifest")
        defer { try? FileManager.default.removeItem(atPath: scratch) }
        let swift = ProcessInfo.processInfo.environment["SWIFT"] ?? "swift"
        // `MARTLET_TARGETS` would reduce the graph to the targets that are being tested.
        let arguments = [
            "-u", "MARTLET_TARGETS", swift, "package", "--package-path", PackageFiles.root, "--scratch-path", scratch,
            "--manifest-cache", "none", "dump-package",
        ]
        // The runner gives this suite a low priority, so on a busy machine the compiler gets little processor time.
        let dump = try await Subprocess.run(
            "/usr/bin/env", arguments, environment: ["TMPDIR": scratch], timeout: patience * 5)
        guard dump.status == 0 else { throw DumpFailed(diagnostics: dump.errorText) }
        return try JSONDecoder().decode(PackageGraph.self, from: Data(dump.output))
    }

    func target(named name: String) -> Target? {
        targets.first { $0.name == name }
    }

    func target(containing path: String) -> Target? {
        targets.first { path.hasPrefix($0.path + "/") }
    }

    /// Returns a target's direct and indirect dependencies, sorted by name. The manifest does not show what another
    /// package's product depends on, so the result omits that.
    func transitiveDependencies(of root: Target) -> [Dependency] {
        var reached: Set<Dependency> = []
        var pending = root.dependencies
        while let dependency = pending.popLast() {
            guard reached.insert(dependency).inserted, dependency.package == nil else { continue }
            pending += target(named: dependency.name)?.dependencies ?? []
        }
        return reached.sorted { $0.name < $1.name }
    }
}

extension PackageGraph.Dependency: Decodable {
    private enum Kind: String, CodingKey {
        case byName
        case target
        case product
    }

    /// SwiftPM writes `{"byName": [NAME, …]}`, `{"target": [NAME, …]}` or `{"product": [NAME, PACKAGE, …]}`.
    init(from decoder: any Decoder) throws {
        let container = try decoder.container(keyedBy: Kind.self)
        let kind = container.allKeys.first ?? .byName
        var fields = try container.nestedUnkeyedContainer(forKey: kind)
        name = try fields.decode(String.self)
        package = kind == .product ? try fields.decode(String.self) : nil
    }
}
