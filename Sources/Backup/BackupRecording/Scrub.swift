package import MartletBackupFormat
internal import MartletBackupRestoring

/// Reads a share of the local files in each round, to find damage before a restore needs them.
package struct Scrub: Codable, Equatable, Sendable {
    /// Each check reads a share of the files, so that all are read within this many checks: a day at the default
    /// `--verify-interval`.
    private static let rounds: Int64 = 48
    private static let leastBytes: Int64 = 4 << 20

    /// The last path that was read.
    private var cursor: String = ""
    /// The error message of each damaged file, by path. Every check reads these files again, until they are repaired or
    /// expire.
    private var damaged: [String: String] = [:]

    package init() {}

    /// Reads the next share of the files, and checks that no file is missing.
    /// - Parameter advancing: if false, only the files that were damaged are read, as is done after a restart.
    /// - Returns: why some states cannot be restored, with the findings of earlier rounds that still hold.
    package mutating func round(
        at location: BackupLocation, advancing: Bool = true, horizon: Int64 = 0, interrupt: () throws -> Void = {}
    ) throws -> [String] {
        let sizes = try location.store.sizes().filter { BackupName.file(of: $0.key) != nil }
        var paths = Set(damaged.keys)
        var budget = max(Self.leastBytes, sizes.values.reduce(0, +) / Self.rounds)
        let sorted = sizes.keys.sorted()
        for path in sorted.filter({ $0 > cursor }) + sorted.filter({ $0 <= cursor }) where advancing && budget > 0 {
            paths.insert(path)
            cursor = path
            budget -= sizes[path, default: 0]
        }
        for path in paths {
            do {
                let file = try BackupFile("\(location.store.name)/\(path)")
                guard file.header.name == BackupName.file(of: path) else { throw file.damage("it has the wrong name") }
                try file.read { _ in try interrupt() }
                damaged[path] = nil
            } catch let damage as BackupDamage {
                damaged[path] = damage.isMissing ? nil : "\(damage)"
            }
        }
        return try damaged.values.sorted() + BackupListing(of: location, verifying: false, horizon: horizon).problems
    }
}
