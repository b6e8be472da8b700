import Base
import MartletBolt
import Platform
import PlatformSim
import Testing

/// The pages that bbolt wrote are protected from the first open on, and a backfill gives each its own checksum.
@Suite struct BackfillTests {
    private static let pageSize: Int = FileImage.pageSize
    private static let stepBytes: Int = 4 * pageSize
    private static let name: [UInt8] = bytes("b")

    /// Returns a file with one bucket, whose leaves hold two values each.
    private func image(values: Int) throws -> FileImage {
        let database = try Database.open("db", on: SimDisk(), options: smallOptions(pageSize: Self.pageSize))
        let transaction = try database.beginWrite()
        let bucket = try transaction.createBucket(Self.name)
        for number in 0..<values {
            try bucket.put([UInt8(number >> 8), UInt8(number & 255)], [UInt8](repeating: 7, count: 470))
        }
        try transaction.commit()
        return try FileImage(snapshotOf: database)
    }

    @discardableResult private func step(_ database: Database) throws -> CommitStatistics {
        let transaction = try database.beginWrite()
        transaction.backfillBytes = Self.stepBytes
        return try transaction.commit()
    }

    private func finish(_ database: Database) throws {
        for _ in 0..<500 where database.statistics.pagesWithoutChecksum > 0 { try step(database) }
        #expect(database.statistics.pagesWithoutChecksum == 0)
        #expect(try database.check() == [])
    }

    @Test(arguments: 1...(isSoak ? 300 : 6) as ClosedRange<UInt64>)
    func itEndsBesideOtherChangesAndRestarts(seed: UInt64) throws {
        var options = smallOptions(pageSize: Self.pageSize)
        options.persistFreelist = seed % 2 == 0
        var database = try Database.open("db", on: SimDisk(), options: options)
        var workload = Workload(seed: seed, largest: 3 * Self.pageSize)
        var model = Model()
        let first = try database.beginWrite()
        try workload.transaction(first, &model, steps: 120)
        try first.commit()
        var disk = SimDisk()
        database = try FileImage(snapshotOf: database).ofBbolt.open(on: disk)
        #expect(database.statistics.pagesWithoutChecksum > 0, "seed \(seed)")
        for round in 0..<500 where database.statistics.pagesWithoutChecksum > 0 {
            let transaction = try database.beginWrite()
            transaction.backfillBytes = Self.stepBytes
            if round % 3 == 1 { try workload.transaction(transaction, &model, steps: 2) }
            try transaction.commit()
            guard round == 4 else { continue }
            disk = disk.crash(.loseUnsynced)
            database = try Database.open("db", on: disk, options: options)
        }
        let image = FileImage(try disk.contents(of: "db"))
        #expect(image.isChecksummed, "seed \(seed)")
        #expect(try database.check() == [] && Model(image.open()) == model, "seed \(seed)")
    }

    @Test func eachStepIsBoundedAndTheFileKeepsItsSize() throws {
        let database = try image(values: 300).ofBbolt.open()
        let before = database.statistics
        #expect(try database.beginWrite().commit().pagesWritten == 0, "a commit that asks for no backfill makes none")
        for _ in 0..<500 where database.statistics.pagesWithoutChecksum > 0 {
            // Besides its leaves, a step writes the branches above them, the root bucket and the meta page.
            #expect(try step(database).bytesWritten <= Self.stepBytes + 6 * Self.pageSize)
        }
        let after = database.statistics
        #expect(after.pagesWithoutChecksum == 0 && after.bytesInUse == before.bytesInUse)
        #expect(after.size <= before.size + Int64(8 * Self.stepBytes))
        #expect(try step(database).pagesWritten == 0)
    }

    @Test func leavesWithoutRoomForAChecksumDoNotDoubleTheFile() throws {
        var image = try image(values: 300).ofBbolt
        for leaf in image.leaves { image.fill(leaf) }
        let database = try image.open()
        let (model, before) = (try Model(database), database.statistics.bytesInUse)
        try finish(database)
        #expect(try Model(database) == model)
        #expect(database.statistics.bytesInUse < before * 5 / 4)
    }

    @Test func itPausesWhileAReaderPinsTheOldPages() throws {
        let database = try image(values: 300).ofBbolt.open()
        let before = database.statistics.size
        let reader = try database.beginRead()
        for _ in 0..<60 { try step(database) }
        #expect(database.statistics.size <= before + Int64(14 * Self.stepBytes))
        #expect(database.statistics.pagesWithoutChecksum > 0)
        reader.close()
        try finish(database)
    }

    @Test(arguments: [false, true]) func aValueThatEndsLikeAChecksumIsAValue(isForged: Bool) throws {
        var image = try image(values: 20).ofBbolt
        let (key, value) = image.fill(image.leaves[3], forgesChecksum: isForged)
        let database = try image.open()
        #expect(try Model(database).buckets[Self.name]?.values[key] == value)
        #expect(try database.check() == [])
        #expect(try Model(FileImage(snapshotOf: database).open()) == Model(database))
        try finish(database)
        #expect(try Model(database).buckets[Self.name]?.values[key] == value)
    }

    /// Martlet 0.6.0 takes such a value for a checksum, and may then record that all pages have one.
    @Test func aForgedChecksumThatWasCountedAsOneIsAValue() throws {
        var image = try image(values: 20)
        let (key, value) = image.fill(image.leaves[3], forgesChecksum: true)
        image.dropSum(isChecksummed: true)
        let database = try image.open()
        #expect(database.statistics.pagesWithoutChecksum == 1)
        try finish(database)
        #expect(try Model(database).buckets[Self.name]?.values[key] == value)
    }

    @Test(arguments: [false, true]) func damageAfterTheOpenGetsNoValidChecksum(hasRoom: Bool) throws {
        var image = try image(values: 20).ofBbolt
        let leaf = image.leaves[7]
        if !hasRoom { image.fill(leaf) }
        let disk = SimDisk()
        let database = try image.open(on: disk)
        try disk.flipBit(0, at: Int64(leaf.lowerBound + 200), of: "db")
        let error = #expect(throws: BoltError.self) { for _ in 0..<10 { try step(database) } }
        #expect(error?.description.contains("page \(leaf.lowerBound / Self.pageSize): the page has changed") == true)
        #expect(throws: BoltError.self) { try Model(database) }
    }

    @Test func damageWhileTheFileIsClosedIsFoundFromTheFirstCommitOn() throws {
        let image = try image(values: 20).ofBbolt
        let disk = SimDisk()
        let transaction = try image.open(on: disk).beginWrite()
        try transaction.createBucket([1])
        try transaction.commit()
        var committed = FileImage(try disk.contents(of: "db"))
        #expect(try committed.open().statistics.pagesWithoutChecksum > 0)
        committed.bytes[image.leaves[7].lowerBound + 200] ^= 1
        let error = #expect(throws: BoltError.self) { try committed.open() }
        #expect(error?.description.contains("a page that etcd wrote is damaged") == true)
    }
}
