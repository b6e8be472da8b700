import Base
import Foundation
import MartletEtcdProto
import MartletMVCC
import StoreTestSupport
import SwiftProtobuf
import Testing

@Suite struct AttachedKeysTests {
    private static let seeds: ClosedRange<UInt64> = 1...10

    private func key(_ random: inout SeededGenerator) -> [UInt8] {
        (0...random.next(below: 3)).map { _ in UInt8(97 + random.next(below: 4)) }
    }

    /// The table grows and shrinks twice, so chunks are split, merged and emptied.
    @Test(arguments: seeds) func agreesWithSortedLists(seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        var (table, model) = (AttachedKeys(chunkCapacity: 4), [LeaseID: Set<[UInt8]>]())
        var earlier: (keys: AttachedKeys.Keys, expected: [[UInt8]])?
        for step in 0..<1200 {
            let (lease, key) = (LeaseID(Int64(random.next(below: 4)) - 2), key(&random))
            if step / 300 % 2 == 1, let old = model[lease]?.sorted(by: precedes).randomElement(using: &random) {
                model[lease]?.remove(old)
                table.remove(old, of: lease)
            } else if model[lease, default: []].insert(key).inserted {
                table.insert(key, of: lease)
            }
            let expected = (model[lease] ?? []).sorted(by: precedes)
            #expect(Array(table.keys(of: lease)) == expected, "seed \(seed), step \(step)")
            #expect(table.first(of: lease, from: key) == expected.first { !precedes($0, key) }, "seed \(seed)")
            #expect(table.isEmpty == model.values.allSatisfy(\.isEmpty), "seed \(seed)")
            guard step % 20 == 0 else { continue }
            if let earlier { #expect(Array(earlier.keys) == earlier.expected, "seed \(seed), step \(step)") }
            earlier = (table.keys(of: lease), expected)
        }
    }

    @Test func aFewLastingKeysNeedFewChunks() {
        var table = AttachedKeys(chunkCapacity: 16)
        for lease in 0..<Int64(1600) { table.insert([1], of: LeaseID(lease)) }
        #expect(table.chunkCount == 100)
        for lease in 0..<Int64(1600) where lease % 16 != 0 { table.remove([1], of: LeaseID(lease)) }
        #expect(table.chunkCount <= 25)
    }

    @Test func aCheckVisitsOneKeyOfEachRangeAndManyRangesOnlyOnce() throws {
        let (real, lease) = (try TestStore(), LeaseID(1))
        real.store.grantLease(LeaseRecord(id: lease, timeToLive: 60))
        func attach(_ key: [UInt8]) throws { try real.put(.with { ($0.key, $0.lease) = (Data(key), 1) }) }
        func visits(_ ranges: [KeyRange], isCovered: Bool = true) -> Int {
            let before = real.store.checkedLeaseKeys
            #expect(real.store.areKeys(ofLease: lease, within: ranges) == isCovered)
            return real.store.checkedLeaseKeys - before
        }
        for number in 0..<300 { try attach([UInt8(1 + number / 3), UInt8(number % 3)]) }
        let many = (1...UInt8(100)).map { KeyRange(key: [$0], rangeEnd: [$0, 9]) }
        #expect(visits([KeyRange(key: [1], rangeEnd: [200])]) == 1)
        #expect(visits([KeyRange(key: [1], rangeEnd: [100])], isCovered: false) == 2)
        #expect(visits(many) == 100)
        try attach([5, 5])
        #expect(visits(many) == 0)
        try attach([5, 9])
        #expect(visits(many, isCovered: false) == 6)
    }

    @Test(arguments: seeds) func rightsCoverALeaseExactlyIfTheyCoverEachKey(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        let real = try TestStore()
        for lease in 1...Int64(9) { real.store.grantLease(LeaseRecord(id: LeaseID(lease), timeToLive: 60)) }
        var outcomes: Set<Bool> = []
        for _ in 0..<200 {
            let name = key(&random)
            try real.put(.with { ($0.key, $0.lease) = (Data(name), Int64(random.next(below: 10))) })
            var bounds = Set((0..<random.next(below: 7)).map { _ in key(&random) }).sorted(by: precedes)[...]
            var ranges: [KeyRange] = []
            while let start = bounds.popFirst() {
                ranges.append(KeyRange(key: start, rangeEnd: random.chance(1, in: 5) ? [] : bounds.popFirst() ?? [0]))
            }
            for lease in (1...Int64(9)).map({ LeaseID($0) }) {
                let keys = real.store.keys(ofLease: lease)
                let expected = keys.allSatisfy { key in ranges.contains { $0.contains(key[...]) } }
                #expect(real.store.areKeys(ofLease: lease, within: ranges) == expected, "seed \(seed)")
                if keys.count > 1 { outcomes.insert(expected) }
            }
        }
        #expect(outcomes == [false, true], "seed \(seed)")
    }
}
