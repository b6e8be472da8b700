public import Base

/// The result when a member compares itself with the others on request.
public enum SelfFinding: String, Sendable {
    /// A quorum has other data: the member stops serving clients.
    case quarantined
    /// A quorum, the member included, has the same data.
    case confirmed
    case unknown
}

/// Requests to the other members when their data may differ.
public enum CorruptionWork: Sendable, Equatable {
    /// Requests the hash at a revision from all other members; `CorruptionReport.hashes` returns the responses with the
    /// number. `reading` is the time that they get besides that of a request.
    case askHashes(number: UInt64, revision: Int64, reading: Duration = .zero)
    /// Requests that a Martlet member compares itself with the others. The result comes as
    /// `CorruptionReport.divergenceReportAnswered`.
    case reportDivergence(MemberID, reading: Duration = .zero)
    /// Fetches the database of the first of these members that provides it; `CorruptionReport.databaseFetched` returns
    /// it.
    case fetchDatabase(from: [MemberID])
    /// The response to `CorruptionReport.divergenceReported`.
    case answerDivergenceReport(number: UInt64, SelfFinding)
}

/// The network's reports to a member about differing data.
public enum CorruptionReport: Sendable {
    /// One response of each other member that has a peer URL, ordered by ID.
    case hashes(number: UInt64, [PeerHash])
    /// Another member reports that this one's data differ. The response has the same number.
    case divergenceReported(number: UInt64)
    /// The result of the divergenceReported member; nil when it does not respond.
    case divergenceReportAnswered(MemberID, SelfFinding?)
    /// Another member's database is on disk, at a path in the directory of raft's snapshots whose name begins with
    /// `tmp`, so that a start removes it.
    case databaseFetched(Result<String, Failure>)

    public struct Failure: Error, CustomStringConvertible {
        public var description: String
        public init(description: String) { self.description = description }
    }
}
