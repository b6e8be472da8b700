internal import MartletBackupFormat

// The watch does not report the TTLs of leases. The backup asks for them, and takes a snapshot if it gets no answer.
extension RestoreChoice {
    /// Returns the lease TTLs in the cluster's first snapshot after `point`, by lease ID. After a gap, that snapshot
    /// can be in a later recording.
    ///
    /// The result is empty if the cluster answered all of the backup's requests for TTLs. A lease without a TTL had
    /// then already ended, and its ID may be in use again.
    func laterTimesToLive(than point: RestoredPoint) throws -> [Int64: Int64] {
        guard replicas.contains(where: { $0.position?.lacksLeasesAt ?? 0 > point.snapshot.revision }) else {
            return [:]
        }
        let next = try linesOfCluster.compactMap { try firstState(in: $0, after: point) }
        return next.min { $0.time < $1.time }?.timesToLive ?? [:]
    }

    private func firstState(in line: Timeline, after point: RestoredPoint) throws -> MarkedState? {
        // Clocks can be set back, so revisions alone decide what comes after `point`. Times are compared too only for
        // an earlier recording, which may be of the cluster from before a restore.
        let isOrdered = line.start > head.line.start || replicas.contains { $0.line.isSame(as: line) }
        for mark in line.chain where mark.revision >= point.revision && (isOrdered || mark.time >= point.time) {
            if let state = try line.state(in: mark), state.revision >= point.revision { return state }
        }
        return nil
    }
}
