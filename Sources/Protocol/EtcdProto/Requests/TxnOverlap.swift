/// Finds keys that one branch of a transaction changes twice.
///
/// etcd visits each list of operations in this order: the list's own deletes, then each nested transaction in turn,
/// then the list's own puts. It refuses a put exactly if an operation visited earlier has put the same key, or deleted
/// a range that contains the key. Operations in opposite branches of the same transaction never conflict.
///
/// Clients rely on two details. If one nested transaction deletes a key and another puts it, they conflict only if the
/// delete comes first. And a `range_end` that is not above its key covers no keys here, even `\0` for "to the end".
///
/// The two branches of a transaction are walked one after the other, and the changes of the first are undone while the
/// second is walked. Because the shorter branch is walked first, the total is O(n log n).
@available(macOS 26, iOS 26, tvOS 26, watchOS 26, visionOS 26, *)
struct TxnOverlap: Sendable {
    private enum Change {
        /// A put, given by the index of its key in the sorted list of all keys that the transaction puts.
        case put(Int)
        /// A delete, given by the keys that it covers, as indexes into the sorted list of all keys that the transaction
        /// puts.
        case delete(Range<Int>)
    }

    /// The positions of all distinct put keys in the message, sorted by key. A key's index here is its rank.
    private var keys: [Range<Int>] = []
    /// For each key in `keys`, how many puts of it are in effect at the current point of the check.
    private var putCounts: [Int] = []
    /// A Fenwick tree that counts the deletes in effect at the current point of the check. The prefix sum up to a key's
    /// index in `keys` is the number of those deletes that cover the key.
    private var deleteTree: [Int] = []
    /// The puts and deletes visited so far, in order. The list is used to undo one branch of a transaction while the
    /// other is checked, and to restore it afterwards.
    private var trail: [Change] = []
    /// The number of operations in each branch, including nested ones, indexed by transaction.
    private var weights: [(success: Int, failure: Int)] = []

    /// Whether no branch changes a key twice. All keys must be non-empty. O(n log n) key comparisons.
    mutating func isFree(_ command: TxnCommand, _ bytes: Span<UInt8>) -> Bool {
        rankKeys(command, bytes)
        weigh(command)
        let whole = command.txns[0]
        for branch in [whole.success, whole.failure] {
            putCounts = [Int](repeating: 0, count: keys.count)
            deleteTree = [Int](repeating: 0, count: keys.count + 2)
            trail.removeAll(keepingCapacity: true)
            guard walk(branch, command, bytes) else { return false }
        }
        return true
    }

    private enum Step {
        /// Walk a list of operations, apply its changes, and record them in `trail`.
        case list(Range<Int>)
        case txn(Int)
        /// Undo the changes of the transaction branch that was checked first, and then check the other branch. The
        /// changes to undo start at index `from` of `trail`.
        case otherBranch(from: Int, Range<Int>)
        /// Restore the puts and deletes at these indexes of `trail`, which were undone to check a transaction's other
        /// branch.
        case restore(Range<Int>)
        /// Check and apply the puts in a list of operations. This comes after the list's deletes and nested
        /// transactions.
        case puts(Range<Int>)
    }

    /// Walks a branch, and returns false if it changes a key twice.
    private mutating func walk(_ branch: Range<Int>, _ command: TxnCommand, _ bytes: Span<UInt8>) -> Bool {
        var steps = [Step.list(branch)]
        while let step = steps.popLast() {
            switch step {
            case .list(let list):
                steps.append(.puts(list))
                for case .txn(let index) in command.operations[list].reversed() { steps.append(.txn(index)) }
                for case .deleteRange(let delete) in command.operations[list] { applyDelete(delete, bytes) }
            case .txn(let index):
                let txn = command.txns[index]
                let successFirst = weights[index].success <= weights[index].failure
                steps.append(.otherBranch(from: trail.count, successFirst ? txn.failure : txn.success))
                steps.append(.list(successFirst ? txn.success : txn.failure))
            case .otherBranch(let start, let other):
                let former = start..<trail.count
                for i in former { apply(trail[i], -1) }
                steps.append(.restore(former))
                steps.append(.list(other))
            case .restore(let part):
                for i in part { apply(trail[i], 1) }
            case .puts(let list):
                for case .put(let put) in command.operations[list] {
                    let rank = rank(of: put.key, bytes)
                    guard putCounts[rank] == 0, deletesCovering(rank) == 0 else { return false }
                    apply(.put(rank), 1)
                    trail.append(.put(rank))
                }
            }
        }
        return true
    }

    private mutating func applyDelete(_ delete: DeleteRangeCommand, _ bytes: Span<UInt8>) {
        let first = rank(of: delete.key, bytes)
        let end: Int
        if delete.rangeEnd.isEmpty {
            let found = first < keys.count && compareKeys(keys[first], delete.key, in: bytes) == 0
            end = found ? first + 1 : first
        } else {
            end = max(first, rank(of: delete.rangeEnd, bytes))
        }
        apply(.delete(first..<end), 1)
        trail.append(.delete(first..<end))
    }

    private mutating func apply(_ change: Change, _ sign: Int) {
        switch change {
        case .put(let rank): putCounts[rank] += sign
        case .delete(let ranks):
            if ranks.isEmpty { return }
            add(sign, from: ranks.lowerBound)
            add(-sign, from: ranks.upperBound)
        }
    }

    /// Adds `value` to the count of covering deletes for every key from index `rank` of `keys` on.
    private mutating func add(_ value: Int, from rank: Int) {
        var i = rank + 1
        while i < deleteTree.count {
            deleteTree[i] += value
            i += i & -i
        }
    }

    private func deletesCovering(_ rank: Int) -> Int {
        var i = rank + 1
        var sum = 0
        while i > 0 {
            sum += deleteTree[i]
            i -= i & -i
        }
        return sum
    }

    private mutating func rankKeys(_ command: TxnCommand, _ bytes: Span<UInt8>) {
        var all: [Range<Int>] = []
        for case .put(let put) in command.operations { all.append(put.key) }
        sortKeys(&all, in: bytes)
        keys.removeAll(keepingCapacity: true)
        for key in all where keys.isEmpty || compareKeys(keys[keys.count - 1], key, in: bytes) != 0 {
            keys.append(key)
        }
    }

    /// The number of put keys below `key`. O(log n).
    private func rank(of key: Range<Int>, _ bytes: Span<UInt8>) -> Int {
        var low = 0
        var high = keys.count
        while low < high {
            let middle = (low + high) / 2
            if compareKeys(keys[middle], key, in: bytes) < 0 { low = middle + 1 } else { high = middle }
        }
        return low
    }

    /// Counts the operations in each branch, including nested ones, into `weights`. One backward pass is enough,
    /// because a nested transaction is stored after its parent.
    private mutating func weigh(_ command: TxnCommand) {
        weights = [(success: Int, failure: Int)](repeating: (0, 0), count: command.txns.count)
        for index in command.txns.indices.reversed() {
            let txn = command.txns[index]
            weights[index] = (weight(of: txn.success, command), weight(of: txn.failure, command))
        }
    }

    private func weight(of branch: Range<Int>, _ command: TxnCommand) -> Int {
        var sum = branch.count
        for case .txn(let index) in command.operations[branch] {
            sum += weights[index].success + weights[index].failure
        }
        return sum
    }
}

/// Compares two keys bytewise. The result is negative, zero or positive if `a` is below, equal to or above `b`.
@available(macOS 26, iOS 26, tvOS 26, watchOS 26, visionOS 26, *)
private func compareKeys(_ a: Range<Int>, _ b: Range<Int>, in bytes: Span<UInt8>) -> Int {
    for i in 0..<min(a.count, b.count) {
        let x = bytes[a.lowerBound + i]
        let y = bytes[b.lowerBound + i]
        if x != y { return x < y ? -1 : 1 }
    }
    return a.count - b.count
}

/// Sorts keys bytewise with merge sort, because a closure for `Array.sort` cannot capture a span. O(n log n).
@available(macOS 26, iOS 26, tvOS 26, watchOS 26, visionOS 26, *)
private func sortKeys(_ keys: inout [Range<Int>], in bytes: Span<UInt8>) {
    var source = keys
    var width = 1
    while width < source.count {
        var merged: [Range<Int>] = []
        merged.reserveCapacity(source.count)
        var start = 0
        while start < source.count {
            let middle = min(start + width, source.count)
            let end = min(middle + width, source.count)
            var left = start
            var right = middle
            while left < middle || right < end {
                let takesLeft =
                    right == end || (left < middle && compareKeys(source[left], source[right], in: bytes) <= 0)
                merged.append(takesLeft ? source[left] : source[right])
                if takesLeft { left += 1 } else { right += 1 }
            }
            start = end
        }
        source = merged
        width *= 2
    }
    keys = source
}
