internal import MartletBackend
internal import MartletBackupFormat
internal import MartletEtcdProto

// The watch does not report the TTLs of leases. The backup asks for them, and takes a snapshot if it gets no answer.
extension RestoreChoice {
    /// The TTLs in the cluster's first snapshot after `point`, by lease ID. A gap can put it into a later history.
    /// Empty if the backup has missed no answer: a lease without a TTL had ended then, and its ID may be in use again.
    func laterTimesToLive(than point: RestoredPoint) throws -> [Int64: Int64] {
        guard replicas.contains(where: { $0.position?.lacksLeasesAt ?? 0 > point.snapshot.revision }) else {
            return [:]
        }
        let marks = linesOfCluster.flatMap { line in
            line.chain.filter { $0.kind == .mark && $0.revision >= point.revision && $0.time >= point.time }
                .map { (name: $0, line: line) }
        }
        for (mark, line) in marks.sorted(by: { $0.name.time < $1.name.time }) {
            guard let state = try line.state(in: mark), state.revision >= point.revision else { continue }
            var seconds: [Int64: Int64] = [:]
            for row in state.rows where row.bucket == BackendBucket.lease.nameBytes {
                // The cluster may have been damaged after the target, which must restore all the same.
                guard let lease = try? WireMessage(row.value), let id = try? lease.signed(1) else { continue }
                seconds[id] = try? lease.signed(2)
            }
            return seconds
        }
        return [:]
    }
}
