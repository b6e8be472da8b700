import Base
import Foundation
import MartletEtcdProto
import MartletMVCC
import StoreTestSupport
import SwiftProtobuf
import Testing

@Suite("The oldest and the newest keys of a range") struct CreationOrderTests {
    private static func key(_ number: Int) -> String { "k\(100_000 + number)" }

    private static func request(_ numbers: Range<Int>, descending: Bool, limit: Int = 1) -> Etcdserverpb_RangeRequest {
        .with {
            $0.key = Data(key(numbers.lowerBound).utf8)
            $0.rangeEnd = Data(key(numbers.upperBound).utf8)
            $0.sortTarget = .create
            $0.sortOrder = descending ? .descend : .ascend
            $0.limit = Int64(limit)
        }
    }

    /// Without a limit the store sorts all keys of the range, which gives the expected results.
    @Test("A few results are the beginning of all results", arguments: [1, 2, 3])
    func agreesWithTheFullSort(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        let real = try TestStore()
        let size = 9000
        for phase in 0..<30 {
            let before = real.store.currentRevision
            for _ in 0..<(phase < 2 ? 3500 : 30) { try real.put(Self.key(random.next(below: size)), "v") }
            // The keys that one transaction creates have the same create revision.
            let together = Set((0..<5).map { _ in random.next(below: size) }).sorted()
            let puts = together.map { number in
                Etcdserverpb_RequestOp.with { $0.requestPut.key = Data(Self.key(number).utf8) }
            }
            _ = try real.txn(.with { $0.success = puts })
            if phase % 2 == 1 {
                let first = random.next(below: size)
                try real.delete(Self.key(first), to: Self.key(first + random.next(below: phase % 3 == 0 ? 2000 : 20)))
            }
            if phase % 7 == 6 {
                try real.compact(before)
                try real.finishCompaction()
            }
            if phase == 17 {
                try real.commit()
                try real.reopen()
            }
            for _ in 0..<6 {
                let now = real.store.currentRevision
                let from = random.next(below: size)
                let limit = [1, 1, 3, 16][random.next(below: 4)]
                var request = Self.request(
                    from..<from + random.next(below: 5000), descending: random.chance(1, in: 2), limit: limit)
                if random.chance(1, in: 3) { request.revision = now - Int64(random.next(below: Int(now - before))) }
                if random.chance(1, in: 3) { request.maxCreateRevision = Int64(random.next(below: Int(now))) }
                if random.chance(1, in: 3) { request.minCreateRevision = Int64(random.next(below: Int(now))) }
                let found = try real.range(request)
                request.limit = 0
                var expected = try real.range(request)
                expected.more = expected.kvs.count > limit
                expected.kvs = Array(expected.kvs.prefix(limit))
                #expect(found == expected, "seed \(seed), phase \(phase), limit \(limit): \(request)")
            }
        }
    }

    @Test("A step of a lock does not visit the queue", arguments: [1, 4999])
    func stepsOfALock(stride: Int) throws {
        let real = try TestStore()
        let size = 8000
        // With the large stride the order of the keys is not that of their creation.
        let queue = (0..<size).map { Self.key($0 * stride % size) }
        let start = real.store.currentRevision + 1
        for key in queue { try real.put(key, "") }

        func firstKey(_ request: Etcdserverpb_RangeRequest) throws -> String? {
            let bytes: [UInt8] = try request.serializedBytes()
            // Enough to visit 1,920 keys.
            var budget = ReadBudget(units: 60)
            var out: [UInt8] = []
            let run = try real.store.beginRange(
                RangeCommand(bytes), in: bytes, header: TestStore.header, &budget, into: &out)
            try #require(run == nil && !budget.isSpent)
            let first = try Etcdserverpb_RangeResponse(serializedBytes: out).kvs.first
            return first.map { String(decoding: $0.key, as: UTF8.self) }
        }

        for holder in 0..<1000 {
            #expect(try firstKey(Self.request(0..<size, descending: true)) == queue.last)
            #expect(try firstKey(Self.request(0..<size, descending: false)) == queue[holder])
            var predecessor = Self.request(0..<size, descending: true)
            predecessor.maxCreateRevision = start + Int64(holder) - 1
            #expect(try firstKey(predecessor) == nil)
            try real.delete(queue[holder])
        }
    }
}
