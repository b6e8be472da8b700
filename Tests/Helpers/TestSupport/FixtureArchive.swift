import Foundation

/// A golden data directory, unpacked for one test and removed with it.
package final class FixtureArchive: Sendable {
    package struct Unreadable: Error, CustomStringConvertible {
        package var description: String
    }

    /// The unpacked directory.
    package let path: String
    private let temporary: String

    /// - Parameters:
    ///   - archive: below the folder of fixtures, such as `etcd-3.5.1/single.tar.gz`.
    ///   - members: only these paths inside, such as `single/member/wal`; all if empty.
    /// - Returns: nil where the archive is missing; the test is skipped then.
    package init?(_ archive: String, members: [String] = []) throws {
        guard let fixtures = PackageFiles.fixtures(for: archive) else { return nil }
        temporary = try PackageFiles.temporaryDirectory("fixture")
        let name = archive.split(separator: "/").last.map(String.init) ?? archive
        path = temporary + "/" + name.dropLast(".tar.gz".count)
        let arguments = ["tar", "xzf", "\(fixtures)/\(archive)", "-C", temporary] + members
        let (end, _) = try Spawn.output(of: "/usr/bin/env", arguments)
        guard end?.isSuccess == true else {
            throw Unreadable(description: "tar xzf \(archive) failed")
        }
    }

    /// The numbers that describe a damaged directory, such as the `record_offset` of the record that is hit.
    /// - Parameter name: that of the archive in `corrupt`.
    /// - Returns: nil where there are none; the test is skipped then.
    package static func damage(_ name: String, version: String) throws -> [String: Int]? {
        let file = "etcd-\(version)/corrupt/outcomes.json"
        guard let fixtures = PackageFiles.fixtures(for: file) else { return nil }
        let data = try Data(contentsOf: URL(fileURLWithPath: "\(fixtures)/\(file)"))
        let outcomes = try JSONSerialization.jsonObject(with: data) as? [String: [String: Any]]
        guard let damage = outcomes?[name]?["damage"] as? [String: Any] else {
            throw Unreadable(description: "no damage \(name) in \(file)")
        }
        return damage.compactMapValues { $0 as? Int }
    }

    deinit { try? FileManager.default.removeItem(atPath: temporary) }
}
