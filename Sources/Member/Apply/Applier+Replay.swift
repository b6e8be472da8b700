internal import Base
package import MartletBackend
internal import MartletMVCC
package import MartletMembership
package import RaftCore

extension Applier {
    /// Applies log entries to the store of a member that is not running, and commits the result to `file`. Entries that
    /// the backend already holds are skipped.
    /// - Parameter learnerLimit: the maximum number of learners, beyond which an addition is refused.
    package func replay(_ entries: some Sequence<Entry>, learnerLimit: Int, into file: BackendFile) throws {
        let header: ResponseHeader = ResponseHeader(clusterID: cluster.id, memberID: cluster.localID, term: .zero)
        for entry in entries where entry.index > backend.consistentIndex {
            if entry.type == .normal {
                var budget: ReadBudget = ReadBudget(units: .max)
                var response: [UInt8] = []
                if try apply(entry, header: header, &budget, isAwaited: { _ in false }, into: &response).isSkipped {
                    throw DamagedPageError(index: entry.index)
                }
            } else {
                replayMembershipChange(entry, learnerLimit: learnerLimit)
            }
            if backend.needsCommit { try backend.commit(to: file) }
        }
        try backend.commit(to: file)
    }

    /// Applies a configuration change to the membership. A change that is refused or malformed has no effect.
    private func replayMembershipChange(_ entry: Entry, learnerLimit: Int) {
        if entry.type == .confChange, let change = try? ConfChange(decoding: entry.data),
            let wanted = try? MembershipChange(change),
            (try? cluster.validate(wanted, learnerLimit: learnerLimit)) != nil
        {
            cluster.apply(wanted, storingIn: backend)
            backend.setConfState(cluster.confState)
        }
        backend.setConsistentIndex(entry.index, term: entry.term)
    }
}

/// An entry could not be applied, because it needs a damaged page of the backend file.
private struct DamagedPageError: Error, CustomStringConvertible {
    let index: LogIndex

    var description: String { "entry \(index) needs a damaged page" }
}

extension BufferedBackend {
    /// Writes all buffered changes to `file` on the calling thread.
    package func commit(to file: BackendFile) throws(BackendError) {
        if let batch = freeze() { committed(try batch.write(to: file)) }
    }
}

extension RaftCluster {
    /// The members as raft's configuration.
    package var confState: ConfState {
        ConfState(
            voters: members.filter { !$0.isLearner }.map(\.id), learners: members.filter(\.isLearner).map(\.id))
    }
}
