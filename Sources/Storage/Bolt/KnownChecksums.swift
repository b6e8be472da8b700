internal import Synchronization

/// The checksum that each page had when the file was opened, or when the page was last written. `open` and the commits
/// call `record`, and whoever verifies a page calls `contradicts`. Any thread may use it.
///
/// These checksums reveal what a page's trailer cannot: damage to a page that bbolt wrote, and a lost write, which
/// leaves an older page with a valid trailer. They take 4 bytes of memory for each page of the file.
final class KnownChecksums: Sendable {
    /// The table grows in blocks of this many pages, so that readers never wait for a copy of the whole table.
    private static let blockPages: Int = 4096
    /// The entry of a page whose checksum has not been recorded.
    private static let unknown: UInt32 = 0

    private let blocks: Mutex<[[UInt32]]> = Mutex([])

    func record(_ checksum: UInt64, of page: UInt64) {
        let (block, index): (Int, Int) = Int(page).quotientAndRemainder(dividingBy: Self.blockPages)
        blocks.withLock { blocks in
            while blocks.count <= block { blocks.append(Array(repeating: Self.unknown, count: Self.blockPages)) }
            blocks[block][index] = Self.entry(for: checksum)
        }
    }

    /// Whether another checksum than this one has been recorded for the page.
    func contradicts(_ checksum: UInt64, of page: UInt64) -> Bool {
        let (block, index): (Int, Int) = Int(page).quotientAndRemainder(dividingBy: Self.blockPages)
        let recorded: UInt32 = blocks.withLock { block < $0.count ? $0[block][index] : Self.unknown }
        return recorded != Self.unknown && recorded != Self.entry(for: checksum)
    }

    private static func entry(for checksum: UInt64) -> UInt32 { max(1, UInt32(truncatingIfNeeded: checksum)) }
}
