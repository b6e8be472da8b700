internal import Base
package import MartletBackend
package import MartletIntegrity
package import Platform
package import RaftCore

/// The work that one call of `Member.iterate` asks its caller to do, in the order of the fields.
package struct MemberOutput {
    /// The messages and other work for the peers. They are sent before the WAL is written.
    package var peers = PeerWork()
    /// The work for the WAL thread, in order.
    package var log: [WALWork] = []
    /// The batch that the backend thread is to commit. At most one batch is in flight.
    package var commit: CommitBatch?
    /// The copies of the backend file that the backend thread is to make for clients.
    package var copies: [BackendCopyOrder] = []
    /// Whether the backend thread is to copy its file, after any commit, to send it to peers as a snapshot.
    package var copiesDatabase = false
    /// Whether the backend thread is to run the next step of a defragmentation after the commit.
    package var defragments = false
    /// A leader's snapshot whose database the backend thread is to install after the commit.
    package var install: Snapshot?
    /// Another member's database, which the backend thread is to install in place of this member's.
    package var replace: FetchedDatabase?
    /// The paths of files that the backend thread is to remove: unused databases from peers, and obsolete marker files.
    package var unwantedFiles: [String] = []
    /// The paths of empty files that the backend thread is to create. Each records a fact across restarts, such as
    /// damage to the backend file.
    package var markers: [String] = []
    /// The records of the cluster's identity that the backend thread is to make durable, in order.
    package var identityRecords: [IdentityRecord] = []
    /// Whether the backend thread is to run the next step of verifying all pages of its file.
    package var scrubs: Bool = false
    /// The rows that the prefetch thread is to bring into memory.
    package var fetch: RowFetch?
    /// The batches of responses to deliver, in order, each with the event loop that receives it.
    package var responses: [(sink: SinkID, batch: ResponseBatch)] = []
    package var statistics: [(reply: @Sendable (MemberStatistics) -> Void, value: MemberStatistics)] = []
    package var lines: [LogLine] = []
    /// Whether the member has just published its name and client URLs, so that clients may be served.
    package var becameReady = false
    /// Whether the member may be stopped, because it has transferred leadership or there is no other voter.
    package var hasLeft = false
    /// Whether the member has been removed from the cluster and should be stopped.
    package var isRemoved = false
    /// The error after which the member cannot continue. If it is set, the member must get no further input.
    package var failure: MemberError?
    /// Whether entries were applied. If so, the caller reports how long the iteration took.
    package var hasApplied = false
    /// The time at which the next iteration is due if no event arrives.
    package var wakeAt: Instant

    package init(wakeAt: Instant) { self.wakeAt = wakeAt }
}
