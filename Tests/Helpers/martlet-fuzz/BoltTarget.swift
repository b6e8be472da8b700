import Base
import MartletBolt
import Platform
import PlatformSim

/// Opens the input as a database, checks it, reads all of it, and commits a change.
///
/// The meta pages get valid checksums here. Half of the seeds have none on their other pages, like bbolt's files.
enum BoltTarget: FuzzTarget {
    private static let pageSize: Int = 1024
    private static var options: Database.Options {
        var options: Database.Options = .init()
        options.pageSize = pageSize
        options.mapCapacity = 1 << 20
        return options
    }

    /// Inline buckets alone; and with a branch, a nested bucket, an overflow page and a stored freelist.
    static func seeds() throws -> [[UInt8]] {
        try [false, true].flatMap { (isLarge: Bool) -> [[UInt8]] in
            let disk: SimDisk = SimDisk()
            var options: Database.Options = options
            options.persistFreelist = isLarge
            let database: Database = try Database.open("db", on: disk, options: options)
            let write: WriteTransaction = try database.beginWrite()
            try write.createBucket([1]).put([1], [1])
            let bucket: WritableBucket = try write.createBucket([2])
            for key in UInt8(1)...(isLarge ? 12 : 3) {
                try bucket.put([key], [UInt8](repeating: key, count: key == 7 ? pageSize : 20))
            }
            if isLarge { try bucket.createBucket([20]).put([1], [1]) }
            _ = try write.commit()
            let file: [UInt8] = Array(try disk.contents(of: "db").prefix(Int(database.statistics.size)))
            try database.close()
            return [file, withoutPageChecksums(file)]
        }
    }

    static func read(_ input: [UInt8]) throws {
        let disk: SimDisk = SimDisk()
        try disk.install(withMetaChecksums(input), at: "db")
        let database: Database = try Database.open("db", on: disk, options: options)
        defer { try? database.close() }
        let isSound: Bool = try database.check().isEmpty
        try walk(database.beginRead().rootBucket, isSound: isSound)
        let write: WriteTransaction = try database.beginWrite()
        defer { write.rollback() }
        let bucket: WritableBucket = try write.createBucketIfMissing([2])
        try bucket.put([2, 0], [UInt8](repeating: 1, count: 300))
        _ = try bucket.delete([7])
        try write.deleteBucket([1])
        _ = try write.commit()
        guard isSound else { throw Refusal() }
        precondition((try? database.check()) == [], "a commit has damaged a sound file")
    }

    private static func walk(_ bucket: Bucket, isSound: Bool) throws {
        var cursor: Cursor = bucket.cursor()
        _ = try cursor.first()
        while cursor.isValid {
            if let nested = try cursor.openBucket() {
                try walk(nested, isSound: isSound)
            } else {
                let found: [UInt8]? = try bucket.get(cursor.key)
                precondition(found == cursor.value || !isSound, "a search misses an item of a sound file")
            }
            _ = try cursor.next()
        }
        _ = try cursor.seek([7])
        _ = try cursor.last()
        while cursor.isValid, try cursor.previous() {}
    }

    // The offsets below are those of docs/formats/bolt.md.

    private static func withoutPageChecksums(_ file: [UInt8]) -> [UInt8] {
        var file: [UInt8] = file
        for meta in [0, pageSize] { file[meta + 80] = 0 }
        for mark in file.ranges(of: Array("martlet1".utf8)) { file[mark.lowerBound] = 0 }
        return file
    }

    private static func withMetaChecksums(_ file: [UInt8]) -> [UInt8] {
        var file: [UInt8] = file
        for meta in [0, pageSize] where meta + 120 <= file.count {
            for (start, end) in [(meta + 16, meta + 72), (meta + 80, meta + 112)] {
                var hash: UInt64 = 0xCBF2_9CE4_8422_2325
                for byte in file[start..<end] { hash = (hash ^ UInt64(byte)) &* 0x100_0000_01B3 }
                file.replaceSubrange(end..<end + 8, with: hash.byteSwapped.bigEndianBytes)
            }
        }
        return file
    }
}
