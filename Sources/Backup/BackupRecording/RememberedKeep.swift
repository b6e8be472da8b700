internal import MartletBackupFormat
internal import MartletBackupStores
internal import MartletOperations
internal import MartletStreams
internal import Synchronization

/// The value of `--keep`, which stays with a backup: a start without the flag must not expire what the last one kept.
///
/// It is in the file `keep` of the local directory, and in each uploaded heartbeat for a backup on a new host. Both
/// hold the milliseconds in decimal.
final class RememberedKeep: Sendable {
    private static let defaultSpan: Duration = .seconds(24 * 3600)
    private static let fileName: String = "keep"

    private let directory: DirectoryStore
    /// Nil while nobody has chosen one.
    private let chosen: Mutex<Duration?>

    /// - Parameter flag: replaces what is remembered.
    /// - Throws: without the flag, if the file cannot be read.
    init(_ flag: Duration?, in path: String, warn: (String) -> Void) throws {
        let directory: DirectoryStore = DirectoryStore(path)
        self.directory = directory
        guard let flag else {
            chosen = Mutex(try Self.stored(in: directory))
            return
        }
        chosen = Mutex(flag)
        if (try? Self.stored(in: directory)) == flag { return }
        // A full disk must not keep the backup from starting, and from removing what has expired.
        do { try store() } catch { warn("cannot remember --keep: \(error)") }
    }

    var span: Duration { chosen.withLock { $0 } ?? Self.defaultSpan }
    var milliseconds: Int64 { Int64(span / .milliseconds(1)) }

    /// What an uploaded heartbeat holds.
    var text: [UInt8] { Array((chosen.withLock { $0 == nil } ? "\n" : "\(milliseconds)\n").utf8) }

    /// Takes the longest value of other backups in the store, unless this one has its own.
    /// - Returns: whether ``span`` has changed.
    /// - Throws: if a heartbeat cannot be read.
    func inherit(from lines: [BackupLine], in store: any FileStore) throws -> Bool {
        guard chosen.withLock({ $0 == nil }) else { return false }
        let spans: [Duration] = try lines.compactMap(\.heartbeats.last).compactMap {
            Self.span(in: try BufferedSource(store.open($0.path)).take(32))
        }
        guard let longest = spans.max(), longest > Self.defaultSpan else { return false }
        chosen.withLock { $0 = longest }
        try self.store()
        return true
    }

    private func store() throws { try directory.write(BufferedSource(holding: text), size: 0, to: Self.fileName) }

    private static func stored(in directory: DirectoryStore) throws -> Duration? {
        let text: [UInt8]
        do { text = try BufferedSource(directory.open(fileName)).take(32) } catch let damage as BackupDamage
            where damage.isMissing
        {
            return nil
        }
        guard let span = span(in: text) else {
            throw OperationError("\(directory.name)/\(fileName) is damaged; give --keep once more")
        }
        return span
    }

    private static func span(in text: [UInt8]) -> Duration? {
        guard text.last == UInt8(ascii: "\n"), let count = Int64(String(decoding: text.dropLast(), as: UTF8.self)),
            (0..<1 << 53).contains(count)
        else { return nil }
        return .milliseconds(count)
    }
}
