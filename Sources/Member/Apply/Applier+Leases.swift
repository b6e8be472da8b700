internal import Base
internal import MartletEtcdProto
internal import MartletLeasing
internal import MartletMVCC
internal import MartletMembership

// Applies changes of leases and their keys. `Lessor` tracks their expiry.
extension Applier {
    func grantLease(
        _ bytes: [UInt8], at range: Range<Int>, header: ResponseHeader, into out: inout [UInt8],
        _ applied: inout AppliedEntry
    ) throws(StoreError) {
        let (ttl, id) = try decoding { () throws(WireError) -> (Int64, LeaseID) in
            let request = try WireMessage(bytes, in: range, skipsOtherTypes: true)
            return (try request.signed(1), LeaseID(try request.signed(2)))
        }
        try checkSpace(QuotaCost.lease, &applied)
        if id == .none { throw .rejected(.leaseNotFound) }
        if ttl > LessorLimits.maximumTTL { throw .rejected(.leaseTTLTooLarge) }
        if store.lease(id) != nil { throw .rejected(.leaseExists) }
        let granted = max(ttl, limits.minimumLeaseTTL)
        let record = LeaseRecord(id: id, timeToLive: granted)
        store.grantLease(record)
        applied.leases = .granted(record)
        appendHeader(header, to: &out)
        Wire.appendVarintField(2, UInt64(bitPattern: id.rawValue), to: &out)
        Wire.appendVarintField(3, UInt64(bitPattern: granted), to: &out)
    }

    func revokeLease(
        _ bytes: [UInt8], at range: Range<Int>, header: ResponseHeader, _ budget: inout ReadBudget,
        into out: inout [UInt8], _ applied: inout AppliedEntry
    ) throws(StoreError) {
        let id = try decoding { () throws(WireError) in try leaseID(in: bytes, at: range) }
        try store.beginRevocation(id, header: header, &budget, into: &out)
        applied.leases = .revoked(id)
    }

    /// The lease ID in a `LeaseRevokeRequest`.
    func leaseID(in bytes: [UInt8], at range: Range<Int>) throws(WireError) -> LeaseID {
        LeaseID(try WireMessage(bytes, in: range, skipsOtherTypes: true).signed(1))
    }

    func checkpointLeases(
        _ bytes: [UInt8], at range: Range<Int>, header: ResponseHeader, into out: inout [UInt8],
        _ applied: inout AppliedEntry
    ) throws(StoreError) {
        let checkpoints = try decoding { () throws(WireError) -> [LeaseCheckpoint] in
            let request = try WireMessage(bytes, in: range, skipsOtherTypes: true)
            return try request.messages(1).map { (checkpoint) throws(WireError) in
                LeaseCheckpoint(id: LeaseID(try checkpoint.signed(1)), remaining: try checkpoint.signed(2))
            }
        }
        // Members up to 3.5 keep lease checkpoints only in memory. The files of all members must be equal, so by
        // default lease checkpoints are stored only from cluster version 3.6 on.
        let persists =
            limits.persistsLeaseCheckpoints
            || cluster.version.map { $0 >= SemanticVersion(major: 3, minor: 6) } ?? false
        for checkpoint in checkpoints {
            store.checkpointLease(checkpoint.id, remaining: checkpoint.remaining, persists: persists)
        }
        applied.leases = .checkpointed(checkpoints)
        appendHeader(header, to: &out)
    }
}
