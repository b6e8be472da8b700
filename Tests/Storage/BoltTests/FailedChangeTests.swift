import MartletBolt
import PlatformSim
import Testing

/// What a transaction can commit after one of its changes has thrown.
@Suite struct FailedChangeTests {
    private typealias Change = (name: String, apply: (WriteTransaction) throws(BoltError) -> Void)

    private func run(_ keys: [UInt8]...) -> SortedRun {
        var run = SortedRun()
        for key in keys { run.append(key: key, value: [7]) }
        return run
    }

    /// A page damaged after `open` ends every change that uses it, and the file keeps its version: otherwise pages that
    /// are in use would be freed.
    @Test func damagedPages() throws {
        let pageSize = 1024
        let disk = SimDisk()
        let created = try Database.open("db", on: disk, options: smallOptions(pageSize: pageSize))
        let tx = try created.beginWrite()
        for name in [1, 2] as [UInt8] {
            let bucket = try tx.createBucket([name])
            for i in 0..<60 { try bucket.put([UInt8(i)], [UInt8](repeating: name, count: 100)) }
        }
        try tx.createBucket([3])
        try tx.commit()
        let model = try Model(created)
        try created.close()
        let file = try disk.contents(of: "db")

        // With the pages that each change uses: the root bucket's leaf, the branch of bucket 1, and its leaves.
        let changes: [(pages: Int, change: Change)] = [
            (1 + 1 + 8, ("delete a bucket", { tx throws(BoltError) in try tx.deleteBucket([1]) })),
            (1 + 1 + 1, ("put", { tx throws(BoltError) in try tx.put([30], [], in: [1]) })),
            (1 + 1 + 1, ("delete", { tx throws(BoltError) in try tx.delete([30], in: [1]) })),
            (1 + 1 + 2, ("put a run", { tx throws(BoltError) in try tx.putSorted(run([5], [50]), in: [1]) })),
            (1 + 1 + 2, ("delete a run", { tx throws(BoltError) in try tx.deleteSorted(run([5], [50]), in: [1]) })),
            (1 + 1 + 1, ("create a bucket", { tx throws(BoltError) in try tx.bucket(path: [[1]]).createBucket([70]) })),
        ]
        for (pages, change) in changes {
            var failures = 0
            for page in 2..<Int(created.statistics.size) / pageSize {
                let context: Comment = "\(change.name), page \(page)"
                let disk = SimDisk()
                try disk.install(file, at: "db")
                let database = try Database.open("db", on: disk, options: smallOptions())
                let tx = try database.beginWrite()
                // Otherwise the search for the new bucket's name would fail, before any change.
                _ = try tx.bucket([1])?.bucket([70])
                try tx.put([1], [1], in: [3])
                // In a branch the id of the first child, in a leaf the length of the first key.
                let offset = Int64(page * pageSize + 24)
                try disk.flipBit(0, at: offset, of: "db")
                do throws(BoltError) {
                    try change.apply(tx)
                    try tx.commit()
                    continue
                } catch { failures += 1 }
                #expect(throws: BoltError.self, context) { try tx.commit() }
                #expect(throws: BoltError.transactionEnded, context) { try tx.commit() }
                try disk.flipBit(0, at: offset, of: "db")
                #expect(try database.check() == [], context)
                #expect(try Model(database) == model, context)
                try database.beginWrite().rollback()
            }
            #expect(failures == pages, "\(change.name)")
        }
    }

    /// A run that ends at the end of the address space is not committed in part.
    @Test func fullAddressSpace() throws {
        var options = smallOptions()
        options.mapCapacity = 40 * 4096
        let database = try Database.open("db", on: SimDisk(), options: options)
        var tx = try database.beginWrite()
        try tx.createBucket([1]).put([1], [1])
        try tx.commit()
        let model = try Model(database)
        var run = run([2])
        run.append(key: [3], value: [UInt8](repeating: 3, count: 40 * 4096))
        // The last page of a run is laid out by the commit, so others follow the large value.
        for i in 4..<8 as Range<UInt8> { run.append(key: [i], value: [UInt8](repeating: i, count: 3000)) }
        tx = try database.beginWrite()
        let full = BoltError.full(file: "db", capacity: options.mapCapacity)
        #expect(throws: full) { try tx.putSorted(run, in: [1]) }
        #expect(throws: full) { _ = try tx.get([1], in: [1]) }
        #expect(throws: full) { try tx.commit() }
        #expect(try Model(database) == model)
        #expect(try database.check() == [])
    }

    /// A change that is refused, or that finds nothing to change, does not prevent the commit of the others.
    @Test func refusedChanges() throws {
        let long = [UInt8](repeating: 1, count: 32769)
        let changes: [Change] = [
            ("a long key", { tx throws(BoltError) in try tx.put(long, [], in: [1]) }),
            ("a missing bucket", { tx throws(BoltError) in try tx.deleteBucket([7]) }),
            ("a bucket that exists", { tx throws(BoltError) in try tx.createBucket([1]) }),
            ("a value in a bucket's place", { tx throws(BoltError) in try tx.put([9], [], in: [1]) }),
            ("the same in a run", { tx throws(BoltError) in try tx.putSorted(run([9]), in: [1]) }),
            ("a bucket deleted as a value", { tx throws(BoltError) in try tx.delete([9], in: [1]) }),
            ("the same in a run", { tx throws(BoltError) in try tx.deleteSorted(run([9]), in: [1]) }),
            ("a run of missing keys", { tx throws(BoltError) in try tx.deleteSorted(run([8]), in: [1]) }),
        ]
        for change in changes {
            let database = try Database.open("db", on: SimDisk(), options: smallOptions())
            var tx = try database.beginWrite()
            // Bucket 1 has one page of its own.
            let bucket = try tx.createBucket([1])
            for i in 0..<8 { try bucket.put([UInt8(i)], [UInt8](repeating: 1, count: 300)) }
            try bucket.createBucket([9])
            try tx.createBucket([2])
            try tx.commit()
            var model = try Model(database)
            tx = try database.beginWrite()
            try? change.apply(tx)
            try tx.put([1], [1], in: [2])
            try tx.commit()
            model.buckets[[2]]?.values[[1]] = [1]
            #expect(try database.check() == [], "\(change.name)")
            #expect(try Model(database) == model, "\(change.name)")
        }
    }
}
