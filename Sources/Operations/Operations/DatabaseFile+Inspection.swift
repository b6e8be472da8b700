internal import Base
internal import MartletBackend
internal import MartletBolt
package import MartletMVCC
internal import MartletMembership
internal import MartletPlatformLinux
internal import Platform

/// The summary of a snapshot file that `snapshot status` prints.
package struct SnapshotStatus: Equatable {
    /// The CRC-32C of all bucket names, keys and values.
    package var hash: UInt32 = 0
    /// The revision of the newest row.
    package var revision: Int64 = 0
    /// The number of keys that exist at `revision`.
    package var keys: Int = 0
    package var bytes: Int64 = 0
    /// The storage version; empty before 3.6.
    package var version: String = ""
}

extension DatabaseFile {
    /// A 16-byte hash of a key, which stands for the key in sets and dictionaries so that long keys take no extra
    /// memory.
    package struct Digest: Hashable {
        private let halves: SIMD2<Int>

        package init(_ key: RawSpan) {
            var halves: SIMD2<Int> = .zero
            for half in 0..<2 {
                var hasher: Hasher = Hasher()
                hasher.combine(half)
                // SAFETY: the bytes are only read, and only inside the closure.
                key.withUnsafeBytes { hasher.combine(bytes: $0) }
                halves[half] = hasher.finalize()
            }
            self.halves = halves
        }
    }

    /// Reads the whole file, and returns the summary for `snapshot status`.
    /// - Complexity: O(bytes), and memory for a digest of each key.
    package func status(progress: Progress = { _, _ in }) throws -> SnapshotStatus {
        let database: Database = try open()
        defer { try? database.close() }
        let version: ReadTransaction = try database.beginRead()
        defer { version.close() }
        var status: SnapshotStatus = SnapshotStatus(bytes: version.size)
        var crc: CRC32C = CRC32C()
        var live: Set<Digest> = []
        var done: Int64 = 0
        for name in try version.bucketNames() {
            crc.update(name)
            guard var cursor = try version.bucket(name)?.cursor() else { continue }
            let hasRows: Bool = name == BackendBucket.key.nameBytes
            var hasItem: Bool = try cursor.first()
            while hasItem {
                let isSound: Bool = try cursor.withItem { key, value in
                    crc.update(key.bytes)
                    crc.update(value.bytes)
                    done += Int64(key.count + value.count)
                    guard hasRows else { return true }
                    guard let row = RowKey(key.bytes), let stored = try? StoredKeyValue(decoding: value) else {
                        return false
                    }
                    status.revision = row.revision.main
                    let digest: Digest = Digest(value.bytes.extracting(stored.key))
                    if row.isTombstone { live.remove(digest) } else { live.insert(digest) }
                    return true
                }
                guard isSound else { throw OperationError("\(path): row \(Hexadecimal.text(cursor.key)) is damaged") }
                progress(done, status.bytes)
                hasItem = try cursor.next()
            }
        }
        status.hash = crc.value
        status.keys = live.count
        status.version = try Self.storageVersion(in: version)?.description ?? ""
        return status
    }

    /// Returns the hash that a member with this database would answer to `HashKV`.
    package func hashKV(revision: Int64) throws -> KeyValueHash {
        try withStore { try $0.hashKV(revision) }
    }

    /// Checks a snapshot's checksum, every page and every row.
    /// - Returns: one line of text for the result of each check.
    package func check(progress: Progress = { _, _ in }) throws -> [String] {
        let snapshot: SnapshotReader = try SnapshotReader(path)
        if snapshot.hasChecksum { try snapshot.read(verifying: true, progress: progress) { _, _ in } }
        let database: Database = try open()
        let problems: [Problem] = try database.check()
        try database.close()
        guard problems.isEmpty else { throw OperationError(problems.map(\.description).joined(separator: "; ")) }
        return [
            snapshot.hasChecksum
                ? "ok: snapshot: its SHA-256 matches"
                : "warning: snapshot: no SHA-256 at its end; a copy of a member's file is restored with --skip-hash-check",
            "ok: backend: all pages reachable once, in order",
            try withStore {
                "ok: store: revision \($0.currentRevision), compacted at \($0.compactRevision), \($0.liveKeyCount) keys, "
                    + "\($0.leaseRecords.count) leases"
            },
        ]
    }

    private func withStore<Result>(_ body: (KeyValueStore) throws -> Result) throws -> Result {
        let file: BackendFile = try openBackend()
        defer { try? file.close() }
        return try body(try KeyValueStore(try BufferedBackend(try file.read())))
    }
}
