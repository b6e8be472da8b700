package import MartletStreams

/// A directory or bucket that holds backup files at paths of the form `HISTORY/FILE`. Its methods block, and are
/// thread-safe.
package protocol FileStore: Sendable {
    /// The directory's path or the bucket's URL.
    var name: String { get }
    /// Returns the paths of all backup files.
    func list() throws -> [String]
    /// Returns the size of each file in bytes, by path.
    func sizes() throws -> [String: Int64]
    /// Opens a file for reading.
    /// - Throws: `BackupDamage` if the file is missing or unreadable; reads from the result can throw it too. Any other
    ///   error means that the store is unreachable.
    func open(_ path: String) throws -> any ByteSource
    /// Writes a file. Readers see it only when it is complete and durable.
    /// - Parameter size: an estimate of its size in bytes.
    func write(_ source: any ByteSource, size: Int64, to path: String) throws
    /// Removes a file. It is not an error if the file is missing.
    func remove(_ path: String) throws
}

/// An error of a ``FileStore`` that can tell whether a retry may help.
package protocol StoreFailure: Error {
    /// Whether the store has rejected the request for a reason that a retry does not fix, such as a wrong key or
    /// bucket.
    var isPermanent: Bool { get }
}

/// A store to restore from, with the keys that decrypt its files.
package struct BackupLocation: Sendable {
    /// Leftover small files may be either the inputs of a merged file, or a fork that a cloned host wrote. Only reading
    /// the merged file tells which. That check is made for this many runs of such files per recording, newest first.
    /// See `LinkedFiles`.
    private static let checkedPartialCopies: Int = 32

    package let store: any FileStore
    package let identities: [AgeIdentity]
    /// Whether encrypted files count as unreadable instead of causing an error. A running backup sets this, because it
    /// has no decryption key.
    package var skipsEncrypted: Bool = false

    package init(_ store: any FileStore, identities: [AgeIdentity] = []) {
        self.store = store
        self.identities = identities
    }

    /// Lists the store, and returns its timelines (gapless sequences of files), sorted by start time and last revision.
    /// - Parameter matters: gets a file that was merged from small files. If it returns true, leftover small files
    ///   within its revisions are checked for being a fork, even if they are old.
    package func timelines(reading matters: (BackupName) -> Bool = { _ in false }) throws -> [Timeline] {
        func link(_ paths: [String]) throws -> [Timeline] {
            var counts: [Int64: Int] = [:]
            return try Timeline.all(paths, at: self) { merged, last in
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
        return mayHaveGap ? try Timeline.joining(link(secondListing(after: paths, lines))) : lines
    }

    /// Lists the store a second time, ignoring files beyond the revisions in `listed`. Listings are not atomic, so a
    /// gap in the first listing may be a file that was just being added.
    private func secondListing(after listed: [String], _ lines: [Timeline]) throws -> [String] {
        let known: Set<String> = Set(listed)
        let ends: [Int64: Int64] = Dictionary(lines.map { ($0.start, $0.lastRevision) }, uniquingKeysWith: max)
        return try store.list().filter { path in
            if known.contains(path) || Heartbeat(path: path) != nil { return true }
            guard let (history, file) = BackupName.parse(path: path), let end = ends[history] else { return false }
            return file.kind != .snapshot && file.firstRevision <= end
        }
    }
}
