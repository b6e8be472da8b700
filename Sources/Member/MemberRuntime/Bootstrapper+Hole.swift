internal import Base
internal import MartletBackend
internal import MartletMemberCore
internal import MartletMembership
internal import MartletWAL

// Detects a hole in the WAL: synced entries that the disk has lost. The backend may lack those entries too, because it
// holds only the state of its last commit to disk.
extension Bootstrapper {
    /// Refuses to start if the WAL has lost synced entries that the backend lacks. Call this before opening the WAL,
    /// which erases the evidence.
    /// - Returns: whether the member starts although it has lost such entries.
    mutating func checkForHole(beside backend: ExistingBackend) throws(MemberError) -> Bool {
        guard walOptions.syncs else { return false }
        let hole: WALHole?
        do { hole = try WriteAheadLog.findHole(on: disk, directory: walDirectory) } catch { throw logError(error) }
        guard let hole, hole.durableIndex.rawValue > backend.schema.consistentIndex else { return false }
        let isAlone: Bool = (try? BufferedBackend(try backend.file.read()))?.hasOneMember ?? false
        // A member that has lost synced entries could help to elect a leader that lacks them too. It may start if it is
        // alone in its cluster, because no member has better data.
        guard isAlone || configuration.forcesNewCluster else {
            throw MemberError(
                .corruption,
                "failed to read WAL, cannot be repaired: \(hole); the log is in \(walDirectory) and has not been "
                    + "changed: start the other members, and replace this one by one that starts empty; if they "
                    + "are gone for good, use `martletutl recover`")
        }
        lines.append(
            LogLine(.warn, "the log has lost acknowledged entries", ["dir": walDirectory, "error": "\(hole)"]))
        return true
    }
}

extension BufferedBackend {
    /// Whether the backend lists exactly one member. The result is false if the members cannot be read.
    var hasOneMember: Bool {
        (try? RaftCluster(id: ClusterID(0), localID: .none, recoveringFrom: self))?.members.count == 1
    }
}
