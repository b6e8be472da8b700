internal import MartletEtcdProto
internal import SwiftProtobuf

/// The key prefix that a `Condition` or an `Ownership` is bound to, if any. A nil prefix equals an empty one. So a
/// value that a program creates itself equals the same value from a client without a namespace.
struct Namespace: Sendable, Hashable {
    var prefix: ByteString?

    static func == (a: Namespace, b: Namespace) -> Bool { a.prefix ?? "" == b.prefix ?? "" }

    func hash(into hasher: inout Hasher) { hasher.combine(prefix ?? "") }
}

/// A comparison on a key that must hold for a ``Transaction`` to succeed. For a missing key, the version, the revisions
/// and the lease count as 0.
public struct Condition: Sendable, Hashable {
    /// The operator of a comparison, with the stored value on the left and the given value on the right.
    public enum Relation: Sendable { case equal, notEqual, less, greater }

    fileprivate let key: ByteString
    /// The namespace of the key, if it is not that of the client that commits.
    var namespace: Namespace = Namespace()
    /// The protobuf comparison without its key, which is filled in at the commit.
    fileprivate var compare: Etcdserverpb_Compare = Etcdserverpb_Compare()

    private init(
        _ key: ByteString, _ relation: Relation, _ target: Etcdserverpb_Compare.CompareTarget,
        _ operand: Etcdserverpb_Compare.OneOf_TargetUnion
    ) {
        self.key = key
        compare.target = target
        compare.targetUnion = operand
        compare.result =
            switch relation {
            case .equal: .equal
            case .notEqual: .notEqual
            case .less: .less
            case .greater: .greater
            }
    }

    /// Returns a condition that holds if the key exists.
    public static func exists(_ key: ByteString) -> Condition { version(of: key, .greater, 0) }

    /// Returns a condition that holds if the key does not exist.
    public static func isMissing(_ key: ByteString) -> Condition { version(of: key, .equal, 0) }

    /// Returns a condition on the key's value. The condition never holds for a missing key.
    public static func value(of key: ByteString, _ relation: Relation, _ value: ByteString) -> Condition {
        Condition(key, relation, .value, .value(value.data))
    }

    /// Compares ``KeyValue/version``.
    public static func version(of key: ByteString, _ relation: Relation, _ version: Int64) -> Condition {
        Condition(key, relation, .version, .version(version))
    }

    /// Compares ``KeyValue/createRevision``.
    public static func createRevision(of key: ByteString, _ relation: Relation, _ revision: Int64) -> Condition {
        Condition(key, relation, .create, .createRevision(revision))
    }

    /// Compares ``KeyValue/modRevision``.
    public static func modRevision(of key: ByteString, _ relation: Relation, _ revision: Int64) -> Condition {
        Condition(key, relation, .mod, .modRevision(revision))
    }

    /// Returns a condition that holds if the key is attached to `lease`, or to no lease if `lease` is nil.
    public static func lease(of key: ByteString, is lease: LeaseID?) -> Condition {
        Condition(key, .equal, .lease, .lease(lease?.rawValue ?? 0))
    }
}

/// Conditions and operations that take effect at one revision.
///
/// ```swift
/// try await client.commit(Transaction().when(.isMissing("owner")).then(.put("owner", "a")).otherwise(.get("owner")))
/// ```
public struct Transaction: Sendable, Hashable {
    /// A step of a transaction.
    public enum Operation: Sendable, Hashable {
        /// Reads keys, including the changes that earlier steps of the transaction made.
        case get(KeyRange)
        /// Writes a key.
        case put(ByteString, ByteString, lease: LeaseID? = nil)
        /// Deletes keys and returns their entries. ``Transaction/withoutDeletedEntries()`` turns off returning them.
        case delete(KeyRange)
    }

    fileprivate var conditions: [Condition] = []
    fileprivate var success: [Operation] = []
    fileprivate var failure: [Operation] = []
    fileprivate var returnsDeleted: Bool = true

    /// An empty transaction.
    public init() {}

    /// Adds conditions.
    public func when(_ conditions: Condition...) -> Transaction { when(conditions) }

    /// Adds a list of conditions.
    public func when(_ conditions: [Condition]) -> Transaction { changed { $0.conditions += conditions } }

    /// Adds steps for the case that all conditions hold.
    public func then(_ operations: Operation...) -> Transaction { then(operations) }

    /// Adds a list of steps for the case that all conditions hold.
    public func then(_ operations: [Operation]) -> Transaction { changed { $0.success += operations } }

    /// Adds steps for the case that a condition does not hold.
    public func otherwise(_ operations: Operation...) -> Transaction { otherwise(operations) }

    /// Adds a list of steps for the case that a condition does not hold.
    public func otherwise(_ operations: [Operation]) -> Transaction { changed { $0.failure += operations } }

    /// Returns a transaction whose deletes report no ``TransactionResult/entries``, so they need no read permission and
    /// fetch no values.
    public func withoutDeletedEntries() -> Transaction { changed { $0.returnsDeleted = false } }

    private func changed(_ change: (inout Transaction) -> Void) -> Transaction {
        var copy: Transaction = self
        change(&copy)
        return copy
    }
}

/// The result of committing a ``Transaction``.
public struct TransactionResult: Sendable, Hashable {
    /// Whether all conditions held.
    public let succeeded: Bool
    /// The revision of the transaction's writes, or the revision that it read at if it changed nothing.
    public let revision: Int64
    /// For each step that was taken, the keys that it has read or deleted; none for a put.
    public let entries: [[KeyValue]]

    /// Creates a transaction result for use in a program's tests.
    public init(succeeded: Bool, revision: Int64, entries: [[KeyValue]] = []) {
        self.succeeded = succeeded
        self.revision = revision
        self.entries = entries
    }
}

extension EtcdClient {
    /// Carries out a transaction.
    @discardableResult public func commit(_ transaction: Transaction) async throws -> TransactionResult {
        let onlyReads: Bool = (transaction.success + transaction.failure).allSatisfy {
            if case .get = $0 { true } else { false }
        }
        let response: Etcdserverpb_TxnResponse = try await call(
            "KV/Txn", transactionRequest(transaction), as: onlyReads ? .retryable : .change)
        return TransactionResult(
            succeeded: response.succeeded, revision: response.header.revision,
            entries: response.responses.map { step in
                (step.responseRange.kvs + step.responseDeleteRange.prevKvs).map { KeyValue($0, in: namespace) }
            })
    }

    func transactionRequest(_ transaction: Transaction) -> Etcdserverpb_TxnRequest {
        var request: Etcdserverpb_TxnRequest = Etcdserverpb_TxnRequest()
        request.compare = transaction.conditions.map { condition in
            var compare: Etcdserverpb_Compare = condition.compare
            compare.key = ((condition.namespace.prefix ?? namespace) + condition.key).data
            return compare
        }
        request.success = transaction.success.map { step($0, returnsDeleted: transaction.returnsDeleted) }
        request.failure = transaction.failure.map { step($0, returnsDeleted: transaction.returnsDeleted) }
        return request
    }

    private func step(_ operation: Transaction.Operation, returnsDeleted: Bool) -> Etcdserverpb_RequestOp {
        .with { step in
            switch operation {
            case .get(let keys): step.requestRange = rangeRequest(keys)
            case .put(let key, let value, let lease): step.requestPut = putRequest(key, value, lease)
            case .delete(let keys):
                step.requestDeleteRange = deleteRequest(keys)
                step.requestDeleteRange.prevKv = returnsDeleted
            }
        }
    }
}
