public import Base

/// A checksum over the effects of committed entries on the store, one for each window of the log. Members compare these
/// checksums to detect state divergence without reading their data: the same entries must have the same effects on
/// every member.
///
/// Window w holds the entries w·1000+1 … (w+1)·1000. Its hash is the CRC-32C of the rows that those entries added to
/// bucket `key`, in order, followed by the store's revision, compaction revision and number of keys, so that a
/// divergence in an earlier window remains visible. The other buckets prove nothing: leases depend on flags, and older
/// programs have left salts, permissions and the users' revision different between members. Where such a difference
/// changes what an entry does to keys, the rows show it.
///
/// The current window is stored in the backend, in the same commit as its entries. A member that does not have the
/// beginning of a window, because etcd has written the file in between or it received a snapshot, has no hash of that
/// window and starts with the next one. docs/internals/member.md.
public struct ApplyChecksum: Sendable, Equatable {
    /// The version of the checksum's definition. Members only compare checksums of the same version: a release that
    /// changes the effects of an entry must increase it.
    public static let version = 2
    /// Entries in a window.
    public static let window: UInt64 = 1000
    /// Number of finished windows that are kept.
    public static let remembered = 16

    /// A finished window.
    public struct Window: Sendable, Equatable {
        /// The last entry of it.
        public var index: LogIndex
        public var hash: UInt32

        public init(index: LogIndex, hash: UInt32) {
            self.index = index
            self.hash = hash
        }
    }

    public enum Comparison: Sendable, Equatable {
        /// Equal in all common windows, the last of which ends at this index.
        case agree(through: LogIndex)
        /// The first window in which the members differ ends at this index; the cause is in this window or before it.
        case differ(at: LogIndex)
        /// There is no common window.
        case unknown
    }

    /// Finished windows, ascending by index.
    public private(set) var finished: [Window] = []
    /// The number of the current window.
    private var number: UInt64 = 0
    /// Whether `crc` covers the current window from its beginning.
    private var isWhole = false
    private var crc = CRC32C()

    /// For a store that has applied no entries.
    public init() { isWhole = true }

    /// Continues after the entry at `index`.
    /// - Parameter stored: the result of `encoded` at that entry; otherwise the current window is skipped.
    package init(after index: LogIndex, stored: [UInt8]?) {
        let next = index.rawValue
        number = next / Self.window
        guard next % Self.window != 0 else {
            isWhole = true
            return
        }
        guard let stored, stored.count == 13, Int(stored[12]) == Self.version else { return }
        let bytes = stored.span.bytes
        guard bytes.bigEndian64(at: 0) == index.rawValue else { return }
        crc = CRC32C(UInt32(bigEndianBytes: stored[8..<12]))
        isWhole = true
    }

    /// The current window as of the entry at `index`: the index, then the checksum, big endian, then the version. Nil
    /// if its beginning is missing.
    package func encoded(at index: LogIndex) -> [UInt8]? {
        // A configuration change may already belong to the next window.
        guard isWhole, !endsBefore(index) else { return nil }
        var out: [UInt8] = []
        out.append(bigEndian: index.rawValue)
        out.append(bigEndian: crc.value)
        out.append(UInt8(Self.version))
        assert(
            index.rawValue % Self.window == 0 || ApplyChecksum(after: index, stored: out).crc == crc,
            "the window at entry \(index) cannot be read back")
        return out
    }

    mutating func add(_ bytes: RawSpan) { crc.update(bytes) }

    /// Whether the entry at `index` is in a later window than the current one.
    func endsBefore(_ index: LogIndex) -> Bool { (max(index.rawValue, 1) - 1) / Self.window != number }

    /// Ends the current window before the entry at `index`.
    /// - Parameter state: metrics of the store at the end of the window.
    mutating func close(before index: LogIndex, state: [Int64]) {
        precondition(endsBefore(index), "window \(number) ends before entry \(index), which belongs to it")
        for figure in state {
            var bytes: [UInt8] = []
            bytes.append(bigEndian: UInt64(bitPattern: figure))
            crc.update(bytes)
        }
        if isWhole {
            finished.append(Window(index: LogIndex((number + 1) * Self.window), hash: crc.value))
            if finished.count > Self.remembered { finished.removeFirst() }
        }
        assert(zip(finished, finished.dropFirst()).allSatisfy { $0.index < $1.index }, "windows do not ascend")
        let next = (index.rawValue - 1) / Self.window
        // Skipped windows contained only configuration changes, or were not applied on this member.
        isWhole = next == number + 1
        number = next
        crc = CRC32C()
    }

    /// Compares the finished windows of two members.
    public static func compare(_ a: [Window], _ b: [Window]) -> Comparison {
        var common: LogIndex?
        for window in a {
            guard let other = b.first(where: { $0.index == window.index }) else { continue }
            guard other.hash == window.hash else { return .differ(at: window.index) }
            common = window.index
        }
        return common.map { .agree(through: $0) } ?? .unknown
    }
}
