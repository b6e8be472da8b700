package import Base
package import MartletApply
package import MartletAuth
package import MartletEtcdProto
package import MartletLeasing
internal import MartletMVCC

/// The kind of request in a log entry, whether a client or the member itself has proposed it.
package typealias ProposalKind = InternalRequest.Kind

extension InternalRequest.Kind {
    /// Returns the encoded `InternalRaftRequest` that carries `message`. `requestID` matches the applied entry with the
    /// request that waits for it.
    /// - Parameter identity: The client's identity, while authentication is on.
    package func entry(
        _ message: [UInt8], requestID: UInt64, identity: ClientIdentity = .anonymous
    ) -> [UInt8] {
        assert(requestID != 0, "an etcd exits when it applies a request without an ID")
        var headerSize = Wire.varintFieldSize(1, requestID)
        if !identity.user.isEmpty { headerSize += Wire.bytesFieldSize(2, identity.user.count) }
        if identity.revision != 0 { headerSize += Wire.varintFieldSize(3, identity.revision) }
        var out: [UInt8] = []
        out.reserveCapacity(
            Wire.bytesFieldSize(rawValue, message.count) + Wire.bytesFieldSize(InternalRequest.headerField, headerSize))
        // Fields are encoded in ascending order, as in etcd.
        if rawValue > InternalRequest.headerField { Self.appendHeader(requestID, identity, size: headerSize, to: &out) }
        Wire.appendBytesField(rawValue, message, to: &out)
        if rawValue < InternalRequest.headerField { Self.appendHeader(requestID, identity, size: headerSize, to: &out) }
        assert((try? InternalRequest(out))?.id == requestID, "members would not find the request's ID in the entry")
        return out
    }

    private static func appendHeader(
        _ requestID: UInt64, _ identity: ClientIdentity, size: Int, to out: inout [UInt8]
    ) {
        Wire.appendBytesHeader(InternalRequest.headerField, count: size, to: &out)
        let start = out.count
        Wire.appendVarintField(1, requestID, to: &out)
        if !identity.user.isEmpty { Wire.appendBytesField(2, identity.user, to: &out) }
        if identity.revision != 0 { Wire.appendVarintField(3, identity.revision, to: &out) }
        precondition(out.count - start == size, "no member could decode the entry: its header has another length")
    }
}

// MARK: - Cost against the quota

extension InternalRequest.Kind {
    /// Returns an upper bound of the write's cost against the quota, without decoding it, or nil if the write is free.
    package func costBound(_ message: [UInt8]) -> Int64? {
        switch self {
        case .put: Int64(message.count) + 256
        case .leaseGrant: Int64(QuotaCost.lease)
        // Each operation of a transaction has at least 4 bytes, and costs 256 bytes more than its content.
        case .txn: Int64(message.count) * 65
        default: nil
        }
    }

    /// Returns an estimate of the bytes that the write adds to the backend file.
    package func cost(_ message: [UInt8]) throws(WireError) -> Int64 {
        switch self {
        case .put: Int64(QuotaCost.put(try PutCommand(message)))
        case .leaseGrant: Int64(QuotaCost.lease)
        case .txn: Int64(QuotaCost.txn(try TxnCommand(message)))
        default: 0
        }
    }

    /// Returns the puts of the write, from all branches if it is a transaction.
    func puts(in message: [UInt8]) throws(WireError) -> [PutCommand] {
        switch self {
        case .put: [try PutCommand(message)]
        case .txn: try TxnCommand(message).operations.compactMap { if case .put(let put) = $0 { put } else { nil } }
        default: []
        }
    }
}

// MARK: - Messages that a member proposes itself

/// Encodes the request messages that a member proposes itself.
package enum InternalRequestEncoder {
    /// Encodes an `AlarmRequest` that raises or clears NOSPACE for a member.
    package static func noSpaceAlarm(of member: MemberID, raised: Bool) -> [UInt8] {
        alarm(.noSpace, of: member, raised: raised)
    }

    /// Encodes an `AlarmRequest` that raises or clears an alarm for a member.
    package static func alarm(_ kind: AlarmKind, of member: MemberID, raised: Bool) -> [UInt8] {
        assert(kind != .none, "an alarm without a kind would change all of them")
        var out: [UInt8] = []
        Wire.appendVarintField(1, raised ? 1 : 2, to: &out)
        if member != .none { Wire.appendVarintField(2, member.rawValue, to: &out) }
        Wire.appendVarintField(3, UInt64(kind.rawValue), to: &out)
        return out
    }

    /// Encodes a `ClusterMemberAttrSetRequest` with a member's name and client URLs.
    package static func attributes(of member: MemberID, name: String, clientURLs: [String]) -> [UInt8] {
        assert(member != .none, "members refuse attributes of no member")
        var attributes: [UInt8] = []
        if !name.isEmpty { Wire.appendBytesField(1, name.utf8, to: &attributes) }
        for url in clientURLs { Wire.appendBytesField(2, url.utf8, to: &attributes) }
        var out: [UInt8] = []
        Wire.appendVarintField(1, member.rawValue, to: &out)
        Wire.appendBytesField(2, attributes, to: &out)
        return out
    }

    /// Encodes a `LeaseGrantRequest`.
    package static func leaseGrant(_ id: LeaseID, timeToLive: Int64) -> [UInt8] {
        assert(id != .none, "the member that proposes a lease chooses its ID")
        var out: [UInt8] = []
        if timeToLive != 0 { Wire.appendVarintField(1, UInt64(bitPattern: timeToLive), to: &out) }
        Wire.appendVarintField(2, UInt64(bitPattern: id.rawValue), to: &out)
        return out
    }

    /// Encodes a `LeaseRevokeRequest`.
    package static func leaseRevoke(_ id: LeaseID) -> [UInt8] {
        var out: [UInt8] = []
        Wire.appendVarintField(1, UInt64(bitPattern: id.rawValue), to: &out)
        return out
    }

    /// Encodes a `LeaseCheckpointRequest`.
    package static func leaseCheckpoint(_ checkpoints: [LeaseCheckpoint]) -> [UInt8] {
        assert(!checkpoints.isEmpty, "an entry would change no lease")
        var out: [UInt8] = []
        for checkpoint in checkpoints {
            var body: [UInt8] = []
            Wire.appendVarintField(1, UInt64(bitPattern: checkpoint.id.rawValue), to: &body)
            if checkpoint.remaining != 0 {
                Wire.appendVarintField(2, UInt64(bitPattern: checkpoint.remaining), to: &body)
            }
            Wire.appendBytesField(1, body, to: &out)
        }
        return out
    }

    /// Encodes a `ClusterVersionSetRequest` with the version that all members support, such as `3.7.0`.
    package static func clusterVersion(_ version: String) -> [UInt8] {
        assert(version.split(separator: ".").count == 3, "an etcd exits when it applies the version \(version)")
        var out: [UInt8] = []
        Wire.appendBytesField(1, version.utf8, to: &out)
        return out
    }

    /// Encodes a `DowngradeInfoSetRequest`.
    package static func downgrade(enabled: Bool, target: String) -> [UInt8] {
        assert(!enabled || target.split(separator: ".").count == 3, "members refuse a downgrade to \"\(target)\"")
        var out: [UInt8] = []
        if enabled { Wire.appendVarintField(1, 1, to: &out) }
        if !target.isEmpty { Wire.appendBytesField(2, target.utf8, to: &out) }
        return out
    }
}
