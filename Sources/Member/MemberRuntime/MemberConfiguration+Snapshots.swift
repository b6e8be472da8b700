package import Base
internal import MartletBackend
internal import MartletMVCC
package import MartletMemberCore
internal import MartletMembership
package import Platform

/// The database of a received snapshot is unusable.
struct ReceivedDatabaseError: Error, CustomStringConvertible {
    let description: String
}

extension MemberConfiguration {
    /// Verifies the database of a received snapshot by reading it in the same way as its installation will. Once raft
    /// has accepted the snapshot, the member's own log and database are gone, so an unreadable database would make the
    /// member unusable. This method blocks, and may be called on any thread.
    /// - Parameters:
    ///   - index: the log index of the snapshot.
    ///   - received: keeps the key index for the installation.
    /// - Throws: why the database cannot be installed.
    /// - Complexity: O(size of the database).
    package func checkReceivedDatabase(
        _ path: String, of index: LogIndex, on disk: any Disk, passwords: any Passwords,
        received: ReceivedIndex = ReceivedIndex()
    ) throws {
        _ = received.take()
        let reader: IndexedRows = rowReader(for: path, on: disk)
        let file = try BackendFile.openUntouched(path, on: disk, options: backendFileOptions, rows: reader)
        defer { try? file.close() }
        let applied = LogIndex(try file.schema().consistentIndex)
        guard applied > .zero, applied <= index else {
            throw ReceivedDatabaseError(
                description: "the database holds the state of entry \(applied), not of \(index)")
        }
        let rows: RestoredRows? = reader.take()
        _ = try openApplier(try file.read(named: "received"), rows: rows, scansForQuota: false, passwords) { backend in
            try RaftCluster(id: ClusterID(0), localID: .none, recoveringFrom: backend)
        }
        received.keep(rows, of: try ReceivedIndex.Origin(file))
    }
}
