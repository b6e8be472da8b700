import MartletBolt
import PlatformSim

/// The bytes of a database file, with the changes that other writers make to it. The offsets and the checksums are
/// those of docs/formats/bolt.md.
struct FileImage {
    static let pageSize: Int = 1024

    var bytes: [UInt8]

    /// Takes a snapshot of the database, in which the unused pages are zeros.
    init(snapshotOf database: Database) throws {
        let copy = try database.beginCopy()
        bytes = try copy.read(at: 0, count: Int(copy.size))
    }

    init(_ bytes: [UInt8]) { self.bytes = bytes }

    /// The same file as bbolt would have written it.
    var ofBbolt: FileImage { FileImage(CorruptionTests.unsealed(bytes, pageSize: Self.pageSize)) }

    /// Whether the newest meta page says that all pages store a checksum.
    var isChecksummed: Bool { bytes[newestMeta + 96] & 1 != 0 }
    /// Whether the newest meta page has a sum of the checksums.
    var hasSum: Bool { bytes[newestMeta + 96] & 2 != 0 }

    private var newestMeta: Int { number(at: 64) >= number(at: Self.pageSize + 64) ? 0 : Self.pageSize }

    func open(on disk: SimDisk = SimDisk()) throws -> Database {
        try disk.install(bytes, at: "db")
        return try Database.open("db", on: disk, options: smallOptions())
    }

    /// Rewrites the meta pages as Martlet 0.6.0 writes them: with the given flag, and without a sum.
    mutating func dropSum(isChecksummed: Bool) {
        for meta in [0, Self.pageSize] {
            let fields = [0x4D74_656C_7472_614D, number(at: meta + 64), isChecksummed ? 1 : 0]
            for (index, field) in fields.enumerated() { put(field, at: meta + 80 + 8 * index) }
            let hash = bytes[meta + 80..<meta + 112].reduce(0xCBF2_9CE4_8422_2325 as UInt64) {
                ($0 ^ UInt64($1)) &* 0x100_0000_01B3
            }
            put(hash, at: meta + 112)
        }
    }

    /// The byte ranges of a snapshot's leaves that end with a value, including their overflow pages.
    var leaves: [Range<Int>] {
        var found: [Range<Int>] = []
        var start = 2 * Self.pageSize
        while start < bytes.count {
            let end = start + (1 + Int(number(at: start + 12, width: 4))) * Self.pageSize
            if bytes[start + 8] == 2, bytes[start + 10] > 0, bytes[lastElement(at: start)] == 0 {
                found.append(start..<end)
            }
            start = end
        }
        return found
    }

    /// Lengthens the last value of a leaf up to the leaf's last byte, as only bbolt does. The value then ends with the
    /// mark of a checksum and 8 more bytes.
    /// - Parameter forgesChecksum: whether those 8 bytes are the right checksum of the page.
    /// - Returns: the key and its new value.
    @discardableResult
    mutating func fill(_ leaf: Range<Int>, forgesChecksum: Bool = false) -> (key: [UInt8], value: [UInt8]) {
        let element = lastElement(at: leaf.lowerBound)
        let key = element + Int(number(at: element + 4, width: 4))
        let value = key + Int(number(at: element + 8, width: 4))
        put(UInt64(leaf.upperBound - value), at: element + 12, width: 4)
        bytes.replaceSubrange(leaf.suffix(16), with: "martlet1.example".utf8)
        if forgesChecksum { put(checksum(of: leaf.dropLast(8)), at: leaf.upperBound - 8) }
        return (Array(bytes[key..<value]), Array(bytes[value..<leaf.upperBound]))
    }

    private func lastElement(at page: Int) -> Int { page + 16 * Int(number(at: page + 10, width: 2)) }

    private func checksum(of range: Range<Int>) -> UInt64 {
        let prime: UInt64 = 0x9E37_79B9_7F4A_7C15
        var lanes: [UInt64] = [
            0x243F_6A88_85A3_08D3, 0x1319_8A2E_0370_7344, 0xA409_3822_299F_31D0, UInt64(range.count),
        ]
        for word in 0..<range.count / 8 {
            let lane = word < range.count / 32 * 4 ? word % 4 : 0
            let product = (lanes[lane] ^ number(at: range.lowerBound + 8 * word)) &* prime
            lanes[lane] = product << 29 | product >> 35
        }
        let sum = lanes.dropFirst().reduce(lanes[0]) { ($0 ^ $0 >> 32 ^ $1) &* prime }
        return sum ^ sum >> 29
    }

    private func number(at offset: Int, width: Int = 8) -> UInt64 {
        bytes[offset..<offset + width].reversed().reduce(0) { $0 << 8 | UInt64($1) }
    }

    private mutating func put(_ number: UInt64, at offset: Int, width: Int = 8) {
        for index in 0..<width { bytes[offset + index] = UInt8(truncatingIfNeeded: number >> (8 * index)) }
    }
}
