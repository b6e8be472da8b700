internal import MartletEtcdProto
internal import SwiftProtobuf

/// The namespace that a value is bound to, if any. One that a program makes equals one from a client without a prefix.
struct Namespace: Sendable, Hashable {
    var prefix: ByteString?

    static func == (a: Namespace, b: Namespace) -> Bool { a.prefix ?? "" == b.prefix ?? "" }

    func hash(into hasher: inout Hasher) { hasher.combine(prefix ?? "") }
}

/// What must hold of a key for a ``Transaction`` to succeed. The numbers of a missing key are 0.
public struct Condition: Sendable, Hashable {
    /// How what is stored relates to what is given.
    public enum Relation: Sendable { case equal, notEqual, less, greater }

    fileprivate let key: ByteString
    /// The namespace of the key, if it is not that of the client that commits.
    var namespace: Namespace = Namespace()
    /// Without its key.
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

    /// The key exists.
    public static func exists(_ key: ByteString) -> Condition { version(of: key, .greater, 0) }

    /// The key does not exist.
    public static func isMissing(_ key: ByteString) -> Condition { version(of: key, .equal, 0) }

    /// Compares the value. It never holds for a missing key.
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

    /// The key is attached to this lease, or to none.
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
        /// Reads keys, with the changes of the steps before it.
        case get(KeyRange)
        /// Writes a key.
        case put(ByteString, ByteString, lease: LeaseID? = nil)
        /// Deletes keys, and returns them unless the transaction is ``Transaction/withoutDeletedEntries()``.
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

    /// Adds a list of steps for that case.
    public func then(_ operations: [Operation]) -> Transaction { changed { $0.success += operations } }

    /// Adds steps for the case that a condition does not hold.
    public func otherwise(_ operations: Operation...) -> Transaction { otherwise(operations) }

    /// Adds a list of steps for that case.
    public func otherwise(_ operations: [Operation]) -> Transaction { changed { $0.failure += operations } }

    /// Its deletes return no ``TransactionResult/entries``, so they need no permission to read and fetch no values.
    public func withoutDeletedEntries() -> Transaction { changed { $0.returnsDeleted = false } }

    private func changed(_ change: (inout Transaction) -> Void) -> Transaction {
        var copy: Transaction = self
        change(&copy)
        return copy
    }
}

/// What a ``Transaction`` has done.
public struct TransactionResult: Sendable, Hashable {
    /// Whether all conditions held.
    public let succeeded: Bool
    /// The revision of its changes, or the one that it has read.
    public let revision: Int64
    /// For each step that was taken, the keys that it has read or deleted; none for a put.
    public let entries: [[KeyValue]]

    /// A value for tests of a program.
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
        return try await commit(transaction, as: onlyReads ? .repeatable : .change)
    }

    func commit(_ transaction: Transaction, as kind: CallKind) async throws -> TransactionResult {
        var request: Etcdserverpb_TxnRequest = Etcdserverpb_TxnRequest()
        request.compare = transaction.conditions.map { condition in
            var compare: Etcdserverpb_Compare = condition.compare
            compare.key = ((condition.namespace.prefix ?? namespace) + condition.key).data
            return compare
        }
        request.success = transaction.success.map { step($0, returnsDeleted: transaction.returnsDeleted) }
        request.failure = transaction.failure.map { step($0, returnsDeleted: transaction.returnsDeleted) }
        let response: Etcdserverpb_TxnResponse = try await call("KV/Txn", request, as: kind)
        return TransactionResult(
            succeeded: response.succeeded, revision: response.header.revision,
            entries: response.responses.map { step in
                (step.responseRange.kvs + step.responseDeleteRange.prevKvs).map { KeyValue($0, in: namespace) }
            })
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
