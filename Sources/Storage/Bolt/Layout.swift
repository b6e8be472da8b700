/// Sizes and flags of the file format; see docs/formats/bolt.md.
enum Layout {
    static let pageHeader = 16
    static let element = 16
    static let bucketHeader = 16

    static let branchFlag: UInt16 = 0x01
    static let leafFlag: UInt16 = 0x02
    static let metaFlag: UInt16 = 0x04
    static let freelistFlag: UInt16 = 0x10
    /// The flag of a leaf element whose value is a bucket.
    static let bucketFlag: UInt32 = 0x01

    static let maxKeyCount = 32768
    static let maxValueCount = (1 << 31) - 2

    /// The first page that is not a meta page.
    static let firstPage: UInt64 = 2
    /// The freelist's page id in the meta page when none is stored.
    static let noFreelist = UInt64.max

    static let pageSizes = 1024...65536

    /// The limit on the levels of pages and nested buckets below the root. With two children per page, 48 levels hold
    /// 2^48 pages, so a tree that exceeds the limit has a cycle.
    static let maxDepth = 64

    static func isPageSize(_ size: Int) -> Bool { pageSizes.contains(size) && size & (size - 1) == 0 }

    /// A bucket whose items take at most this many bytes as a page is stored inline in its parent.
    static func maxInlineCount(pageSize: Int) -> Int { pageSize / 4 }
}

/// Computes the 64-bit FNV-1a hash, which is the checksum of the meta pages.
func fnv1a(_ bytes: some Sequence<UInt8>) -> UInt64 {
    var hash: UInt64 = 0xCBF2_9CE4_8422_2325
    for byte in bytes { hash = (hash ^ UInt64(byte)) &* 0x0000_0100_0000_01B3 }
    return hash
}
