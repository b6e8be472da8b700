internal import Base
internal import MartletBackend
package import MartletBolt

extension Database {
    /// Returns the revision that a server would have after opening this database.
    package func revision() throws -> Int64 {
        let version: ReadTransaction = try beginRead()
        defer { version.close() }
        var cursor: Cursor? = try version.bucket(BackendBucket.key.nameBytes)?.cursor()
        let meta: Bucket? = try version.bucket(BackendBucket.meta.nameBytes)
        let marks: [[UInt8]?] = [
            try cursor?.last() == true ? cursor?.key : nil, try meta?.get(MetaKey.scheduledCompactRevision),
            try meta?.get(MetaKey.finishedCompactRevision),
        ]
        return try marks.compactMap(\.self).reduce(1) { newest, mark in
            guard let row = RowKey(mark.span.bytes) else { throw OperationError("a revision in \(path) is damaged") }
            return max(newest, row.revision.main)
        }
    }
}

extension WriteTransaction {
    /// Raises the database's revision as etcdutl does, and marks all earlier revisions as compacted.
    func bumpRevision(to revision: Int64) throws {
        try put(RowKey(Revision(main: revision)).encoded, [], in: BackendBucket.key.nameBytes)
        try markCompacted(at: revision)
    }

    /// Marks the revisions before `revision` as compacted. A server removes their replaced rows when it starts.
    func markCompacted(at revision: Int64) throws {
        let row: [UInt8] = RowKey(Revision(main: revision)).encoded
        try put(MetaKey.scheduledCompactRevision, row, in: BackendBucket.meta.nameBytes)
    }
}
