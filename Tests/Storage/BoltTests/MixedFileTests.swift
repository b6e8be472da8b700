import Base
import MartletBolt
import Platform
import PlatformSim
import Testing

/// Pages of several commits are never taken for one version, although each of them has a valid checksum.
@Suite struct MixedFileTests {
    private static let pageSize: Int = FileImage.pageSize
    private static let name: [UInt8] = bytes("b")

    /// A database whose commits overwrite some of 40 values, with its file and its content after each commit.
    private struct History {
        let disk: SimDisk = SimDisk()
        let database: Database
        private(set) var files: [[UInt8]] = []
        private(set) var models: [UInt64: Model] = [:]

        init(seed: UInt64, commits: Int) throws {
            var random = SeededGenerator(seed: seed)
            var options = smallOptions(pageSize: pageSize)
            options.persistFreelist = seed % 2 == 0
            database = try Database.open("db", on: disk, options: options)
            for round in 0..<commits {
                let transaction = try database.beginWrite()
                let bucket = try transaction.createBucketIfMissing(name)
                for key in round == 0 ? Array(0..<40) : (0..<2).map({ _ in random.next(below: 40) }) {
                    try bucket.put([UInt8(key)], [UInt8](repeating: UInt8(round), count: 80))
                }
                models[try transaction.commit().transactionID] = try Model(database)
                files.append(Array(try disk.contents(of: "db").prefix(Int(database.statistics.size))))
            }
        }

        /// Returns a page that the last commit uses, and an earlier content of it with which the file is refused only
        /// for the sum of its checksums.
        func lostWrite() throws -> (offset: Int, content: [UInt8]) {
            let newest = try #require(files.last)
            for older in files.dropLast() {
                for offset in stride(from: 2 * pageSize, to: min(older.count, newest.count), by: pageSize) {
                    let content = Array(older[offset..<offset + pageSize])
                    var mixed = newest
                    mixed.replaceSubrange(offset..<offset + pageSize, with: content)
                    if isRefusedForItsSum(mixed) { return (offset, content) }
                }
            }
            throw NoSuchPage()
        }

        struct NoSuchPage: Error {}
    }

    private static func isRefusedForItsSum(_ file: [UInt8]) -> Bool {
        do { _ = try FileImage(file).open() } catch { return "\(error)".contains("do not belong together") }
        return false
    }

    /// A copy reads the file in one direction while commits go on, and a lost write leaves one older page.
    @Test(arguments: 1...(isSoak ? 40 : 2) as ClosedRange<UInt64>)
    func aMixedFileIsRefusedOrHasACommittedState(seed: UInt64) throws {
        let history = try History(seed: seed, commits: 14)
        var (whole, refusedForSum) = (0, 0)
        for (older, newer) in zip(history.files, history.files.dropFirst(3)) {
            for cut in stride(from: 2 * Self.pageSize, to: min(older.count, newer.count), by: Self.pageSize) {
                let next = cut + Self.pageSize
                let mixes: [[UInt8]] = [
                    Array(older[..<cut] + newer[cut...]), Array(newer[..<cut] + older[cut...]),
                    Array(newer[..<cut] + older[cut..<next] + newer[next...]),
                ]
                for mixed in mixes {
                    guard let database = try? FileImage(mixed).open() else {
                        refusedForSum += Self.isRefusedForItsSum(mixed) ? 1 : 0
                        continue
                    }
                    let isCommitted = (try? Model(database)) == history.models[database.statistics.transactionID]
                    #expect(isCommitted, "seed \(seed), offset \(cut)")
                    whole += 1
                }
            }
        }
        #expect(whole > 0 && refusedForSum > 0, "seed \(seed)")
    }

    enum User: CaseIterable { case read, scrub, snapshot, commit }

    @Test(arguments: User.allCases) func aLostWriteIsFoundWhileTheFileIsOpen(by user: User) throws {
        let history = try History(seed: 1, commits: 14)
        let (offset, content) = try history.lostWrite()
        try history.disk.open("db", .readWrite).write(content.span.bytes, at: Int64(offset))
        let database = history.database
        database.forgetVerifiedPages()
        let error = #expect(throws: BoltError.self) {
            switch user {
            case .read: _ = try Model(database)
            case .scrub:
                var scrub = Scrub()
                while try !scrub.step(in: database, bytes: 4096) {}
            case .snapshot: _ = try FileImage(snapshotOf: database)
            case .commit:
                let transaction = try database.beginWrite()
                for key in UInt8(0)..<40 { try transaction.put([key], [1], in: Self.name) }
                try transaction.commit()
            }
        }
        #expect(error?.description.contains("page \(offset / Self.pageSize): the page is intact, but") == true)
        #expect(database.damage == error)
    }

    @Test func aSalvageKnowsThatThePagesAreMixed() throws {
        let history = try History(seed: 2, commits: 14)
        let (offset, content) = try history.lostWrite()
        try history.database.close()
        #expect(try !DamagedDatabase("db", on: history.disk).hasMixedPages())
        try history.disk.open("db", .readWrite).write(content.span.bytes, at: Int64(offset))
        #expect(try DamagedDatabase("db", on: history.disk).hasMixedPages())
    }

    @Test(arguments: [false, true]) func aFileWithoutASumOpensAndGetsOne(isOfBbolt: Bool) throws {
        let history = try History(seed: 1, commits: 3)
        var image = try FileImage(snapshotOf: history.database)
        #expect(image.hasSum)
        if isOfBbolt { image = image.ofBbolt } else { image.dropSum(isChecksummed: true) }
        let disk = SimDisk()
        let database = try image.open(on: disk)
        #expect(try !image.hasSum && Model(database) == Model(history.database))
        let transaction = try database.beginWrite()
        try transaction.put([0], [1], in: Self.name)
        try transaction.commit()
        image = FileImage(try disk.contents(of: "db"))
        #expect(try image.hasSum && Model(image.open()) == Model(database))
    }

    /// A transaction verifies a page when it changes the first item, but copies the other items only at its commit.
    @Test func damageDuringATransactionGetsNoValidChecksum() throws {
        let history = try History(seed: 1, commits: 1)
        let transaction = try history.database.beginWrite()
        try transaction.put([0], [1], in: Self.name)
        let first = try #require(try FileImage(snapshotOf: history.database).leaves.first)
        try history.disk.flipBit(0, at: Int64(first.lowerBound + Self.pageSize / 2), of: "db")
        #expect(throws: BoltError.self) { try transaction.commit() }
        #expect(history.database.damage != nil)
    }
}
