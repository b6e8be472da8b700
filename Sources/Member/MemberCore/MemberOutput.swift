internal import Base
package import MartletBackend
package import MartletIntegrity
package import Platform
package import RaftCore

/// The output of one iteration of a member, processed in the order of the fields.
package struct MemberOutput {
    /// For the peers; sent before the log is written.
    package var peers = PeerWork()
    /// For the WAL thread.
    package var log: [WALWork] = []
    /// For the backend thread: at most one batch is under way.
    package var commit: CommitBatch?
    /// For the backend thread: copies of its file for clients.
    package var copies: [BackendCopyOrder] = []
    /// For the backend thread, after the commit: its file is copied for peers.
    package var copiesDatabase = false
    /// For the backend thread, after the commit: the next step of a defragmentation.
    package var defragments = false
    /// For the backend thread, after the commit: the database that came with this snapshot becomes the member's.
    package var install: Snapshot?
    /// For the backend thread: another member's database becomes the member's.
    package var replace: FetchedDatabase?
    /// For the backend thread: databases of other members, and markers, to remove.
    package var unwantedFiles: [String] = []
    /// For the backend thread: the paths of empty files to create.
    package var markers: [String] = []
    /// For the backend thread: the next step of the scrub.
    package var scrubs: Bool = false
    /// For the thread that reads ahead.
    package var fetch: RowFetch?
    /// For the sinks, in order.
    package var responses: [(sink: SinkID, batch: ResponseBatch)] = []
    package var statistics: [(reply: @Sendable (MemberStatistics) -> Void, value: MemberStatistics)] = []
    package var lines: [LogLine] = []
    /// The member has published its attributes: clients may be served.
    package var becameReady = false
    /// Leadership has been transferred, or there is no other voter: the member may be stopped.
    package var hasLeft = false
    /// The member has been removed from the cluster; it should be stopped.
    package var isRemoved = false
    /// The member cannot continue, and must get no further input.
    package var failure: MemberError?
    /// Entries were applied; the caller reports how long the iteration took.
    package var hasApplied = false
    /// When the next iteration is due if no event arrives.
    package var wakeAt: Instant

    package init(wakeAt: Instant) { self.wakeAt = wakeAt }
}
