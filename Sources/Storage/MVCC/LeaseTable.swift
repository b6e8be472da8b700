public import Base
package import MartletEtcdProto

/// A lease as stored in bucket `lease`.
public struct LeaseRecord: Sendable, Equatable {
    public var id: LeaseID
    /// The lease's time to live in seconds, as granted.
    public var timeToLive: Int64
    /// The seconds that remained at the last lease checkpoint, or 0 if there was none.
    public var remaining: Int64

    public init(id: LeaseID, timeToLive: Int64, remaining: Int64 = 0) {
        self.id = id
        self.timeToLive = timeToLive
        self.remaining = remaining
    }

    package init(decoding bytes: [UInt8]) throws(WireError) {
        let message = try WireMessage(bytes)
        self.init(
            id: LeaseID(try message.signed(1)), timeToLive: try message.signed(2), remaining: try message.signed(3))
    }

    var encoded: [UInt8] {
        var out: [UInt8] = []
        for (field, value) in [(1, id.rawValue), (2, timeToLive), (3, remaining)] where value != 0 {
            Wire.appendVarintField(field, UInt64(bitPattern: value), to: &out)
        }
        assert((try? LeaseRecord(decoding: out)) == self, "the record of lease \(id) cannot be read back")
        return out
    }

    /// Returns the key of a lease's record in bucket `lease`.
    static func key(of id: LeaseID) -> [UInt8] {
        var key: [UInt8] = []
        key.append(bigEndian: UInt64(bitPattern: id.rawValue))
        return key
    }
}

/// The leases and the keys attached to them.
///
/// Invariants: a key is attached to at most one lease, and `leaseOfKey` maps k to l exactly when `attached` has k of l.
struct LeaseTable: Sendable {
    /// The number of dictionaries that `leaseOfKey` is split into. A dictionary grows by rehashing all of its keys,
    /// which for millions would stop raft for a second.
    private static let shards: Int = 256
    private static let manyVisits: Int = 64
    private static let coversOfLease: Int = 8

    private(set) var records: [LeaseID: LeaseRecord] = [:]
    private(set) var attached: AttachedKeys = AttachedKeys()
    private var leaseOfKey: [[[UInt8]: LeaseID]] = Array(repeating: [:], count: shards)
    /// A cache for `areKeys`: for each lease with keys in many ranges, the lists of ranges (such as users' permissions)
    /// that are known to contain all of its keys.
    private var covers: [LeaseID: [[KeyRange]]] = [:]
    /// The number of keys that `areKeys` has looked at so far.
    private(set) var visitedKeys: Int = 0

    subscript(id: LeaseID) -> LeaseRecord? {
        get { records[id] }
        set {
            precondition(newValue.map { $0.id == id } ?? true, "the record of another lease is stored for \(id)")
            records[id] = newValue
            if newValue == nil { covers[id] = nil }
        }
    }

    /// Whether every key of a lease lies in one of `ranges`. It visits at most one key in each range.
    mutating func areKeys(of id: LeaseID, within ranges: [KeyRange]) -> Bool {
        if covers[id]?.contains(ranges) == true { return true }
        var start: [UInt8]? = []
        let before: Int = visitedKeys
        while let from = start, let key = attached.first(of: id, from: from) {
            visitedKeys += 1
            guard let range = Self.range(holding: key, in: ranges) else { return false }
            start = range.end
        }
        if visitedKeys - before >= Self.manyVisits {
            covers[id] = (covers[id] ?? []).suffix(Self.coversOfLease - 1) + [ranges]
        }
        return true
    }

    private static func range(holding key: [UInt8], in ranges: [KeyRange]) -> KeyRange? {
        let begun: Int = partitionPoint(of: ranges) { !precedes(key, $0.start) }
        return begun > 0 && ranges[begun - 1].contains(key[...]) ? ranges[begun - 1] : nil
    }

    /// All lease records, ascending by ID. O(n log n).
    var sorted: [LeaseRecord] { records.values.sorted { $0.id < $1.id } }

    mutating func attach(_ key: [UInt8], to id: LeaseID) {
        if !covers.isEmpty { covers[id]?.removeAll { Self.range(holding: key, in: $0) == nil } }
        let shard: Int = Self.shard(of: key)
        guard let place = leaseOfKey[shard].index(forKey: key) else {
            leaseOfKey[shard][key] = id
            return attached.insert(key, of: id)
        }
        // Reuse the stored key, so that `leaseOfKey` and `attached` share its bytes.
        let (kept, former): ([UInt8], LeaseID) = leaseOfKey[shard][place]
        if former == id { return }
        leaseOfKey[shard].values[place] = id
        attached.remove(kept, of: former)
        attached.insert(kept, of: id)
    }

    func lease(of key: [UInt8]) -> LeaseID? { leaseOfKey[Self.shard(of: key)][key] }

    mutating func detach(_ key: [UInt8]) {
        if let id = leaseOfKey[Self.shard(of: key)].removeValue(forKey: key) { attached.remove(key, of: id) }
    }

    /// Records the lease of `key` while the backend's rows are read at start-up. Pass ``LeaseID/none`` for a key
    /// without a lease. Call ``finishRestoring(from:)`` after the last row.
    mutating func restore(_ key: [UInt8], of id: LeaseID) {
        leaseOfKey[Self.shard(of: key)][key] = id == .none ? nil : id
    }

    /// Builds `attached` from the restored keys. They are inserted in the order of the index, because the order of the
    /// rows would cause cache misses.
    mutating func finishRestoring(from index: KeyIndex) {
        let first: [UInt8] = []
        let last: [UInt8] = [0]
        index.forEachRun(from: first.span.bytes, to: last.span.bytes) { leaf, slots in
            for slot in slots where index.leaves[leaf].records[slot].hasLease {
                let key: [UInt8] = Array(index.leaves[leaf].keys.key(at: slot))
                let table: [[UInt8]: LeaseID] = leaseOfKey[Self.shard(of: key)]
                if let place = table.index(forKey: key) { attached.insert(table[place].key, of: table[place].value) }
            }
            return true
        }
    }

    private static func shard(of key: [UInt8]) -> Int { Int(CRC32C.checksum(key)) % shards }
}
