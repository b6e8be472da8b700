internal import MartletBackupFormat
internal import MartletBackupStores
internal import MartletOperations
internal import MartletStreams
internal import Synchronization

/// Remembers the value of `--keep` across restarts, so that a start without the flag does not expire what the last run
/// kept.
///
/// The value is stored in the file `keep` of the local directory. It is also the content of the heartbeat file that the
/// backup uploads periodically, where a backup on a new host finds it. Both files hold the milliseconds in decimal.
final class RememberedKeep: Sendable {
    private static let defaultSpan: Duration = .seconds(24 * 3600)
    private static let fileName: String = "keep"

    private let directory: DirectoryStore
    /// The value of `--keep`: from the flag, from the last run, or from another backup in the remote store. It is nil
    /// while the default applies.
    private let chosen: Mutex<Duration?>

    /// Loads the remembered value from the directory `path`, or stores a new one there.
    /// - Parameter flag: the value of `--keep`, if given. It replaces the remembered value.
    /// - Throws: if there is no flag and the file cannot be read.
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

    /// The value of `--keep` as it is saved and uploaded: the milliseconds, if a value was chosen, and a line feed.
    var text: [UInt8] { Array((chosen.withLock { $0 == nil } ? "\n" : "\(milliseconds)\n").utf8) }

    /// Adopts the longest `--keep` of the other backups in the store, unless this backup has a value of its own.
    /// - Returns: whether ``span`` has changed.
    /// - Throws: if another backup's heartbeat file, which holds its value, cannot be read.
    func inherit(from lines: [Timeline], in store: any FileStore) throws -> Bool {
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
