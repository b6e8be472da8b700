public import MartletEtcdProto

/// The estimated growth of the backend's file by a request, in bytes, for the quota check.
public enum QuotaCost {
    /// The overhead of a row besides key and value.
    static let rowOverhead = 256
    /// The cost of a lease.
    public static let lease = 64

    public static func put(_ command: PutCommand) -> Int {
        rowOverhead + command.key.count + command.value.count
    }

    /// Returns the bytes by which a transaction may grow the file: those of its more expensive branch. Deletes and
    /// ranges are free.
    public static func txn(_ command: TxnCommand) -> Int { txn(command, put) }

    /// Returns the largest sum of `cost` over the puts of any path through a transaction's branches.
    package static func txn(_ command: TxnCommand, _ cost: (PutCommand) -> Int) -> Int {
        // Go backwards, because a nested transaction comes after the one that contains it and its cost is needed first.
        var costs = [Int](repeating: 0, count: command.txns.count)
        for index in command.txns.indices.reversed() {
            let txn = command.txns[index]
            costs[index] = max(
                branch(command.operations[txn.success], costs, cost),
                branch(command.operations[txn.failure], costs, cost))
        }
        return costs[0]
    }

    private static func branch(
        _ operations: ArraySlice<TxnCommand.Operation>, _ costs: [Int], _ cost: (PutCommand) -> Int
    ) -> Int {
        operations.reduce(0) { sum, operation in
            switch operation {
            case .put(let command): sum + cost(command)
            case .txn(let nested): sum + costs[nested]
            case .range, .deleteRange, .empty: sum
            }
        }
    }

    /// Whether a request that adds `cost` bytes fits into the quota when `size` bytes are in use. A quota of 0 or less
    /// means no limit.
    public static func isAvailable(_ cost: Int, size: Int, quota: Int64) -> Bool {
        assert(cost >= 0 && size >= 0, "\(cost) bytes beside \(size)")
        return quota <= 0 || Int64(size) + Int64(cost) < quota
    }
}
