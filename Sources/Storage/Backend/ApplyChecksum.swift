public import Base

/// A checksum over the effects of committed entries on the store, one for each interval of the log. Members compare
/// these checksums to detect state divergence without reading their data: the same entries must have the same effects
/// on every member.
///
/// Interval i holds the entries i·1000+1 … (i+1)·1000. Its hash is the CRC-32C of the rows that those entries added to
/// bucket `key`, in order, followed by the store's revision, compaction revision and number of keys, so that a
/// divergence in an earlier interval remains visible. The other buckets are left out because they can differ between
/// healthy members: leases depend on flags, and older versions have left different salts, permissions and auth
/// revisions. Where such a difference changes what an entry does to keys, the rows show it.
///
/// The state of the current interval is stored in the backend, in the same commit as its entries. A member that lacks
/// the beginning of an interval, because etcd has written the file in between or the member received a snapshot, has no
/// hash of that interval and starts with the next one. See docs/internals/member.md.
public struct ApplyChecksum: Sendable, Equatable {
    /// The version of the checksum's definition. Members only compare checksums of the same version: a release that
    /// changes the effects of an entry must increase it.
    public static let version = 2
    /// The number of log entries in one checksum interval.
    public static let intervalLength: UInt64 = 1000
    /// The number of finished intervals whose checksums are kept.
    public static let remembered = 16

    /// The checksum of one finished interval of the log.
    public struct Interval: Sendable, Equatable {
        /// The index of the interval's last entry.
        public var index: LogIndex
        public var hash: UInt32

        public init(index: LogIndex, hash: UInt32) {
            self.index = index
            self.hash = hash
        }
    }

    public enum Comparison: Sendable, Equatable {
        /// The checksums are equal in all intervals that both members have. The last such interval ends at this index.
        case agree(through: LogIndex)
        /// The first interval in which the members differ ends at this index. The cause is in that interval or before
        /// it.
        case differ(at: LogIndex)
        /// The two members have no finished interval in common.
        case unknown
    }

    /// The checksums of the most recent finished intervals, ascending by index.
    public private(set) var finished: [Interval] = []
    /// The number of the current interval of `intervalLength` log entries, counted from 0.
    private var number: UInt64 = 0
    /// Whether `crc` covers the current interval of log entries from its first entry.
    private var isWhole = false
    private var crc = CRC32C()

    /// Creates the checksum of a store that has applied no entries.
    public init() { isWhole = true }

    /// Resumes the checksum after the entry at `index`.
    /// - Parameter stored: the result of `encoded(at:)` for that entry. With any other value, checksumming starts only
    ///   with the next interval of `intervalLength` entries.
    package init(after index: LogIndex, stored: [UInt8]?) {
        let next = index.rawValue
        number = next / Self.intervalLength
        guard next % Self.intervalLength != 0 else {
            isWhole = true
            return
        }
        guard let stored, stored.count == 13, Int(stored[12]) == Self.version else { return }
        let bytes = stored.span.bytes
        guard bytes.bigEndian64(at: 0) == index.rawValue else { return }
        crc = CRC32C(UInt32(bigEndianBytes: stored[8..<12]))
        isWhole = true
    }

    /// Encodes the running checksum as of the entry at `index`: the index and the CRC, both big endian, then `version`.
    /// Returns nil if the CRC does not cover the entry's interval of the log from its beginning.
    package func encoded(at index: LogIndex) -> [UInt8]? {
        // The entry at `index` may be a configuration change that lies after the interval of entries that `crc` covers.
        guard isWhole, !endsBefore(index) else { return nil }
        var out: [UInt8] = []
        out.append(bigEndian: index.rawValue)
        out.append(bigEndian: crc.value)
        out.append(UInt8(Self.version))
        assert(
            index.rawValue % Self.intervalLength == 0 || ApplyChecksum(after: index, stored: out).crc == crc,
            "the window at entry \(index) cannot be read back")
        return out
    }

    mutating func add(_ bytes: RawSpan) { crc.update(bytes) }

    /// Whether the entry at `index` is in a later interval than the current one.
    func endsBefore(_ index: LogIndex) -> Bool { (max(index.rawValue, 1) - 1) / Self.intervalLength != number }

    /// Ends the current interval before the entry at `index`.
    /// - Parameter state: the store's revisions and key count at the end of the interval.
    mutating func close(before index: LogIndex, state: [Int64]) {
        precondition(endsBefore(index), "window \(number) ends before entry \(index), which belongs to it")
        for figure in state {
            var bytes: [UInt8] = []
            bytes.append(bigEndian: UInt64(bitPattern: figure))
            crc.update(bytes)
        }
        if isWhole {
            finished.append(Interval(index: LogIndex((number + 1) * Self.intervalLength), hash: crc.value))
            if finished.count > Self.remembered { finished.removeFirst() }
        }
        assert(zip(finished, finished.dropFirst()).allSatisfy { $0.index < $1.index }, "windows do not ascend")
        let next = (index.rawValue - 1) / Self.intervalLength
        // The next interval of log entries gets no checksum if intervals were skipped. A skipped interval contained
        // only configuration changes, or was not applied on this member.
        isWhole = next == number + 1
        number = next
        crc = CRC32C()
    }

    /// Compares the checksums of two members' finished intervals.
    public static func compare(_ a: [Interval], _ b: [Interval]) -> Comparison {
        var common: LogIndex?
        for interval in a {
            guard let other = b.first(where: { $0.index == interval.index }) else { continue }
            guard other.hash == interval.hash else { return .differ(at: interval.index) }
            common = interval.index
        }
        return common.map { .agree(through: $0) } ?? .unknown
    }
}
