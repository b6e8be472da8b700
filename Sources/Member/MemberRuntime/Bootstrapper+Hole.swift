internal import Base
internal import MartletBackend
internal import MartletMemberCore
internal import MartletMembership
internal import MartletWAL

// A log whose disk has lost synced entries, which the backend lacks, too: it is only a checkpoint.
extension Bootstrapper {
    /// To be called before the log is opened, which erases the proof.
    mutating func checkForHole(beside backend: ExistingBackend) throws(MemberError) {
        guard walOptions.syncs else { return }
        let hole: WALHole?
        do { hole = try WriteAheadLog.findHole(on: disk, directory: walDirectory) } catch { throw logError(error) }
        guard let hole, hole.durableIndex.rawValue > backend.schema.consistentIndex else { return }
        let isAlone: Bool = (try? BufferedBackend(try backend.file.read()))?.hasOneMember ?? false
        // It could elect a leader that lacks these entries as well. A lone member has no better copy.
        guard isAlone || configuration.forcesNewCluster else {
            throw MemberError(
                .corruption,
                "failed to read WAL, cannot be repaired: \(hole); the log is in \(walDirectory) and has not been "
                    + "changed: start the other members, and replace this one by one that starts empty; if they "
                    + "are gone for good, use `martletutl recover`")
        }
        lines.append(
            LogLine(.warn, "the log has lost acknowledged entries", ["dir": walDirectory, "error": "\(hole)"]))
    }
}

extension BufferedBackend {
    /// False if the members cannot be read.
    var hasOneMember: Bool {
        (try? RaftCluster(id: ClusterID(0), localID: .none, recoveringFrom: self))?.members.count == 1
    }
}
