import Base
import MartletBolt
import Platform
import PlatformSim
import Testing

/// Damage that comes while the file is open: no reader returns it, no copy takes it, and the rest can be salvaged.
@Suite struct OpenFileDamageTests {
    private static let pageSize = 1024
    private static let names = [bytes("first"), bytes("second")]
    private static let seeds = 0..<UInt64(isSoak ? 3000 : 120)

    /// Two buckets with branches and overflow pages, and one flipped bit behind the meta pages.
    private struct Sample {
        let disk = SimDisk()
        let database: Database
        let model: Model
        /// Whether the bit is in a page that is in use.
        let isDamaged: Bool

        init(seed: UInt64) throws {
            var random = SeededGenerator(seed: seed)
            database = try Database.open("db", on: disk, options: smallOptions(pageSize: pageSize))
            for name in names {
                let transaction = try database.beginWrite()
                let bucket = try transaction.createBucketIfMissing(name)
                for number in 0..<200 {
                    let count = random.next(below: random.chance(1, in: 30) ? 3 * pageSize : 150)
                    try bucket.put(bytes("key \(number)"), [UInt8](repeating: UInt8(number), count: count))
                }
                try transaction.commit()
            }
            model = try Model(database)
            let offset = 2 * pageSize + random.next(below: Int(database.statistics.size) - 2 * pageSize)
            try disk.flipBit(random.next(below: 8), at: Int64(offset), of: "db")
            let other = SimDisk()
            try other.install(try disk.contents(of: "db"), at: "db")
            isDamaged = (try? Database.open("db", on: other, options: smallOptions())) == nil
        }
    }

    /// Expects that `work` fails, and that the database remembers it, exactly if a page in use is damaged.
    private func expectDetection(by work: (Sample) throws -> Void) throws {
        var found = 0
        for seed in Self.seeds {
            let sample = try Sample(seed: seed)
            let hasFailed = (try? work(sample)) == nil
            #expect(hasFailed == sample.isDamaged, "seed \(seed)")
            #expect((sample.database.damage != nil) == sample.isDamaged, "seed \(seed)")
            found += hasFailed ? 1 : 0
        }
        #expect(found > Self.seeds.count / 2)
    }

    @Test func aReaderVerifiesPagesOnceTheyAreForgotten() throws {
        try expectDetection { sample in
            sample.database.forgetVerifiedPages()
            let read = try Model(sample.database)
            #expect(read == sample.model)
        }
    }

    @Test func aReaderThatCopiesReliesOnNoEarlierVerification() throws {
        try expectDetection { sample in
            let transaction = try sample.database.beginVerifiedRead(named: "copy")
            let read = try Model(transaction.rootBucket)
            #expect(read == sample.model)
        }
    }

    @Test(arguments: [700, 1024, 5000, 1 << 20]) func aSnapshotIsVerifiedInPartsOfAnySize(partBytes: Int) throws {
        try expectDetection { sample in
            let copy = try sample.database.beginCopy()
            for offset in stride(from: 0, to: copy.size, by: partBytes) {
                _ = try copy.read(at: offset, count: partBytes)
            }
        }
    }

    @Test(arguments: [1, 4096, 1 << 20]) func aScrubReachesEveryPage(stepBytes: Int) throws {
        try expectDetection { sample in
            var scrub = Scrub()
            while try !scrub.step(in: sample.database, bytes: stepBytes) {}
        }
    }

    @Test func aSalvageReturnsOnlyTrueItemsAndNamesTheRest() throws {
        var gapCount = 0
        for seed in Self.seeds {
            let sample = try Sample(seed: seed)
            try sample.database.close()
            let damaged = try DamagedDatabase("db", on: sample.disk)
            // The version before the last commit has only the first bucket.
            for name in Self.names.prefix(damaged.lacksLastCommit ? 1 : 2) {
                var rest = try #require(sample.model.buckets[name]).values
                let gaps = try damaged.read(name) { items in
                    for index in 0..<items.count {
                        let expected = rest.removeValue(forKey: Array(items.key(at: index)))
                        #expect(expected == Array(items.value(at: index)), "seed \(seed)")
                    }
                }
                for key in rest.keys {
                    let isNamed = gaps.contains { gap in
                        !key.lexicographicallyPrecedes(gap.from ?? [])
                            && gap.upTo.map(key.lexicographicallyPrecedes) ?? true
                    }
                    #expect(isNamed, "seed \(seed)")
                }
                #expect(sample.isDamaged || gaps.isEmpty, "seed \(seed)")
                gapCount += gaps.count
            }
        }
        #expect(gapCount > Self.seeds.count / 2)
    }
}
