import Base
import MartletBackend
import MartletMVCC
import StoreTestSupport
import Testing

@Suite struct SpaceLedgerTests {
    private func prefix(_ key: String) -> String {
        let bytes = Array(key.utf8)
        return String(decoding: SpaceLedger.prefix(of: bytes.span.bytes), as: UTF8.self)
    }

    private func scanned(_ store: KeyValueStore) throws -> SpaceLedger {
        while store.hasRowsToScan { try store.scanRows(limit: 7) }
        return try #require(store.ledger)
    }

    @Test func aPrefixHasTwoLevels() {
        #expect(prefix("/registry/pods/default/a") == "/registry/pods/" && prefix("a/b/c/d") == "a/b/")
        #expect(prefix("/a/b") == "/a/" && prefix("/a") == "" && prefix("compact_rev_key") == "" && prefix("") == "")
        #expect(prefix(String(repeating: "k", count: 300) + "/a") == "")
    }

    /// A ledger that begins at any moment, and follows in slices between changes, commits and steps of compactions,
    /// ends with the sums of one that is made afterwards. The history that it promises is freed.
    @Test(arguments: 1...20 as ClosedRange<UInt64>) func itFollowsTheRows(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        let real = try TestStore()
        let begin = random.next(below: 200)
        for step in 0..<300 {
            if step == begin { real.store.ledger = SpaceLedger(stepBytes: 0) }
            let key = "/r/\(random.next(below: 4))/\(random.next(below: 6))"
            switch random.next(below: 12) {
            case 0: _ = try real.delete(key, to: random.chance(1, in: 4) ? "/s" : "")
            case 1: try real.commit()
            case 2 where real.store.currentRevision - 9 > max(0, real.store.compactRevision):
                try real.store.compact(real.store.currentRevision - 9)
            case 3, 4: _ = try real.store.compactStep(limit: 5)
            case 5, 6: try real.store.scanRows(limit: 1 + random.next(below: 9))
            default: try real.put(key, String(repeating: "v", count: random.next(below: 3000)))
            }
        }
        try real.finishCompaction()
        let followed = try scanned(real.store)
        real.store.ledger = SpaceLedger(stepBytes: 0)
        let fresh = try scanned(real.store)
        #expect(followed.bytes == fresh.bytes)
        for kind in 0..<4 {
            let prefix = Array("/r/\(kind)/".utf8)
            #expect(followed.account(of: prefix).bytes == fresh.account(of: prefix).bytes)
        }
        try real.put("/r/0/0", "a")
        try real.put("/r/0/0", "b")
        let before = try scanned(real.store)
        let promised = try #require(before.compaction(freeing: 2000, through: real.store.currentRevision))
        try real.compact(promised.revision)
        try real.finishCompaction()
        #expect(before.bytes - (try scanned(real.store).bytes) == promised.bytes)
    }

    @Test(arguments: 1...20 as ClosedRange<UInt64>) func aStartNeedsNoSecondPassOverTheRows(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        let real = try TestStore()
        for _ in 0..<300 {
            let key = "/r/\(random.next(below: 4))/\(random.next(below: 6))"
            switch random.next(below: 12) {
            case 0: _ = try real.delete(key, to: random.chance(1, in: 4) ? "/s" : "")
            case 1 where real.store.currentRevision - 40 > max(0, real.store.compactRevision):
                try real.store.compact(real.store.currentRevision - 40)
            case 2, 3, 4: _ = try real.store.compactStep(limit: 5)
            default: try real.put(key, String(repeating: "v", count: random.next(below: 3000)))
            }
        }
        try real.commit()
        let sizes = try #require(try real.reopen())
        real.store.ledger = SpaceLedger(stepBytes: 0)
        real.store.scanRows(sizes)
        #expect(!real.store.hasRowsToScan)
        var noted = try #require(real.store.ledger)
        real.store.ledger = SpaceLedger(stepBytes: 0)
        var read = try scanned(real.store)
        #expect(noted.bytes == read.bytes && noted.fastestGrowingPrefix == read.fastestGrowingPrefix)
        for revision in 1...real.store.currentRevision {
            let steps = [noted, read].map { $0.compaction(freeing: .max, through: revision) }
            #expect(
                steps[0]?.revision == steps[1]?.revision && steps[0]?.bytes == steps[1]?.bytes,
                "seed \(seed), revision \(revision)")
        }
        noted.mark(above: 1, of: 2)
        read.mark(above: 1, of: 2)
        #expect(noted.encodedMarks == read.encodedMarks, "seed \(seed)")
    }

    @Test func historyIsCompactedOldestFirstAndNoFurtherThanAllowed() throws {
        let real = try TestStore()
        real.store.ledger = SpaceLedger(stepBytes: 0)
        for _ in 2...11 { try real.put("k", String(repeating: "v", count: 1000)) }
        let ledger = try scanned(real.store)
        #expect(ledger.compaction(freeing: 2500, through: 11)?.revision == 5)
        #expect(ledger.compaction(freeing: .max, through: 8)?.revision == 8)
        #expect(ledger.compaction(freeing: .max, through: 2) == nil)
    }

    @Test func inventedPrefixesShareAnAccount() throws {
        let real = try TestStore()
        real.store.ledger = SpaceLedger(stepBytes: 0)
        try real.put("old/k", "v")
        for number in 0..<SpaceLedger.accountLimit + 10 { try real.put("new\(number)/k", "v") }
        let fastestGrowingPrefix = try scanned(real.store).fastestGrowingPrefix
        try real.commit()
        let sizes = try #require(try real.reopen())
        real.store.ledger = SpaceLedger(stepBytes: 0)
        real.store.scanRows(sizes)
        #expect(
            try fastestGrowingPrefix.prefix == nil && scanned(real.store).fastestGrowingPrefix == fastestGrowingPrefix)
        try real.compact(try real.delete("new", to: "nex"))
        try real.compact(try real.put("old/k", "w"))
        try real.finishCompaction()
        let ledger = try scanned(real.store)
        #expect(ledger.fastestGrowingPrefix == (Array("old/".utf8), ledger.bytes))
    }

    @Test func rowsInTheFileWaitForTheirFetch() throws {
        let real = try TestStore()
        try real.put("/r/a/stored", "v")
        try real.commit()
        real.store.ledger = SpaceLedger(stepBytes: 0)
        try real.store.scanRows(limit: 9, isFetched: false)
        #expect(real.store.ledger?.bytes == 0)
        try #require(real.store.rowsToFetch(limit: 9)).perform()
        let stored = try scanned(real.store).bytes
        try real.put("/r/a/buffered", "v")
        try real.store.scanRows(limit: 9, isFetched: false)
        #expect(try #require(real.store.ledger).bytes > stored && real.store.rowsToFetch(limit: 9) == nil)
    }
}
