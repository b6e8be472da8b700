import Base
import MartletBackend
import MartletMVCC
import StoreTestSupport
import Testing

/// The offsets and counts that one deletion in a store of 100 GiB reaches, without its bytes.
@Suite struct HugeChangeTests {
    @Test(arguments: [1 << 32 - 1, 1 << 32, 100 << 30]) func aRowLiesAnywhereInItsBatch(start: Int) {
        #expect(RowBuffer.Row(RowKey(Revision(main: 2), isTombstone: true), start: start).start == start)
    }

    @Test(arguments: [1 << 30, 1 << 31 - 1] as [Int64]) func theLastChangesOfARevisionAreStored(sub: Int64) throws {
        let real = try TestStore()
        let (put, deletion) = (Revision(main: 2, sub: sub), Revision(main: 3, sub: sub))
        let row = StoredKeyValue(createRevision: 2, modRevision: 2, version: 1, lease: 0)
        real.store.backend.putRow(put, row, key: Array("k".utf8)[...], value: Array("v".utf8)[...])
        real.store.backend.putTombstone(deletion, key: Array("k".utf8)[...])
        try real.commit()
        try real.reopen()
        #expect(try real.get("k", revision: 2) == "v" && real.get("k", revision: 3) == nil)
    }

    /// A large `--max-request-bytes` lets the 64 keys of one node of the index exceed 4 GiB.
    @Test(arguments: 1...5 as ClosedRange<UInt64>) func keysLieAnywhereInTheirNode(seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        var (ends, sizes): (KeyEnds, [Int]) = (KeyEnds(), [])
        var totals: Set<Bool> = []
        for _ in 0..<300 {
            let position = Int.random(in: 0...sizes.count, using: &random)
            switch Int.random(in: 0..<10, using: &random) {
            case 0:
                var tail = KeyEnds()
                tail.append(position..<sizes.count, of: ends)
                (ends, sizes) = (tail, Array(sizes[position...]))
            case 1...3 where position < sizes.count:
                ends.remove(at: position)
                sizes.remove(at: position)
            default:
                sizes.insert(Int.random(in: 1..<1 << 31, using: &random), at: position)
                ends.insert(size: sizes[position], at: position)
            }
            let expected: [Range<Int>] = sizes.reduce(into: []) { ranges, size in
                let start = ranges.last?.upperBound ?? 0
                ranges.append(start..<start + size)
            }
            #expect((0..<ends.count).map(ends.range) == expected, "seed \(seed)")
            totals.insert(sizes.reduce(0, +) >= 1 << 32)
        }
        #expect(totals == [false, true], "seed \(seed) stays on one side of 4 GiB")
    }
}
