package import MartletStreams

/// A directory or bucket with backup files, at paths `HISTORY/FILE`. Calls block, and are thread-safe.
package protocol FileStore: Sendable {
    /// The directory or the URL.
    var name: String { get }
    /// The paths of the files of all histories.
    func list() throws -> [String]
    /// The size of each file in bytes, by path.
    func sizes() throws -> [String: Int64]
    /// - Throws: `BackupDamage` if the file is missing or unreadable, here or while reading; another error if the store
    ///   is unreachable.
    func open(_ path: String) throws -> any ByteSource
    /// Writes a file. Readers see it only when it is complete and durable.
    /// - Parameter size: an estimate of its size in bytes.
    func write(_ source: any ByteSource, size: Int64, to path: String) throws
    /// A missing file is no error.
    func remove(_ path: String) throws
}

/// An error of a ``FileStore`` that can tell whether waiting may help.
package protocol StoreFailure: Error {
    /// Whether the store has answered that it will not do this, as for a wrong key or bucket.
    var isLasting: Bool { get }
}

/// A store to restore from, with the keys that decrypt its files.
package struct BackupLocation: Sendable {
    /// The newest leftovers of merges in a history, up to this number, are checked for forks; see `LinkedFiles`.
    private static let checkedPartialCopies: Int = 32

    package let store: any FileStore
    package let identities: [AgeIdentity]
    /// Treats encrypted files as unreadable instead of failing. A running backup has no decryption key.
    package var skipsEncrypted: Bool = false

    package init(_ store: any FileStore, identities: [AgeIdentity] = []) {
        self.store = store
        self.identities = identities
    }

    /// Lists the store, and returns its timelines, sorted by history and last revision.
    /// - Parameter matters: whether the leftovers of a merged file must be checked for a fork, even if they are old.
    package func lines(reading matters: (BackupName) -> Bool = { _ in false }) throws -> [BackupLine] {
        func link(_ paths: [String]) throws -> [BackupLine] {
            var counts: [Int64: Int] = [:]
            return try BackupLine.all(paths, at: self) { merged, last in
                counts[merged.start, default: 0] += 1
                guard counts[merged.start, default: 0] <= Self.checkedPartialCopies || matters(merged.chain[0]) else {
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

    /// Lists again, up to the same revisions. Listings are not atomic, so a gap may be a file that was being added.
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
