internal import MartletMVCC

/// The keys that a user may read and write: the union of its roles' permissions.
struct Rights: Sendable {
    /// Whether the user has the role `root`, which permits everything.
    var isRoot = false
    private(set) var reads: KeyRangeSet = KeyRangeSet()
    private(set) var writes: KeyRangeSet = KeyRangeSet()
    /// The permitted ranges again, in trees shaped like etcd's. They are consulted only for a requested range whose end
    /// precedes its start.
    private var readTree = PermissionTree([])
    private var writeTree = PermissionTree([])

    init() {}

    init(isRoot: Bool, permissions: [Permission]) {
        self.isRoot = isRoot
        func ranges(_ isCounted: (Permission) -> Bool) -> [KeyRange] {
            permissions.filter(isCounted).map { KeyRange(key: $0.key, rangeEnd: $0.rangeEnd) }
        }
        let readable = ranges(\.kind.allowsReads)
        let writable = ranges(\.kind.allowsWrites)
        reads = KeyRangeSet(readable)
        writes = KeyRangeSet(writable)
        readTree = PermissionTree(readable)
        writeTree = PermissionTree(writable)
    }

    func mayRead(_ range: KeyRange) -> Bool { isRoot || reads.covers(range) && !readTree.refuses(range) }
    func mayWrite(_ range: KeyRange) -> Bool { isRoot || writes.covers(range) && !writeTree.refuses(range) }
    func mayRead(key: ArraySlice<UInt8>) -> Bool { isRoot || reads.contains(key) }
    func mayWrite(key: ArraySlice<UInt8>) -> Bool { isRoot || writes.contains(key) }
}
