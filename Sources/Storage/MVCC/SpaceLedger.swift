internal import Base
internal import MartletEtcdProto
package import MartletTenancy

/// Counts how many bytes of the store's rows each key prefix uses, and how many bytes a compaction would free. The sums
/// are derived by scanning the rows (``KeyValueStore/scanRows(limit:isFetched:)``), so all members arrive at the same
/// ones. The backend stores only each prefix's mark: the baseline from which its growth counts.
package struct SpaceLedger: Sendable {
    /// The space that the rows of one key prefix use, including their history.
    package struct Account: Sendable, Equatable {
        package var bytes: Int = 0
        /// The baseline from which the prefix's growth counts: the lowest value of `bytes` since the store reached its
        /// quota (``SpaceLedger/mark(above:of:)``).
        var lowest: Int = 0
        /// The lowest value of `bytes` since all rows of the store were first counted.
        var scanned: Int = 0

        package var growth: Int { bytes - lowest }

        mutating func add(_ change: Int) {
            bytes += change
            assert(bytes >= 0, "a row is removed that was not counted")
            lowest = min(lowest, bytes)
            scanned = min(scanned, bytes)
        }
    }

    /// The number of a key's path components that form its prefix. Two identify a kind of Kubernetes object, such as
    /// `/registry/pods/`.
    private static let levels: Int = 2
    private static let longestPrefix: Int = 256
    /// The maximum number of prefixes with an account of their own. Further prefixes share one account, so that clients
    /// who invent prefixes cost no memory.
    package static let accountLimit: Int = 4096

    private(set) var accounts: [[UInt8]: Account] = [:]
    private(set) var others: Account = Account()
    /// The bytes that compactions would free, in steps that ascend by revision. A compaction at a step's `revision`
    /// frees `bytes` more than a compaction at the step before.
    private var history: [(revision: Int64, bytes: Int)] = []
    /// The bytes of the tombstones at the newest revision. Only a compaction at a later revision frees them.
    private var tombstones: (revision: Int64, bytes: Int) = (0, 0)
    /// The bytes that each key prefix has added, grouped by when they were added. The outer dictionary's key is the
    /// rows' revision minus `start`, rounded.
    private(set) var additions: [Int64: [[UInt8]?: Int]] = [:]
    /// The store's revision when the scan of its rows began.
    var start: Int64?
    /// The counted rows, in order, whose predecessor (the key's `former` row) has not been measured yet. That size is
    /// added to `history`, because a compaction can free it.
    var unmeasured: ArraySlice<(revision: Int64, former: Revision?, tombstone: Int)> = []
    private let stepBytes: Int
    /// The prefixes that get an account of their own however many others there are.
    private let tenantPrefixes: Set<[UInt8]>
    /// The first row that is not counted yet.
    var next: Revision = .zero
    /// Whether the counting of rows has caught up with the newest row at least once. From then on it lags by at most
    /// one call of `scanRows`.
    package private(set) var isComplete: Bool = false
    package private(set) var bytes: Int = 0
    /// Whether the baselines from which ``Account/growth`` counts have been set, as they are when the store reaches its
    /// quota.
    package var isMarked: Bool = false

    /// Creates the space accounting for a store whose rows have not been counted yet.
    /// - Parameters:
    ///   - stepBytes: the granularity, in bytes, with which ``compaction(freeing:through:)`` chooses a revision.
    ///   - tenants: the store's tenants.
    package init(stepBytes: Int, tenants: TenantTable = TenantTable()) {
        self.stepBytes = stepBytes
        tenantPrefixes = Set(tenants.tenants.map(\.prefix))
    }

    // MARK: Prefixes

    /// Returns the first two path components of a key, or its only one, with the trailing `/`. The result is empty for
    /// a key without components. A `/` at the start of the key does not end a component.
    package static func prefix(of key: RawSpan) -> [UInt8] {
        var length = 0
        var found = 0
        for index in stride(from: 1, to: min(key.byteCount, longestPrefix), by: 1)
        where key.byte(index) == UInt8(ascii: "/") {
            length = index + 1
            found += 1
            if found == levels { break }
        }
        return key.extracting(0..<length).array
    }

    package func account(of prefix: [UInt8]) -> Account {
        accounts[prefix] ?? (tenantPrefixes.contains(prefix) ? Account() : others)
    }

    /// Sets each key prefix's baseline, so that its growth counts from the point where the store reached its quota.
    /// Bytes that are already above the quota count as growth of the prefixes that added the newest rows. O(prefixes).
    /// - Parameters:
    ///   - excess: the bytes in use above the quota.
    ///   - used: all bytes in use.
    package mutating func mark(above excess: Int, of used: Int) {
        changeAll { $0.lowest = $0.bytes }
        var left: Double = Double(bytes) * Double(excess) / Double(max(used, 1))
        for (_, added) in additions.sorted(by: { $0.key > $1.key }) where left > 0 {
            let sum = Double(added.values.reduce(0, +))
            for (prefix, count) in added {
                func charge(_ account: inout Account) {
                    account.lowest = max(0, account.lowest - Int(Double(count) * min(1, left / sum)))
                    account.scanned = min(account.scanned, account.lowest)
                }
                if prefix == nil { charge(&others) }
                if let prefix, let place = accounts.index(forKey: prefix) { charge(&accounts.values[place]) }
            }
            left -= sum
        }
        isMarked = true
    }

    /// The baseline from which each key prefix's growth counts, encoded for the backend. Format:
    /// docs/formats/backend.md. O(prefixes).
    package var encodedMarks: [UInt8] {
        var record: [UInt8] = []
        Wire.appendVarintField(2, UInt64(others.lowest), to: &record)
        for (prefix, account) in accounts.sorted(by: { $0.key.lexicographicallyPrecedes($1.key) }) {
            Wire.appendBytesField(1, prefix, to: &record)
            Wire.appendVarintField(2, UInt64(account.lowest), to: &record)
        }
        return record
    }

    /// Replaces the baselines from which the prefixes' growth counts with those in `record`, a stored `encodedMarks`.
    /// Does nothing if the stored baselines imply too much growth.
    /// - Parameter limit: the most that all prefixes together can have grown since the baselines were set.
    package mutating func restoreMarks(from record: [UInt8], limit: Int) {
        var cursor = WireCursor(record.indices)
        var prefix: [UInt8]?
        var marks: [[UInt8]?: Int] = [:]
        while let (_, value) = try? cursor.next(in: record.span) {
            if case .bytes(let range) = value { prefix = Array(record[range]) }
            if case .varint(let lowest) = value { marks[prefix] = Int(clamping: lowest) }
        }
        func marked(_ account: Account, _ prefix: [UInt8]?) -> Account {
            let lowest: Int = min(account.bytes, marks[prefix] ?? 0)
            return Account(bytes: account.bytes, lowest: lowest, scanned: lowest)
        }
        guard accounts.reduce(marked(others, nil).growth, { $0 + marked($1.value, $1.key).growth }) <= limit else {
            return
        }
        others = marked(others, nil)
        for (prefix, account) in accounts { accounts[prefix] = marked(account, prefix) }
    }

    /// Records that all rows up to the newest have been counted.
    mutating func complete() {
        if !isComplete { changeAll { $0.scanned = $0.bytes } }
        isComplete = true
    }

    private mutating func changeAll(_ change: (inout Account) -> Void) {
        change(&others)
        for place in accounts.values.indices { change(&accounts.values[place]) }
    }

    /// Counts a row whose bytes have been in the store since `revision`.
    mutating func add(_ count: Int, to prefix: [UInt8], since revision: Int64) {
        add(count, to: prefix)
        // Round the revision's distance from `start` to five significant bits. That keeps `additions` small however
        // many revisions there are.
        let distance: Int64 = revision - (start ?? 0)
        let dropped: Int = max(0, 59 - distance.magnitude.leadingZeroBitCount)
        let name: [UInt8]? = accounts[prefix] == nil ? nil : prefix
        additions[(distance >> dropped) << dropped, default: [:]][name, default: 0] += count
    }

    /// Charges a row to the account of `prefix`.
    /// - Parameter change: the bytes of the row, negative for a row that is removed.
    mutating func add(_ change: Int, to prefix: [UInt8]) {
        bytes += change
        if let place = accounts.index(forKey: prefix) {
            accounts.values[place].add(change)
            guard accounts.values[place].bytes == 0 else { return }
            accounts.remove(at: place)
            for step in additions.values.indices { additions.values[step][prefix] = nil }
        } else if others.bytes == 0 && accounts.count < Self.accountLimit || tenantPrefixes.contains(prefix) {
            // Start tracking this prefix separately only if `others`, the total of all untracked prefixes, is zero.
            // Otherwise some of this prefix's rows may already be counted there.
            accounts[prefix] = Account(bytes: change)
        } else {
            others.add(change)
        }
    }

    // MARK: History

    /// Records that a row at `revision` has replaced a row of `count` bytes, which a compaction can then free.
    /// - Parameter tombstone: the new row's own bytes if it is a tombstone, otherwise 0.
    mutating func addRow(at revision: Int64, replacing count: Int, tombstone: Int) {
        let passed: Int = tombstones.revision < revision ? tombstones.bytes : 0
        tombstones = (revision, tombstones.bytes - passed + tombstone)
        if count + passed > 0 { addHistory(count + passed, at: revision) }
    }

    private mutating func addHistory(_ count: Int, at revision: Int64) {
        if let last = history.last, last.bytes < stepBytes || last.revision == revision {
            history[history.count - 1] = (revision, last.bytes + count)
        } else {
            history.append((revision, count))
        }
    }

    mutating func dropHistory(through revision: Int64) {
        history.removeAll { $0.revision <= revision }
        if tombstones.revision < revision { tombstones.bytes = 0 }
    }

    /// Returns the oldest revision at which a compaction frees `wanted` bytes, and the bytes that it frees. If there is
    /// none, returns the revision that frees most. O(history / step).
    /// - Parameter newest: the last revision that may be compacted.
    package func compaction(freeing wanted: Int, through newest: Int64) -> (revision: Int64, bytes: Int)? {
        var found: (revision: Int64, bytes: Int)?
        for step in history where step.revision <= newest && found?.bytes ?? 0 < wanted {
            found = (step.revision, (found?.bytes ?? 0) + step.bytes)
        }
        return found
    }
}
