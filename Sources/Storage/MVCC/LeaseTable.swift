public import Base
internal import MartletEtcdProto

/// A lease as stored in bucket `lease`.
public struct LeaseRecord: Sendable, Equatable {
    public var id: LeaseID
    /// Seconds granted.
    public var timeToLive: Int64
    /// Remaining seconds at the last checkpoint; 0 if there was none.
    public var remaining: Int64

    public init(id: LeaseID, timeToLive: Int64, remaining: Int64 = 0) {
        self.id = id
        self.timeToLive = timeToLive
        self.remaining = remaining
    }

    init(decoding bytes: [UInt8]) throws(WireError) {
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

    /// Its key in bucket `lease`.
    static func key(of id: LeaseID) -> [UInt8] {
        var key: [UInt8] = []
        key.append(bigEndian: UInt64(bitPattern: id.rawValue))
        return key
    }
}

/// The leases and the keys attached to them.
///
/// Invariants: a key is attached to at most one lease, and `leaseOfKey[k] == l` exactly when `keysOfLease[l]` has k.
struct LeaseTable: Sendable {
    private(set) var records: [LeaseID: LeaseRecord] = [:]
    private var keysOfLease: [LeaseID: Set<[UInt8]>] = [:]
    private var leaseOfKey: [[UInt8]: LeaseID] = [:]
    /// For leases with many keys: lists of ranges that are known to hold them all, such as users' permissions.
    private var covers: [LeaseID: [[KeyRange]]] = [:]

    private static let manyKeys = 64
    private static let coversOfLease = 8

    subscript(id: LeaseID) -> LeaseRecord? {
        get { records[id] }
        set {
            precondition(newValue.map { $0.id == id } ?? true, "the record of another lease is stored for \(id)")
            records[id] = newValue
        }
    }

    func lease(of key: [UInt8]) -> LeaseID? { leaseOfKey[key] }

    /// Whether no key is attached to any lease.
    var isEmptyOfKeys: Bool {
        assert(leaseOfKey.isEmpty == keysOfLease.isEmpty, "\(leaseOfKey.count) keys, \(keysOfLease.count) leases")
        return leaseOfKey.isEmpty
    }

    /// The keys attached to a lease, ascending. O(n log n).
    func keys(of id: LeaseID) -> [[UInt8]] { (keysOfLease[id] ?? []).sorted(by: precedes) }

    func unsortedKeys(of id: LeaseID) -> Set<[UInt8]> { keysOfLease[id] ?? [] }

    mutating func areKeys(of id: LeaseID, within ranges: [KeyRange]) -> Bool {
        guard let keys = keysOfLease[id], covers[id]?.contains(ranges) != true else { return true }
        guard keys.allSatisfy({ Self.holds(ranges, $0) }) else { return false }
        if keys.count >= Self.manyKeys { covers[id] = (covers[id] ?? []).suffix(Self.coversOfLease - 1) + [ranges] }
        return true
    }

    private static func holds(_ ranges: [KeyRange], _ key: [UInt8]) -> Bool {
        var (low, high) = (0, ranges.count)
        while low < high {
            let middle = (low + high) / 2
            if precedes(key, ranges[middle].start) { high = middle } else { low = middle + 1 }
        }
        return low > 0 && ranges[low - 1].contains(key[...])
    }

    /// Removes a lease and detaches its keys. O(keys).
    /// - Returns: the keys, in any order.
    mutating func remove(_ id: LeaseID) -> Set<[UInt8]> {
        records[id] = nil
        covers[id] = nil
        let keys = keysOfLease.removeValue(forKey: id) ?? []
        assert(keys.allSatisfy { leaseOfKey[$0] == id }, "a key of lease \(id) is attached to another one")
        for key in keys { leaseOfKey[key] = nil }
        return keys
    }

    /// Ascending by ID. O(n log n).
    var sorted: [LeaseRecord] { records.values.sorted { $0.id < $1.id } }

    mutating func attach(_ key: [UInt8], to id: LeaseID) {
        detach(key)
        leaseOfKey[key] = id
        keysOfLease[id, default: []].insert(key)
        if !covers.isEmpty { covers[id]?.removeAll { !Self.holds($0, key) } }
    }

    mutating func detach(_ key: [UInt8]) {
        guard let id = leaseOfKey.removeValue(forKey: key) else { return }
        let removed = keysOfLease[id]?.remove(key)
        precondition(removed != nil, "a key of lease \(id) is not in its list")
        if keysOfLease[id]?.isEmpty == true { keysOfLease[id] = nil }
    }
}
