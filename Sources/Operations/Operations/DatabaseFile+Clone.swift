internal import Base
internal import MartletBackend
internal import MartletEtcdProto
internal import RaftCore

extension DatabaseFile {
    /// Creates the data directory of a new single-member cluster from this database and the committed requests in its
    /// WAL. This is what `backup` of etcdutl 3.5 does.
    package func clone(
        walDirectory: String, to directory: String, newWALDirectory: String?, progress: Progress = { _, _ in }
    ) throws {
        let file: BackendFile = try openBackend()
        defer { try? file.close() }
        let applied: LogIndex = LogIndex(try file.schema().consistentIndex)
        let log: StoredLog = try StoredLog(walDirectory, after: applied)
        if let loss = log.loss {
            throw OperationError("\(loss); copy another member, or go on without them by `martletutl recover`")
        }
        let last: LogIndex = log.entries.last?.index ?? applied
        guard log.hardState.commit <= last, log.entries.count == last - applied else {
            throw OperationError("the log does not continue \(path); start and stop the server, and try again")
        }
        var restore: Restore = Restore(dataDirectory: directory)
        restore.walDirectory = newWALDirectory
        restore.clusterToken = "\(UInt64.random(in: 0 ... .max))"
        restore.checksHash = false
        // The commit index is written to the WAL late, so requests after it may have been acknowledged too.
        restore.requests = log.entries.filter { $0.type == .normal }.map(\.data).filter { data in
            // Only ordinary requests are kept. The other entries describe the former cluster's members.
            guard case .request(let kind, _)? = try? InternalRequest(data).body else { return false }
            return kind != .clusterMemberAttributesSet
        }
        try restore.run(from: path, progress: progress)
    }
}
