public import Base

/// The result when a member compares its data with the other members' data at a peer's request.
public enum SelfCheckResult: String, Sendable {
    /// A quorum has other data: the member stops serving clients.
    case quarantined
    /// A quorum, the member included, has the same data.
    case confirmed
    case unknown
}

/// The network requests that a member makes of its peers to compare or repair its data.
public enum CorruptionWork: Sendable, Equatable {
    /// Requests the hash at a revision from all other members. Their responses arrive as `CorruptionReport.hashes` with
    /// the same number. `reading` is added to the request timeout, so that the peers have time to read their stores.
    case askHashes(number: UInt64, revision: Int64, reading: Duration = .zero)
    /// Asks a Martlet member to compare its data with the other members' data. The result arrives as
    /// `CorruptionReport.divergenceReportAnswered`.
    case reportDivergence(MemberID, reading: Duration = .zero)
    /// Fetches the database from the first of these members that provides one. The result arrives as
    /// `CorruptionReport.databaseFetched`.
    case fetchDatabase(from: [MemberID])
    /// Answers a peer that has reported that this member's data differ, with the result of this member's own check.
    /// `number` comes from `CorruptionReport.divergenceReported`.
    case answerDivergenceReport(number: UInt64, SelfCheckResult)
}

/// The events that the network delivers to a member during a comparison or repair of its data.
public enum CorruptionReport: Sendable {
    /// The responses to `CorruptionWork.askHashes`: one from each other member that has a peer URL, ordered by ID.
    case hashes(number: UInt64, [PeerHash])
    /// A peer reports that this member's data differ. The response to that peer must carry the same `number`.
    case divergenceReported(number: UInt64)
    /// A peer's answer to this member's request that it check its own data; nil if the peer did not respond.
    case divergenceReportAnswered(MemberID, SelfCheckResult?)
    /// The download of another member's database has ended. The file is in raft's snapshot directory, and its name
    /// begins with `tmp`, so that a restart removes it.
    case databaseFetched(Result<String, Failure>)

    public struct Failure: Error, CustomStringConvertible {
        public var description: String
        public init(description: String) { self.description = description }
    }
}
