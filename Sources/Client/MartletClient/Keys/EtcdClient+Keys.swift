internal import MartletEtcdProto
internal import SwiftProtobuf

extension EtcdClient {
    /// Reads a key; nil if it does not exist.
    /// - Parameter revision: the past revision to read at; nil for the newest.
    public func get(
        _ key: ByteString, at revision: Int64? = nil, consistency: Consistency = .linearizable
    ) async throws -> KeyValue? {
        try await page(.key(key), limit: 1, at: revision, consistency: consistency).entries.first
    }

    /// Reads a key whose value is JSON; nil if it does not exist.
    public func get<Value: Decodable>(_ key: ByteString, as type: Value.Type) async throws -> Value? {
        try await get(key)?.value.decode(as: type)
    }

    /// Writes a key.
    /// - Parameter lease: the lease to attach the key to. The key is deleted when the lease ends.
    /// - Returns: the revision of the change.
    @discardableResult public func put(_ key: ByteString, _ value: ByteString, lease: LeaseID? = nil) async throws
        -> Int64
    {
        let response: Etcdserverpb_PutResponse = try await call("KV/Put", putRequest(key, value, lease), as: .change)
        return response.header.revision
    }

    /// Writes a value as JSON.
    /// - Returns: the revision of the change.
    @discardableResult public func put(_ key: ByteString, encoding value: some Encodable, lease: LeaseID? = nil)
        async throws -> Int64
    {
        try await put(key, ByteString(encoding: value), lease: lease)
    }

    /// Writes a key, and returns its previous entry, or nil if the key is new.
    public func replace(_ key: ByteString, with value: ByteString, lease: LeaseID? = nil) async throws -> KeyValue? {
        var request = putRequest(key, value, lease)
        request.prevKv = true
        let response: Etcdserverpb_PutResponse = try await call("KV/Put", request, as: .change)
        return response.hasPrevKv ? KeyValue(response.prevKv, in: namespace) : nil
    }

    /// Deletes keys, and returns them as they were.
    public func remove(_ keys: KeyRange) async throws -> [KeyValue] {
        try await commit(Transaction().then(.delete(keys))).entries.first ?? []
    }

    /// Deletes keys.
    /// - Returns: the number of keys that were deleted.
    @discardableResult public func delete(_ keys: KeyRange) async throws -> Int {
        let response: Etcdserverpb_DeleteRangeResponse = try await call(
            "KV/DeleteRange", deleteRequest(keys), as: .change)
        return Int(clamping: response.deleted)
    }

    /// Reads the first keys of a range, and counts all keys in the range.
    /// - Parameter limit: the most keys to return; 0 only counts them.
    public func page(
        _ keys: KeyRange, limit: Int, at revision: Int64? = nil, consistency: Consistency = .linearizable
    ) async throws -> Page {
        var request: Etcdserverpb_RangeRequest = rangeRequest(keys)
        request.limit = Int64(limit)
        request.countOnly = limit <= 0
        request.revision = revision ?? 0
        request.serializable = consistency == .serializable
        let response: Etcdserverpb_RangeResponse = try await call(
            "KV/Range", request, as: request.serializable ? .local : .retryable)
        return Page(response, at: revision, in: namespace)
    }

    /// All keys of a range in their order, as they were at one revision, fetched in pages. Throws
    /// ``ClientError/Code/compacted`` if that revision is compacted before the last page.
    /// - Parameter revision: the revision to read at; nil for the newest one when the iteration begins.
    public func list(_ keys: KeyRange, at revision: Int64? = nil, pageSize: Int = 500) -> Responses<KeyValue> {
        Responses(
            isFinite: true,
            pulling: {
                var request: Etcdserverpb_RangeRequest = rangeRequest(keys)
                request.limit = Int64(max(pageSize, 1))
                request.revision = revision ?? 0
                var rest: ArraySlice<Mvccpb_KeyValue> = []
                var hasMore = true
                return {
                    if rest.isEmpty, hasMore {
                        let response: Etcdserverpb_RangeResponse = try await call("KV/Range", request, as: .retryable)
                        rest = response.kvs[...]
                        hasMore = response.more
                        if request.revision <= 0 { request.revision = response.header.revision }
                        if let last = rest.last { request.key = last.key + [0] }
                    }
                    return rest.popFirst().map { KeyValue($0, in: namespace) }
                }
            })
    }

    /// Reads a key, computes its next value, and writes that value if the key has not changed meanwhile. On a conflict
    /// it starts over. The key keeps its lease.
    /// - Parameter change: gets nil for a missing key, and returns nil to delete it. It may be called several times.
    /// - Returns: what was written.
    @discardableResult public func update(
        _ key: ByteString, isolation: isolated (any Actor)? = #isolation,
        _ change: (ByteString?) async throws -> ByteString?
    ) async throws -> ByteString? {
        var current: KeyValue? = try await get(key)
        var pause: Duration = .milliseconds(1)
        while true {
            let next: ByteString? = try await change(current?.value)
            let result: TransactionResult = try await commit(
                Transaction().when(.modRevision(of: key, .equal, current?.modRevision ?? 0))
                    .then(next.map { .put(key, $0, lease: current?.lease) } ?? .delete(.key(key))))
            if result.succeeded { return next }
            // The backoff is random, because conflicting writers that all retry at once would mostly conflict again.
            try await Task.sleep(for: pause * Double.random(in: 0...1))
            pause = min(pause * 2, .milliseconds(100))
            current = try await get(key)
        }
    }

    /// Updates a key whose value is JSON, with the same retries as ``update(_:isolation:_:)``.
    @discardableResult public func update<Value: Codable>(
        _ key: ByteString, as type: Value.Type, isolation: isolated (any Actor)? = #isolation,
        _ change: (Value?) async throws -> Value?
    ) async throws -> Value? {
        try await update(key) { try await change($0?.decode(as: type)).map { try ByteString(encoding: $0) } }?.decode(
            as: type)
    }

    /// Discards the history before a revision. This affects all keys of the cluster, whatever the client's namespace.
    public func compact(before revision: Int64) async throws {
        let _: Etcdserverpb_CompactionResponse = try await call(
            "KV/Compact", Etcdserverpb_CompactionRequest.with { $0.revision = revision }, as: .change)
    }

    func rangeRequest(_ keys: KeyRange) -> Etcdserverpb_RangeRequest {
        .with { ($0.key, $0.rangeEnd) = keys.bounds(in: namespace) }
    }

    func putRequest(_ key: ByteString, _ value: ByteString, _ lease: LeaseID?) -> Etcdserverpb_PutRequest {
        .with {
            $0.key = (namespace + key).data
            $0.value = value.data
            $0.lease = lease?.rawValue ?? 0
        }
    }

    func deleteRequest(_ keys: KeyRange) -> Etcdserverpb_DeleteRangeRequest {
        .with { ($0.key, $0.rangeEnd) = keys.bounds(in: namespace) }
    }
}
