package import Base
internal import FoundationEssentials
internal import MartletServerCore

/// The settings of log rotation: the value of `--log-rotation-config-json`, compatible with etcd's.
package struct LogRotation: Sendable, Equatable {
    package static let defaultText: String = ServerConfiguration().logRotation

    private struct Document: Decodable {
        var maxsize: Int?
        var maxage: Int?
        var maxbackups: Int?
        var localtime: Bool?
        var compress: Bool?
    }

    /// The size in bytes at which the log file is rotated.
    package var fileBytes = 100 << 20
    /// The number of days after which a rotated file is deleted; 0 keeps all files.
    package var days = 0
    /// The number of rotated files to keep; 0 keeps all files.
    package var files = 0
    /// Whether the names of old files contain the local time instead of UTC.
    package var hasLocalTime = false
    /// Whether old files are compressed with gzip.
    package var compresses = false

    package init() {}

    /// - Parameter text: a JSON object. Unknown keys have no effect, and a `maxsize` of 0 means 100 MiB.
    package init(_ text: String) throws(ValueError) {
        let document: Document
        do {
            document = try JSONDecoder().decode(Document.self, from: Data(text.utf8))
        } catch DecodingError.typeMismatch(_, let context) {
            let key = context.codingPath.last?.stringValue ?? "the document"
            throw ValueError("invalid log rotation config: \(key) has the wrong type")
        } catch {
            throw ValueError("improperly formatted log rotation config: \(text)")
        }
        let megabytes = document.maxsize ?? 0
        for (key, value) in [
            ("maxsize", megabytes), ("maxage", document.maxage ?? 0), ("maxbackups", document.maxbackups ?? 0),
        ] where !(0...Int(Int32.max)).contains(value) {
            throw ValueError("invalid log rotation config: \(key) must be between 0 and \(Int32.max) (set to \(value))")
        }
        if megabytes > 0 { fileBytes = megabytes << 20 }
        days = document.maxage ?? 0
        files = document.maxbackups ?? 0
        hasLocalTime = document.localtime ?? false
        compresses = document.compress ?? false
    }
}

/// Names the rotated files of a log, and decides which of them to delete or compress. `etcd.log` becomes
/// `etcd-2026-12-22T04-01-53.123.log`, with the suffix `.gz` after compression.
package struct LogBackups: Sendable {
    private static let compressed = ".gz"

    private let stem: String
    private let suffix: String

    /// - Parameter name: the name of the log file, without its directory.
    package init(of name: String) {
        let dot = name.lastIndex(of: ".") ?? name.endIndex
        stem = name[..<dot] + "-"
        suffix = String(name[dot...])
    }

    /// Returns the name for a file that is rotated at the given time.
    /// - Parameter milliseconds: the time since 1970-01-01, plus the time zone's offset if names contain the local
    ///   time.
    package func name(at milliseconds: Int64) -> String {
        var text: [UInt8] = []
        RFC3339.append(microseconds: milliseconds * 1000, to: &text)
        // Drops the microseconds and the Z.
        let time = String(decoding: text.dropLast(4), as: UTF8.self).replacing(":", with: "-")
        return stem + time + suffix
    }

    /// Returns the time in a name that ``name(at:)`` has created, with or without `.gz`, or nil for any other file.
    package func moment(of name: String) -> Int64? {
        var rest = name[...]
        if rest.hasSuffix(Self.compressed) { rest = rest.dropLast(Self.compressed.count) }
        guard rest.hasPrefix(stem), rest.hasSuffix(suffix), rest.count > stem.count + suffix.count else { return nil }
        let parts = rest.dropFirst(stem.count).dropLast(suffix.count).split { "-T.".contains($0) }.map { Int64($0) }
        guard parts.count == 7, case let numbers = parts.compactMap(\.self), numbers.count == 7 else { return nil }
        let date = CivilDate(year: numbers[0], month: numbers[1], day: numbers[2])
        // Larger numbers could overflow below.
        guard numbers.allSatisfy({ (0...9999).contains($0) }), (1...12).contains(date.month),
            (1...31).contains(date.day)
        else { return nil }
        let time = ((date.daysSince1970 * 24 + numbers[3]) * 60 + numbers[4]) * 60 + numbers[5]
        let moment = time * 1000 + numbers[6]
        // Accept only a name that `name(at:)` would produce. Any other file is not a rotated log, and must not be
        // deleted.
        return self.name(at: moment) == rest ? moment : nil
    }

    /// Returns the rotated files to delete, and those to compress.
    /// - Parameters:
    ///   - names: the names of all files in the log's directory.
    ///   - now: the current time in milliseconds, as in ``name(at:)``.
    package func work(
        on names: [String], _ rotation: LogRotation, now: Int64
    ) -> (expired: [String], uncompressed: [String]) {
        let backups = names.compactMap { name in moment(of: name).map { (name: name, moment: $0) } }
            .sorted { ($0.moment, $0.name) > ($1.moment, $1.name) }
        let oldest = rotation.days == 0 ? Int64.min : now - Int64(rotation.days) * 86_400_000
        var kept: [String] = []
        var expired: [String] = []
        for backup in backups {
            let isExpired = backup.moment < oldest || (rotation.files > 0 && kept.count >= rotation.files)
            if isExpired { expired.append(backup.name) } else { kept.append(backup.name) }
        }
        let uncompressed = rotation.compresses ? kept.filter { !$0.hasSuffix(Self.compressed) } : []
        return (expired, uncompressed)
    }

    package static func compressedName(of name: String) -> String { name + compressed }
}
