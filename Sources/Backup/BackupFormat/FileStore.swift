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
    package let store: any FileStore
    package let identities: [AgeIdentity]

    package init(_ store: any FileStore, identities: [AgeIdentity] = []) {
        (self.store, self.identities) = (store, identities)
    }

    /// By history, and then by their last revisions.
    package func lines() throws -> [BackupLine] {
        let listed: [String] = try store.list()
        let first: [BackupLine] = BackupLine.all(listed, at: self)
        let hasGap: Bool =
            zip(first, first.dropFirst()).contains { $0.start == $1.start }
            || first.contains { line in
                zip(line.chain, line.chain.dropFirst()).contains { $0.revision + 1 < $1.firstRevision }
            }
        guard hasGap else { return first }
        // A listing may miss a file that is added meanwhile, and see a later one. So may the second, behind the first.
        let (known, ends): (Set<String>, [Int64: Int64]) = (
            Set(listed), Dictionary(first.map { ($0.start, $0.lastRevision) }, uniquingKeysWith: max)
        )
        let second: [String] = try store.list().filter { path in
            if known.contains(path) { return true }
            guard let file = BackupName.file(of: path), let end = BackupName.history(of: path).flatMap({ ends[$0] })
            else { return false }
            return file.kind != .snapshot && file.firstRevision <= end
        }
        return try BackupLine.folding(BackupLine.all(second, at: self))
    }
}
