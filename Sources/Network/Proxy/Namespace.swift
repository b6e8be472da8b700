internal import FoundationEssentials
internal import MartletEtcdProto
internal import SwiftProtobuf

/// Confines a proxy's clients to the prefix of `--namespace`: it adds the prefix to the keys in requests, and strips it
/// from the keys in responses.
struct Namespace {
    let prefix: Data

    /// Prepends the prefix to `key`. An empty key stays empty, so that the member still refuses it.
    func add(_ key: inout Data) { if !key.isEmpty { key = prefix + key } }

    func add(_ key: inout Data, _ end: inout Data) {
        add(&key)
        guard end == Data([0]) else { return add(&end) }
        if let last = prefix.lastIndex(where: { $0 < 0xFF }) { end = prefix[..<last] + [prefix[last] + 1] }
    }

    func strip(_ key: inout Data) { if key.starts(with: prefix) { key = Data(key.dropFirst(prefix.count)) } }

    func strip(_ event: inout Mvccpb_Event) {
        strip(&event.kv.key)
        if event.hasPrevKv { strip(&event.prevKv.key) }
    }

    /// Returns the encoded request with the prefix added to its keys.
    /// - Parameter method: the gRPC method, such as `etcdserverpb.KV/Put`.
    func request(_ bytes: [UInt8], of method: Substring) throws -> [UInt8] {
        if prefix.isEmpty { return bytes }
        func change<Request: Message>(_ body: (inout Request) -> Void) throws -> [UInt8] {
            try Self.change(bytes, body)
        }
        switch method {
        case "etcdserverpb.KV/Range", "etcdserverpb.KV/RangeStream": return try change(add(range:))
        case "etcdserverpb.KV/Put": return try change { (put: inout Etcdserverpb_PutRequest) in add(&put.key) }
        case "etcdserverpb.KV/DeleteRange": return try change(add(delete:))
        case "etcdserverpb.KV/Txn": return try change(add(txn:))
        // The name of a lock or an election gets the prefix even if it is empty, because keys are derived from it.
        case "v3lockpb.Lock/Lock":
            return try change { (lock: inout V3lockpb_LockRequest) in lock.name = prefix + lock.name }
        case "v3lockpb.Lock/Unlock": return try change { (unlock: inout V3lockpb_UnlockRequest) in add(&unlock.key) }
        case "v3electionpb.Election/Campaign":
            return try change { (campaign: inout V3electionpb_CampaignRequest) in campaign.name = prefix + campaign.name
            }
        case "v3electionpb.Election/Leader", "v3electionpb.Election/Observe":
            return try change { (leader: inout V3electionpb_LeaderRequest) in leader.name = prefix + leader.name }
        case "v3electionpb.Election/Proclaim":
            return try change { (proclaim: inout V3electionpb_ProclaimRequest) in
                if proclaim.hasLeader { add(leader: &proclaim.leader) }
            }
        case "v3electionpb.Election/Resign":
            return try change { (resign: inout V3electionpb_ResignRequest) in
                if resign.hasLeader { add(leader: &resign.leader) }
            }
        default: return bytes
        }
    }

    func response(_ bytes: [UInt8], of method: Substring) throws -> [UInt8] {
        if prefix.isEmpty { return bytes }
        func change<Response: Message>(_ body: (inout Response) -> Void) throws -> [UInt8] {
            try Self.change(bytes, body)
        }
        switch method {
        case "etcdserverpb.KV/Range":
            return try change { (range: inout Etcdserverpb_RangeResponse) in strip(&range.kvs) }
        case "etcdserverpb.KV/RangeStream":
            return try change { (part: inout Etcdserverpb_RangeStreamResponse) in strip(&part.rangeResponse.kvs) }
        case "etcdserverpb.KV/Put": return try change(strip(put:))
        case "etcdserverpb.KV/DeleteRange":
            return try change { (delete: inout Etcdserverpb_DeleteRangeResponse) in strip(&delete.prevKvs) }
        case "etcdserverpb.KV/Txn": return try change(strip(txn:))
        case "etcdserverpb.Lease/LeaseTimeToLive":
            return try change { (lease: inout Etcdserverpb_LeaseTimeToLiveResponse) in
                lease.keys = lease.keys.filter { $0.starts(with: prefix) }.map { Data($0.dropFirst(prefix.count)) }
            }
        case "v3lockpb.Lock/Lock": return try change { (lock: inout V3lockpb_LockResponse) in strip(&lock.key) }
        case "v3electionpb.Election/Campaign":
            return try change { (campaign: inout V3electionpb_CampaignResponse) in
                strip(&campaign.leader.name)
                strip(&campaign.leader.key)
            }
        case "v3electionpb.Election/Leader", "v3electionpb.Election/Observe":
            return try change { (leader: inout V3electionpb_LeaderResponse) in strip(&leader.kv.key) }
        default: return bytes
        }
    }

    private static func change<Changed: Message>(_ bytes: [UInt8], _ body: (inout Changed) -> Void) throws -> [UInt8] {
        var options: BinaryDecodingOptions = BinaryDecodingOptions()
        // Drop unknown fields: a field that only a newer member knows could name keys outside the namespace.
        options.discardUnknownFields = true
        var message: Changed = try Changed(serializedBytes: bytes, options: options)
        body(&message)
        return message.bytes
    }

    private func add(range: inout Etcdserverpb_RangeRequest) {
        (range.key, range.rangeEnd) = added(range.key, range.rangeEnd)
    }

    private func add(delete: inout Etcdserverpb_DeleteRangeRequest) {
        (delete.key, delete.rangeEnd) = added(delete.key, delete.rangeEnd)
    }

    func added(_ key: Data, _ end: Data) -> (Data, Data) {
        var key = key
        var end = end
        add(&key, &end)
        return (key, end)
    }

    private func add(leader: inout V3electionpb_LeaderKey) {
        leader.name = prefix + leader.name
        add(&leader.key)
    }

    private func add(txn: inout Etcdserverpb_TxnRequest) {
        for (index, compare) in txn.compare.enumerated() {
            // Add the namespace's prefix even to an empty key, which is valid in a comparison. Otherwise the compared
            // range would begin outside the namespace.
            txn.compare[index].key = prefix + compare.key
            txn.compare[index].rangeEnd = added(compare.key, compare.rangeEnd).1
        }
        for index in txn.success.indices { add(step: &txn.success[index]) }
        for index in txn.failure.indices { add(step: &txn.failure[index]) }
    }

    private func add(step: inout Etcdserverpb_RequestOp) {
        switch step.request {
        case .requestRange: add(range: &step.requestRange)
        case .requestPut: add(&step.requestPut.key)
        case .requestDeleteRange: add(delete: &step.requestDeleteRange)
        case .requestTxn: add(txn: &step.requestTxn)
        case nil: break
        }
    }

    private func strip(_ entries: inout [Mvccpb_KeyValue]) {
        for index in entries.indices { strip(&entries[index].key) }
    }

    private func strip(put: inout Etcdserverpb_PutResponse) { if put.hasPrevKv { strip(&put.prevKv.key) } }

    private func strip(txn: inout Etcdserverpb_TxnResponse) {
        for index in txn.responses.indices {
            switch txn.responses[index].response {
            case .responseRange: strip(&txn.responses[index].responseRange.kvs)
            case .responsePut: strip(put: &txn.responses[index].responsePut)
            case .responseDeleteRange: strip(&txn.responses[index].responseDeleteRange.prevKvs)
            case .responseTxn: strip(txn: &txn.responses[index].responseTxn)
            case nil: break
            }
        }
    }
}
