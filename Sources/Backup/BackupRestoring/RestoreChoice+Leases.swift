internal import MartletBackupFormat

// The watch does not report the TTLs of leases. The backup asks for them, and takes a snapshot if it gets no answer.
extension RestoreChoice {
    /// The TTLs in the cluster's first snapshot after `point`, by lease ID. A gap can put it into a later history.
    /// Empty if the backup has missed no answer: a lease without a TTL had ended then, and its ID may be in use again.
    func laterTimesToLive(than point: RestoredPoint) throws -> [Int64: Int64] {
        guard replicas.contains(where: { $0.position?.lacksLeasesAt ?? 0 > point.snapshot.revision }) else {
            return [:]
        }
        let next = try linesOfCluster.compactMap { try firstState(in: $0, after: point) }
        return next.min { $0.time < $1.time }?.timesToLive ?? [:]
    }

    private func firstState(in line: BackupLine, after point: RestoredPoint) throws -> MarkedState? {
        // Clocks can be set back. They decide only for an earlier history, which may be of a cluster before a restore.
        let isOrdered = line.start > head.line.start || replicas.contains { $0.line.isSame(as: line) }
        for mark in line.chain where mark.revision >= point.revision && (isOrdered || mark.time >= point.time) {
            if let state = try line.state(in: mark), state.revision >= point.revision { return state }
        }
        return nil
    }
}
