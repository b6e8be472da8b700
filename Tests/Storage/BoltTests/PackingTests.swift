import Base
import MartletBolt
import Platform
import PlatformSim
import Testing

/// Rows of about a page share overflow pages, so that they waste little of the file.
@Suite struct PackingTests {
    private struct Store {
        let database: Database
        /// The number and the size of each row.
        var rows: [(number: Int, bytes: Int)] = []
        var next = 0
        var largestSize = 0

        var liveBytes: Int { rows.reduce(0) { $0 + $1.bytes + 24 } }

        init() throws {
            database = try Database.open("db", on: SimDisk(), options: smallOptions())
        }

        mutating func append(_ sizes: [Int]) throws {
            var run = SortedRun()
            for size in sizes {
                run.append(key: UInt64(next).bigEndianBytes, value: [UInt8](repeating: UInt8(next & 255), count: size))
                rows.append((next, size))
                next += 1
            }
            let tx = try database.beginWrite()
            try tx.createBucketIfMissing(bytes("key"))
            try tx.putSorted(run, in: bytes("key"))
            try tx.commit()
            largestSize = max(largestSize, Int(database.statistics.size))
        }

        mutating func delete(percent: Int, below end: Int = .max, _ random: inout SeededGenerator) throws {
            var run = SortedRun()
            rows.removeAll { row in
                guard row.number < end, random.next(below: 100) < percent else { return false }
                run.append(key: UInt64(row.number).bigEndianBytes)
                return true
            }
            let tx = try database.beginWrite()
            try tx.deleteSorted(run, in: bytes("key"))
            try tx.commit()
        }

        func settle() throws {
            for _ in 0..<200 where database.statistics.hasReclaimWork { try database.beginWrite().commit() }
            #expect(!database.statistics.hasReclaimWork)
        }
    }

    static let sizes = [1_050...1_050, 1_400...1_400, 2_110...2_110, 4_200...4_200, 8_300...8_300, 1_000...6_000]

    @Test(arguments: sizes, [1, 200]) func appendedRowsFillTheirPages(sizes: ClosedRange<Int>, batch: Int) throws {
        var random = SeededGenerator(seed: 1)
        var store = try Store()
        for _ in 0..<600 / batch { try store.append((0..<batch).map { _ in .random(in: sizes, using: &random) }) }
        let ratio = Double(store.database.statistics.bytesInUse) / Double(store.liveBytes)
        #expect(ratio < 1.2)
        #expect(try store.database.check() == [])
    }

    @Test func aSmallRowDoesNotJoinAHugeOne() throws {
        var store = try Store()
        try store.append([100, 1_000_000, 100, 100, 1_000_000, 100])
        var run = SortedRun()
        for number: UInt64 in [0, 2, 3, 5] { run.append(key: number.bigEndianBytes) }
        let tx = try store.database.beginWrite()
        try tx.deleteSorted(run, in: bytes("key"))
        #expect(try tx.commit().pagesWritten < 10)
    }

    @Test(arguments: [50, 67]) func longLeavesMoveAlthoughOnlySinglePagesWereFreed(percent: Int) throws {
        var random = SeededGenerator(seed: 3)
        var store = try Store()
        for _ in 0..<10 { try store.append(Array(repeating: 3_900, count: 200)) }
        for _ in 0..<10 { try store.append(Array(repeating: 2_110, count: 200)) }
        try store.delete(percent: percent, below: 2_000, &random)
        try store.settle()
        let figures = store.database.statistics
        #expect(Double(figures.size) < Double(figures.bytesInUse) * 1.2, "\(figures)")
        #expect(try store.database.check() == [])
    }

    /// Leaves of several pages need consecutive free pages, which random deletes do not leave. The vacuum must also
    /// come to an end where joining leaves cannot fill them.
    @Test(arguments: sizes) func randomDeletesDoNotFragmentTheFile(sizes: ClosedRange<Int>) throws {
        var random = SeededGenerator(seed: 2)
        var store = try Store()
        var mostLive = 0
        for _ in 0..<12 {
            for _ in 0..<4 { try store.append((0..<150).map { _ in .random(in: sizes, using: &random) }) }
            mostLive = max(mostLive, store.liveBytes)
            try store.delete(percent: 30, &random)
        }
        let peak = Double(store.largestSize) / Double(mostLive)
        try store.delete(percent: 70, &random)
        try store.settle()
        let settled = Double(store.database.statistics.size) / Double(store.liveBytes)
        // A commit that deletes from every leaf needs a second place for each.
        #expect(peak < 2.5)
        #expect(settled < 1.5)
        #expect(try store.database.check() == [])
    }
}
