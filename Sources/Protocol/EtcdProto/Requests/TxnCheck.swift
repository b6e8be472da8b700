/// Decodes transactions and checks them before they are proposed, exactly like etcd.
///
/// The order of the checks determines which error a client receives:
/// 1. the number of operations;
/// 2. empty keys in compares;
/// 3. each operation of the then-branch and then of the else-branch, including nested operations;
/// 4. keys that are changed twice, first in the then-branch and then in the else-branch.
@available(macOS 26, iOS 26, tvOS 26, watchOS 26, visionOS 26, *)
public struct TxnCheck: Sendable {
    /// Maximum number of operations in one list of a transaction. Nested transactions may use what remains of their
    /// parent's limit.
    public let operationLimit: Int
    /// The last decoded transaction.
    public private(set) var command = TxnCommand()
    private var overlap = TxnOverlap()

    public init(operationLimit: Int) {
        self.operationLimit = operationLimit
    }

    /// Reads and checks the `TxnRequest` that fills `bytes`. O(bytes + n log n) for n operations.
    public mutating func read(_ bytes: Span<UInt8>) throws(EtcdError) {
        do throws(WireError) {
            try command.read(bytes, at: 0..<bytes.count)
        } catch {
            throw .malformedRequest
        }
        guard command.form < .disputed, command.depth <= TxnCommand.depthLimit else { throw .malformedRequest }
        try checkOperations()
        // A key can be changed twice only if there is a put and at least one more put or delete.
        var puts = 0
        var deletes = 0
        for operation in command.operations {
            switch operation {
            case .put: puts += 1
            case .deleteRange: deletes += 1
            case .range, .txn, .empty: break
            }
        }
        if puts > 0 && puts + deletes > 1 {
            guard overlap.isFree(command, bytes) else { throw .duplicateKey }
        }
    }

    private func checkOperations() throws(EtcdError) {
        var pending: [(operations: Range<Int>, budget: Int)] = []
        var (operations, budget) = try enter(command.txns[0], budget: operationLimit)
        while true {
            guard let index = operations.first else {
                guard let outer = pending.popLast() else { return }
                (operations, budget) = outer
                continue
            }
            operations.removeFirst()
            switch command.operations[index] {
            case .empty: throw .keyNotFound
            case .range(let range): try range.check()
            case .put(let put): try put.check()
            case .deleteRange(let delete): try delete.check()
            case .txn(let nested):
                pending.append((operations, budget))
                (operations, budget) = try enter(command.txns[nested], budget: budget)
            }
        }
    }

    /// Checks a transaction's number of operations and its compare keys.
    /// - Returns: the operations of both branches, and the limit that remains for its nested transactions.
    private func enter(
        _ txn: TxnCommand.Txn, budget: Int
    ) throws(EtcdError) -> (operations: Range<Int>, budget: Int) {
        let count = max(txn.compares.count, txn.success.count, txn.failure.count)
        guard count <= budget else { throw .tooManyOps }
        if command.compares[txn.compares].contains(where: \.key.isEmpty) { throw .emptyKey }
        // The two branches are adjacent, in the order in which etcd checks them.
        return (txn.success.lowerBound..<txn.failure.upperBound, budget - count)
    }
}
