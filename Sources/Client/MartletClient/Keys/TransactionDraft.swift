/// Collects the reads and writes of one run of the body of ``EtcdClient/transact(isolation:_:)``. Pass the draft to
/// other functions as `inout`. It is noncopyable because the commit would not check the reads of a copy.
public struct TransactionDraft: ~Copyable, Sendable {
    private let client: EtcdClient
    /// The revision of the first read. All later reads use the same revision.
    private var revision: Int64?
    private var reads: [ByteString: KeyValue?] = [:]
    private var writes: [ByteString: (value: ByteString, lease: LeaseID?)?] = [:]
    /// Whether a read failed because its revision was compacted. If so, the result of the closure passed to `transact`
    /// is discarded, even if the closure caught the error.
    fileprivate var isOutdated: Bool = false

    fileprivate init(_ client: EtcdClient) { self.client = client }

    /// The value of a key as it was at the first read, or as this draft has written it; nil if it does not exist.
    public mutating func get(_ key: ByteString) async throws -> ByteString? {
        if let written = writes[key] { return written?.value }
        if let read = reads[key] { return read?.value }
        do {
            let page = try await client.page(.key(key), limit: 1, at: revision)
            revision = page.revision
            reads[key] = .some(page.entries.first)
            return page.entries.first?.value
        } catch let error as ClientError where error.code == .compacted {
            isOutdated = true
            throw error
        }
    }

    /// Reads a key like ``get(_:)``, and decodes its value as JSON.
    public mutating func get<Value: Decodable>(_ key: ByteString, as type: Value.Type) async throws -> Value? {
        try await get(key)?.decode(as: type)
    }

    /// Writes a key at the commit.
    public mutating func put(_ key: ByteString, _ value: ByteString, lease: LeaseID? = nil) {
        writes[key] = (value, lease)
    }

    /// Writes a value as JSON at the commit.
    public mutating func put(_ key: ByteString, encoding value: some Encodable, lease: LeaseID? = nil) throws {
        put(key, try ByteString(encoding: value), lease: lease)
    }

    /// Deletes a key at the commit.
    public mutating func delete(_ key: ByteString) { writes[key] = .some(nil) }

    /// The transaction that commits the writes if no key that was read has changed. It is nil if the draft has no
    /// writes, because reads at a single revision are already consistent.
    fileprivate var transaction: Transaction? {
        guard !writes.isEmpty else { return nil }
        let unchanged = reads.sorted { $0.key < $1.key }.map { key, entry in
            Condition.modRevision(of: key, .equal, entry?.modRevision ?? 0)
        }
        let steps = writes.sorted { $0.key < $1.key }.map { key, written -> Transaction.Operation in
            written.map { .put(key, $0.value, lease: $0.lease) } ?? .delete(.key(key))
        }
        return Transaction().when(unchanged).then(steps).withoutDeletedEntries()
    }
}

extension EtcdClient {
    /// Runs `body` on the keys of one revision, and commits its writes if no key that it read has changed meanwhile. On
    /// a conflict, `body` runs again. This is serializable software transactional memory, like Go's
    /// `concurrency.NewSTM`.
    ///
    /// ```swift
    /// try await client.transact { keys in
    ///     let job = try await keys.get("todo/1")
    ///     keys.delete("todo/1")
    ///     if let job { keys.put("doing/1", job) }
    /// }
    /// ```
    /// `body` may read, and write, as many keys as the members' `--max-txn-ops` allows, 128 by default.
    /// - Throws: any error of `body`, in which case nothing is written; any error of ``commit(_:)``.
    @discardableResult public func transact<Result>(
        isolation: isolated (any Actor)? = #isolation, _ body: (inout TransactionDraft) async throws -> Result
    ) async throws -> Result {
        var pause = Duration.milliseconds(1)
        while true {
            var draft = TransactionDraft(self)
            let result: Result?
            do { result = .some(try await body(&draft)) } catch {
                guard draft.isOutdated else { throw error }
                result = nil
            }
            if let result, !draft.isOutdated {
                guard let transaction = draft.transaction else { return result }
                if try await commit(transaction).succeeded { return result }
            }
            // The backoff is random, because conflicting writers that all retry at once would mostly conflict again.
            try await Task.sleep(for: pause * Double.random(in: 0...1))
            pause = min(pause * 2, .milliseconds(100))
        }
    }
}
