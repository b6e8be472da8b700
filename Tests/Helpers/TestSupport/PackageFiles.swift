import Foundation

/// The paths of the package and of its fixtures.
package enum PackageFiles {
    /// The directory of `Package.swift`.
    package static let root: String = {
        // `Tests/Runner/slice` may compile this file through a symbolic link.
        var url = URL(fileURLWithPath: #filePath).resolvingSymlinksInPath()
        for _ in 0..<4 { url.deleteLastPathComponent() }
        return url.path
    }()

    /// The folder of optional fixtures, which `MARTLET_OPTIONAL_FIXTURES` names; nil without that variable.
    private static let optional: String? = {
        let named = ProcessInfo.processInfo.environment["MARTLET_OPTIONAL_FIXTURES"] ?? ""
        if named.isEmpty { return nil }
        return named.hasPrefix("/") ? named : "\(root)/\(named)"
    }()

    /// The folder of etcd's data directories that has a file: the recorded ones, or else `.build/fixtures`, which
    /// `Tests/Helpers/Fixtures/make` writes.
    /// - Parameter file: below that folder, such as `etcd-3.5.1/single.tar.gz`.
    /// - Returns: nil where the file is missing; the test is skipped then.
    package static func fixtures(for file: String) -> String? {
        let folders = [root + "/Tests/Helpers/Fixtures/recorded", root + "/.build/fixtures"]
        let folder = folders.first { FileManager.default.fileExists(atPath: "\($0)/\(file)") }
        if folder == nil { Skip.test("\(file) (not in \(folders.joined(separator: " or ")))") }
        return folder
    }

    /// The path of a file or folder among the optional fixtures.
    /// - Parameter purpose: the name of the test that needs it.
    /// - Returns: nil where it is missing; the test is skipped then.
    package static func optionalFixture(_ name: String, for purpose: String) -> String? {
        if let optional, FileManager.default.fileExists(atPath: "\(optional)/\(name)") { return "\(optional)/\(name)" }
        Skip.test("\(purpose) (no optional fixture \(name))")
        return nil
    }

    /// A new empty directory for one test, below the system's directory for temporary files.
    package static func temporaryDirectory(_ name: String) throws -> String {
        let url = FileManager.default.temporaryDirectory
            .appendingPathComponent("martlet-\(name)-\(UUID().uuidString.prefix(8).lowercased())")
        try FileManager.default.createDirectory(
            at: url, withIntermediateDirectories: true, attributes: [.posixPermissions: 0o700])
        return url.path
    }
}
