internal import Base
internal import MartletBolt

/// Writes to a bucket other than `key` that are not in the file yet.
struct PendingTable: Sendable {
    enum Change: Sendable {
        case put([UInt8])
        /// A put whose value is encoded only when it is read or committed.
        case lazyPut(estimatedBytes: Int, encode: @Sendable () -> [UInt8])
        case delete

        /// The value that the key has after this change, or nil if the change deletes the key.
        var value: [UInt8]? {
            switch self {
            case .put(let value): value
            case .lazyPut(_, let encode): encode()
            case .delete: nil
            }
        }

        var valueBytes: Int {
            switch self {
            case .put(let value): value.count
            case .lazyPut(let estimatedBytes, _): estimatedBytes
            case .delete: 0
            }
        }
    }

    private var changes: [[UInt8]: Change] = [:]

    var isEmpty: Bool { changes.isEmpty }

    subscript(key: [UInt8]) -> Change? {
        get { changes[key] }
        set { changes[key] = newValue }
    }

    /// Records a change, and returns the earlier change of the same key that it replaces.
    mutating func replace(_ key: [UInt8], with change: Change) -> Change? { changes.updateValue(change, forKey: key) }

    /// All changes in key order. O(n log n).
    var sorted: [(key: [UInt8], change: Change)] {
        changes.map { (key: $0.key, change: $0.value) }.sorted { precedes($0.key, $1.key) }
    }

    mutating func removeAll() { changes.removeAll(keepingCapacity: changes.capacity <= 1024) }
}

/// Everything that one commit writes.
struct BackendChanges: Sendable {
    var rows = RowBuffer()
    /// The rows to delete, in ascending order. Each is already in the file, or is being written by the running commit.
    private(set) var removedRows: [RowKey] = []
    private(set) var tables = [PendingTable](repeating: PendingTable(), count: BackendBucket.allCases.count)
    /// The number of puts and deletes recorded so far.
    var operations = 0
    /// Bytes of keys and values in `tables`.
    private(set) var tableBytes = 0
    /// Whether `tables` holds changes to a bucket other than `lease`.
    private(set) var hasSettings: Bool = false

    var isEmpty: Bool { operations == 0 }
    var byteCount: Int { rows.bytes.count + tableBytes + removedRows.count * MemoryLayout<RowKey>.stride }

    mutating func set(_ change: PendingTable.Change, for key: [UInt8], in bucket: BackendBucket) {
        assert(bucket != .key, "rows of bucket key have no table")
        operations += 1
        if bucket != .lease { hasSettings = true }
        tableBytes += key.count + change.valueBytes
        if let replaced = tables[bucket.rawValue].replace(key, with: change) {
            tableBytes -= key.count + replaced.valueBytes
        }
    }

    mutating func removeStored(_ key: RowKey) {
        assert(rows.rows.first.map { key.revision < $0.revision } ?? true, "row \(key.revision) is not in the file")
        operations += 1
        if let last = removedRows.last, key < last {
            // Keep the list sorted. A removal arrives out of order only if a second compaction starts, again from the
            // first row, before the next commit.
            var low = 0
            var high = removedRows.count
            while low < high {
                let middle = (low + high) / 2
                if removedRows[middle] < key { low = middle + 1 } else { high = middle }
            }
            if removedRows[low] != key { removedRows.insert(key, at: low) }
        } else if removedRows.last != key {
            removedRows.append(key)
        }
    }

    /// Whether the row is to be deleted from the file. O(log n).
    func removesStored(_ revision: Revision) -> Bool {
        let position = firstRemoved(from: revision)
        return position < removedRows.count && removedRows[position].revision == revision
    }

    func firstRemoved(from revision: Revision) -> Int {
        var low = 0
        var high = removedRows.count
        while low < high {
            let middle = (low + high) / 2
            if removedRows[middle].revision < revision { low = middle + 1 } else { high = middle }
        }
        assert(low == 0 || removedRows[low - 1].revision < revision, "removed rows do not ascend")
        return low
    }

    mutating func removeAll() {
        rows = RowBuffer()
        removedRows.removeAll(keepingCapacity: true)
        for i in tables.indices { tables[i].removeAll() }
        operations = 0
        tableBytes = 0
        hasSettings = false
        assert(isEmpty && byteCount == 0, "\(byteCount) bytes are left")
    }
}
