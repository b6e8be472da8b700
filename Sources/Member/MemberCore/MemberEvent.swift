internal import Base
package import MartletBackend
package import Platform
internal import RaftCore

/// An input to a member. Every input except the passing of time is an event. The production loop and the simulator
/// deliver the same events, so both can reach the same states.
package enum MemberEvent: Sendable {
    case requests([ClientRequest], sink: SinkID)
    /// The WAL thread has finished work.
    case logged(WALCompletion)
    /// The backend thread has committed a batch.
    case committed(BackendCompletion)
    /// The running backend commit can never finish, because it needs a damaged page. Its changes stay in the WAL and in
    /// memory.
    case commitAbandoned(reason: String)
    /// The backend thread has finished a step of verifying the file's pages. `isComplete` is true after the last step.
    case scrubbed(isComplete: Bool)
    /// The network has received something from the other members, or has news about them.
    case peer(PeerReport)
    /// The backend thread has begun to copy its file for peers.
    case copied(BackendCopy)
    /// The backend thread has begun to copy its file for a client, or has failed to.
    case copiedForClient(BackendCopyOrder, Result<BackendCopy, BackendError>)
    /// The backend thread has taken a step of a defragmentation.
    case defragmented(DefragmentationProgress)
    /// The backend thread has opened the database of a leader's snapshot.
    case installed(InstalledSnapshot)
    /// The backend thread has replaced the member's database with another member's, or has refused to.
    case replaced(ReplacedDatabase)
    /// The rows that the last ``RowFetch`` asked for have been loaded from disk into memory.
    case rowsFetched
    /// The backend thread has made the member's record of the cluster's identity durable, or has failed to.
    case identityStored(IdentityRecord, DiskError?)
    /// The process is shutting down, so the member should transfer its leadership.
    case leave
    case statistics(@Sendable (MemberStatistics) -> Void)
    /// A disk operation has failed on one of the member's threads. For `.noSpace` the thread retries; after any other
    /// error the member cannot continue.
    case failed(MemberError)
}

/// A line for the log of the process, in etcd's wording.
package struct LogLine: Sendable, Equatable {
    package enum Level: Sendable { case debug, info, warn, error }
    package var level: Level
    package var message: String
    /// The line's fields, in the order in which they are printed.
    package var fields: [Field]

    package struct Field: Sendable, Equatable {
        package var name: String
        package var value: String
        /// The value as an integer, if the log is to show it without quotes, as etcd's does.
        package var number: Int64?
    }

    package init(_ level: Level, _ message: String, _ fields: KeyValuePairs<String, String> = [:]) {
        self.level = level
        self.message = message
        self.fields = fields.map { Field(name: $0.key, value: $0.value) }
    }

    mutating func add(_ name: String, number: some BinaryInteger) {
        fields.append(Field(name: name, value: "\(number)", number: Int64(number)))
    }

    /// Adds the size of the database in the four fields that scripts read from etcd's log.
    mutating func addDatabaseSize(_ size: Int, inUse: Int) {
        for (name, bytes) in [("current-db-size", size), ("current-db-size-in-use", inUse)] {
            add(name + "-bytes", number: bytes)
            fields.append(Field(name: name, value: ByteCount.text(Int64(bytes))))
        }
    }
}
