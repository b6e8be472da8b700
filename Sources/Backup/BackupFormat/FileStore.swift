package import MartletStreams

/// Where the files of a backup lie. Paths are `HISTORY/FILE`. Calls block, and several threads may make them.
package protocol FileStore: Sendable {
    /// The directory or the URL.
    var name: String { get }
    /// The paths in all histories.
    func list() throws -> [String]
    /// The same with their bytes.
    func sizes() throws -> [String: Int64]
    /// - Throws: `BackupDamage` if the file is missing or cannot be read, also from the source; another error if the
    ///   store cannot be asked.
    func open(_ path: String) throws -> any ByteSource
    /// The file appears when it is whole and durable.
    /// - Parameter size: about as many bytes as there will be.
    func write(_ source: any ByteSource, size: Int64, to path: String) throws
    /// A missing file is no error.
    func remove(_ path: String) throws
}

/// A backup to read from.
package struct BackupLocation: Sendable {
    /// This many offshoots of a history are always read; see `LinkedFiles`.
    private static let newestOffshoots: Int = 32

    package let store: any FileStore
    package let identities: [AgeIdentity]
    /// A running backup has no decryption key. For it an encrypted file is unreadable, and no error.
    package var skipsEncrypted: Bool = false

    package init(_ store: any FileStore, identities: [AgeIdentity] = []) {
        (self.store, self.identities) = (store, identities)
    }

    /// By history, and then by their last revisions.
    /// - Parameter matters: whether the offshoots in a merged file have to be read, even if they are old.
    package func lines(reading matters: (BackupName) -> Bool = { _ in false }) throws -> [BackupLine] {
        func link(_ paths: [String]) throws -> [BackupLine] {
            var counts: [Int64: Int] = [:]
            return try BackupLine.all(paths, at: self) { merged, last in
                counts[merged.start, default: 0] += 1
                guard counts[merged.start, default: 0] <= Self.newestOffshoots || matters(merged.chain[0]) else {
                    return true
                }
                return try merged.position(at: last.revision)?.chain == last.link?.after
            }
        }
        let paths = try store.list()
        let lines = try link(paths)
        let mayHaveGap = Set(lines.map(\.start)).count < lines.count || lines.last?.isLinked == false
        return mayHaveGap ? try BackupLine.joining(link(secondListing(after: paths, lines))) : lines
    }

    /// Listings are not atomic, so a gap may be a file that was being added. Lists again, up to the same revisions.
    private func secondListing(after listed: [String], _ lines: [BackupLine]) throws -> [String] {
        let known: Set<String> = Set(listed)
        let ends: [Int64: Int64] = Dictionary(lines.map { ($0.start, $0.lastRevision) }, uniquingKeysWith: max)
        return try store.list().filter { path in
            if known.contains(path) || Heartbeat(path: path) != nil { return true }
            guard let (history, file) = BackupName.parse(path: path), let end = ends[history] else { return false }
            return file.kind != .snapshot && file.firstRevision <= end
        }
    }
}
