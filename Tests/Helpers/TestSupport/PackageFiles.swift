import Foundation

/// The paths of the package and of the data next to it, derived from this file's path.
package enum PackageFiles {
    /// The directory of `Package.swift`.
    package static let root: String = {
        var url = URL(fileURLWithPath: #filePath)
        for _ in 0..<4 { url.deleteLastPathComponent() }
        return url.path
    }()

    /// The folder with data of released etcd servers that has a file: `../shared/fixtures`, or `.build/fixtures`, which
    /// `Tests/Helpers/Fixtures/make` makes. `MARTLET_FIXTURES` names another one instead.
    /// - Parameter file: below that folder, such as `etcd-3.5.1/single.tar.gz`.
    /// - Returns: nil where the file is missing; a line says what is skipped then.
    package static func fixtures(for file: String) -> String? {
        let named = ProcessInfo.processInfo.environment["MARTLET_FIXTURES"]
        let folders = named.map { [$0] } ?? [shared("fixtures"), root + "/.build/fixtures"]
        let folder = folders.first { FileManager.default.fileExists(atPath: "\($0)/\(file)") }
        if folder == nil { print("skipped: \(file) (not in \(folders.joined(separator: " or ")))") }
        return folder
    }

    /// The tables of etcd's API, flags and formats, `../shared/reference`, or nil where they are missing. Prints a line
    /// that says what is skipped then.
    /// - Parameter purpose: the purpose, for that line.
    package static func reference(for purpose: String) -> String? {
        let path = shared("reference")
        if FileManager.default.fileExists(atPath: path) { return path }
        print("skipped: \(purpose) (no ../shared/reference)")
        return nil
    }

    private static func shared(_ name: String) -> String {
        URL(fileURLWithPath: root).appendingPathComponent("../shared/\(name)").standardized.path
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
