import Base
import Foundation
import MartletEtcdProto
import MartletMVCC
import StoreTestSupport
import SwiftProtobuf
import Testing

@Suite("Counts and plans of ranges") struct CountTests {
    private static func key(_ number: Int) -> String { "k\(100_000 + number)" }

    private static func request(_ from: Int, _ to: Int, at revision: Int64, limit: Int64) -> Etcdserverpb_RangeRequest {
        .with {
            $0.key = Data(key(from).utf8)
            $0.rangeEnd = Data(key(to).utf8)
            $0.revision = revision
            $0.limit = limit
        }
    }

    @Test("The count is right at any revision while the index grows, shrinks and is read again", arguments: [1, 2])
    func counts(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        let real = try TestStore()
        let size = 9000
        var live = Set<Int>()
        var past: [(revision: Int64, live: Set<Int>)] = []
        for phase in 0..<24 {
            for _ in 0..<(phase < 3 ? 3000 : 40) {
                let number = random.next(below: size)
                try real.put(Self.key(number), "v")
                live.insert(number)
            }
            let first = random.next(below: size)
            let gone = first..<first + random.next(below: phase % 5 == 4 ? 5000 : 50) + 1
            try real.delete(Self.key(gone.lowerBound), to: Self.key(gone.upperBound))
            live.subtract(gone)
            past.append((real.store.currentRevision, live))
            if phase % 5 == 0, phase > 0 {
                past.removeFirst(past.count - 2)
                try real.compact(past[0].revision)
                try real.finishCompaction()
            }
            if phase == 17 {
                try real.commit()
                try real.reopen()
            }
            #expect(real.store.liveKeyCount == live.count, "seed \(seed), phase \(phase)")
            for (revision, keys) in past {
                let (from, to) = (random.next(below: size / 2), size / 2 + random.next(below: size))
                let found = try real.range(Self.request(from, to, at: revision, limit: 2)).count
                #expect(found == keys.count { (from..<to).contains($0) }, "seed \(seed), phase \(phase)")
            }
        }
    }

    @Test("A page at a past revision does not look at the keys that were updated since")
    func updatesCostNothing() throws {
        let real = try TestStore()
        for number in 0..<8000 { try real.put(Self.key(number), "v") }
        let revision = real.store.currentRevision
        for number in stride(from: 0, to: 8000, by: 10) { try real.put(Self.key(number), "w") }
        let request: [UInt8] = try Self.request(0, 8000, at: revision, limit: 1).serializedBytes()
        // Enough to visit 480 keys.
        var budget = ReadBudget(units: 15)
        var out: [UInt8] = []
        let run = try real.store.beginRange(
            RangeCommand(request), in: request, header: TestStore.header, &budget, into: &out)
        #expect(run == nil)
        #expect(try Etcdserverpb_RangeResponse(serializedBytes: out).count == 8000)
    }

    @Test("A plan gives the bytes of the ordinary read, whatever happens to the store meanwhile", arguments: [1, 2, 3])
    func plans(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        let real = try TestStore()
        let header = TestStore.header
        var planned: [(plan: RangePlan, expected: [UInt8])] = []
        for step in 0..<900 {
            let key = Self.key(random.next(below: 200))
            if random.chance(1, in: 8) {
                try real.delete(key)
            } else {
                try real.put(key, String(repeating: "\(step) ", count: random.next(below: 300)))
            }
            if step % 70 == 69 { try real.commit() }
            guard step % 10 == 0 else { continue }
            let revision = max(0, real.store.currentRevision - Int64(random.next(below: 100)))
            let request: [UInt8] = try Self.request(
                random.next(below: 100), 100 + random.next(below: 150), at: revision,
                limit: Int64(random.next(below: 4) * 30)
            ).serializedBytes()
            var (budget, expected) = (ReadBudget(units: 1000), [UInt8]())
            try real.store.range(request, header: header, into: &expected)
            if let plan = real.store.planRange(try RangeCommand(request), in: request, header: header, rows: 1, &budget)
            {
                planned.append((plan, expected))
            }
        }
        #expect(planned.count > 60)
        for (plan, expected) in planned {
            let (first, next) = try #require(plan.read(limit: expected.count - 1))
            #expect(expected.starts(with: first) && next?.left == expected.count - first.count, "seed \(seed)")
            let run = try real.store.beginRange(at: plan.beginning, isHeld: false)
            var budget = ReadBudget(units: .max)
            #expect(try run.step(in: real.store, &budget))
            #expect(run.takeResponse() == expected, "seed \(seed)")
        }
        try real.delete("k", to: "l")
        try real.compact(real.store.currentRevision)
        try real.finishCompaction()
        for step in 0..<5 {
            try real.put("other", String(repeating: "\(step)", count: 200_000))
            try real.commit()
        }
        for (plan, expected) in planned { #expect(plan.read(limit: .max)?.bytes == expected, "seed \(seed)") }
    }
}
