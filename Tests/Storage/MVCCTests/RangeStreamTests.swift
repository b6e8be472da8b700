import Base
import Foundation
import MartletEtcdProto
import MartletMVCC
import StoreTestSupport
import SwiftProtobuf
import Testing

/// The messages of a streamed range are together what the range gives at once, whatever changes between them.
@Suite struct RangeStreamTests {
    private func filled() throws -> TestStore {
        let real = try TestStore()
        for i in 0..<200 {
            try real.put("key/\(i * 7 % 90)", String(repeating: "v", count: i % 20 == 0 ? 3000 : i % 10))
            if i % 17 == 3 { try real.delete("key/\(i % 50)") }
            if i == 170 { try real.commit() }
        }
        return real
    }

    /// As a member does it: by a plan if there is one. The limit is too low for a plan with a large value.
    private func part(
        _ real: TestStore, from cursor: RangeCursor, isHeld: Bool, _ budget: inout ReadBudget, into out: inout [UInt8]
    ) throws -> RangeCursor? {
        var (slice, cursor) = (budget, cursor)
        if let plan = real.store.planPart(from: cursor, isHeld: isHeld, header: TestStore.header, &slice) {
            if let (bytes, next) = plan.read(limit: 2000) {
                // The last message gets its header afterwards.
                #expect(bytes.count <= 2100)
                out += bytes
                return next
            }
            cursor = plan.beginning
            #expect(real.store.planPart(from: cursor, isHeld: isHeld, header: TestStore.header, &slice) == nil)
        }
        return try real.store.appendPart(from: cursor, isHeld: isHeld, header: TestStore.header, &budget, into: &out)
    }

    /// - Returns: the messages, and how many slices gave none.
    private func stream(
        _ real: TestStore, _ request: Etcdserverpb_RangeRequest, slice: Int, between: (Int) throws -> Void = { _ in }
    ) throws -> (parts: [Etcdserverpb_RangeResponse], empty: Int) {
        var next: RangeCursor? = try real.store.beginStream(try request.serializedBytes())
        var parts: [Etcdserverpb_RangeResponse] = []
        var (slices, empty) = (0, 0)
        while let cursor = next {
            if slices > 0 { try between(slices) }
            var budget = ReadBudget(units: slice)
            var out: [UInt8] = [7]
            next = try part(real, from: cursor, isHeld: false, &budget, into: &out)
            slices += 1
            #expect(out.removeFirst() == 7)
            if out.isEmpty {
                empty += 1
                #expect(next != nil, "the last message is never empty")
            } else {
                parts.append(try Etcdserverpb_RangeStreamResponse(serializedBytes: out).rangeResponse)
            }
        }
        return (parts, empty)
    }

    private func merged(_ parts: [Etcdserverpb_RangeResponse]) throws -> Etcdserverpb_RangeResponse {
        var whole = Etcdserverpb_RangeResponse()
        for part in parts { try whole.merge(serializedBytes: part.serializedBytes() as [UInt8]) }
        return whole
    }

    /// Kubernetes stops reading at the message that fills its page, and takes the revision and the count from that.
    private func hasItsTotalsWithTheLastKeys(_ parts: [Etcdserverpb_RangeResponse]) -> Bool {
        parts.last?.hasHeader == true && parts.dropLast().allSatisfy { !$0.hasHeader && !$0.more && $0.count == 0 }
            && (parts.count == 1 || parts.allSatisfy { !$0.kvs.isEmpty })
    }

    private static func keys(
        from key: String = "key", through end: String = "\0", _ change: (inout Etcdserverpb_RangeRequest) -> Void
    ) -> Etcdserverpb_RangeRequest {
        .with {
            $0.key = Data(key.utf8)
            $0.rangeEnd = Data(end.utf8)
            change(&$0)
        }
    }

    private static let requests = [
        keys { _ in },
        keys(through: "kez") { $0.sortOrder = .ascend },
        keys { $0.limit = 20 },
        keys { $0.limit = 1000 },
        keys { $0.countOnly = true },
        keys {
            $0.countOnly = true
            $0.limit = 3
        },
        keys {
            $0.keysOnly = true
            $0.revision = 120
        },
        keys(from: "key/4", through: "key/6") { $0.revision = 150 },
        keys(from: "key/4", through: "") { _ in },
        keys(from: "key/none", through: "") { _ in },
        keys(from: "b", through: "a") { _ in },
    ]

    @Test(arguments: [1, 5, 25, 100_000]) func partsMakeTheWhole(slice: Int) throws {
        for request in Self.requests {
            let real = try filled()
            let expected = try real.range(request)
            let (parts, _) = try stream(real, request, slice: slice) { step in
                try real.put("key/\(step * 13 % 95)", "later")
                try real.put("key/\(step)/new", "later")
                try real.delete("key/\(step * 5 % 90)")
                if step % 7 == 0 { try real.commit() }
            }
            #expect(try merged(parts) == expected, "\(request)")
            #expect(hasItsTotalsWithTheLastKeys(parts), "\(request)")
            #expect(slice < 100_000 || parts.count == 1)
        }
    }

    /// A slice, a window or a plan may end anywhere: at the last result, at the limit, or among deleted keys.
    @Test(arguments: UInt64(1)...12) func theLastKeysComeWithTheTotals(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        let real = try TestStore()
        func key(_ number: Int) -> String { "key/\(1000 + number)" }
        for number in 0..<400 {
            try real.put(
                key(number), String(repeating: "v", count: random.chance(1, in: 30) ? 3000 : random.next(below: 90)))
        }
        for _ in 0..<4 {
            let first = random.next(below: 400)
            try real.delete(key(first), to: key(first + random.next(below: 120)))
            if random.chance(1, in: 2) { try real.commit() }
            try real.put(key(random.next(below: 450)), "later")
        }
        for _ in 0..<60 {
            let request = Self.keys(from: key(random.next(below: 400)), through: key(random.next(below: 500))) {
                $0.limit = Int64(random.chance(1, in: 3) ? 0 : random.next(below: 80))
                $0.revision = random.chance(1, in: 2) ? 0 : real.store.currentRevision - Int64(random.next(below: 200))
                $0.keysOnly = random.chance(1, in: 4)
            }
            let (parts, _) = try stream(real, request, slice: 1 + random.next(below: 30))
            #expect(try merged(parts) == real.range(request), "seed \(seed): \(request)")
            #expect(hasItsTotalsWithTheLastKeys(parts), "seed \(seed): \(request), \(parts.map(\.kvs.count))")
        }
    }

    @Test func countsTheKeysBehindTheLimitWithoutMessages() throws {
        let real = try TestStore()
        for i in 0..<20_000 { try real.put("key/\(i)", "") }
        // Keys that came later have to be looked at one by one.
        let revision = real.store.currentRevision
        for i in stride(from: 0, to: 20_000, by: 100) { try real.put("key/\(i)/later", "") }
        let (parts, empty) = try stream(real, Self.keys { ($0.limit, $0.revision) = (2, revision) }, slice: 2)
        #expect(parts.map(\.kvs.count) == [2])
        #expect(parts.last?.count == 20_000 && parts.last?.more == true)
        #expect(empty > 3)
    }

    @Test func endsWhenACompactionPassesIt() throws {
        let real = try filled()
        let revision = real.store.currentRevision
        let request = Self.keys { _ in }
        // Its own revision may be compacted: that stays readable.
        let (parts, _) = try stream(real, request, slice: 10) { step in
            if step == 2 { try real.compact(revision) }
            try real.finishCompaction()
        }
        #expect(try merged(parts).kvs.count == real.all().count)
        let error = refusal {
            _ = try stream(real, request, slice: 10) { step in
                try real.put("key/1", "\(step)")
                if step == 2 { try real.compact(real.store.currentRevision) }
            }
        }
        #expect(error == .compacted)
    }

    /// Of a long unary response the beginning is read at once, and the rest when the client has taken that. Neither
    /// changes nor compactions show in between, as long as the history is held.
    @Test(arguments: [1, 5, 25]) func piecesMakeTheWhole(slice: Int) throws {
        var pieces = 0
        for request in Self.requests {
            let real = try filled()
            let message: [UInt8] = try request.serializedBytes()
            var expected: [UInt8] = []
            try real.store.range(message, header: TestStore.header, into: &expected)
            var budget = ReadBudget(units: slice)
            var response: [UInt8] = []
            guard
                let run = try real.store.beginRange(
                    RangeCommand(message), in: message, header: TestStore.header, &budget, into: &response)
            else {
                #expect(response == expected)
                continue
            }
            repeat { budget = ReadBudget(units: slice) } while try !run.step(in: real.store, &budget, keeping: 300)
            response = run.takeResponse()
            var next = run.takeRest()
            #expect(response.count + (next?.left ?? 0) == expected.count, "\(request)")
            while let cursor = next {
                pieces += 1
                try real.put("key/\(pieces * 13 % 95)", "later")
                try real.delete("key/\(pieces * 5 % 90)")
                if pieces % 7 == 0 { try real.compact(real.store.currentRevision) }
                budget = ReadBudget(units: slice)
                next = try part(real, from: cursor, isHeld: true, &budget, into: &response)
                #expect(response.count + (next?.left ?? 0) == expected.count)
            }
            #expect(response == expected, "\(request)")
        }
        #expect(pieces > 10)
    }

    @Test func piecesNeedTheirHistory() throws {
        let real = try filled()
        let message: [UInt8] = try Self.keys { _ in }.serializedBytes()
        var budget = ReadBudget(units: 5)
        var out: [UInt8] = []
        let run = try #require(
            try real.store.beginRange(
                RangeCommand(message), in: message, header: TestStore.header, &budget, into: &out))
        budget = ReadBudget(units: .max)
        #expect(try run.step(in: real.store, &budget, keeping: 0))
        let taken = run.takeRest()
        let rest = try #require(taken)
        #expect(rest.pin?.revision == real.store.currentRevision)
        try real.put("key/1", "later")
        try real.compact(real.store.currentRevision)
        #expect(refusal { _ = try part(real, from: rest, isHeld: false, &budget, into: &out) } == .compacted)
    }

    @Test func refusesWhatItCannotShow() throws {
        let real = try filled()
        #expect(refusal { _ = try stream(real, Self.keys { $0.revision = 1000 }, slice: 1) } == .futureRevision)
        try real.compact(50)
        #expect(refusal { _ = try stream(real, Self.keys { $0.revision = 49 }, slice: 1) } == .compacted)
        #expect(try stream(real, Self.keys { $0.revision = 50 }, slice: 1).parts.isEmpty == false)
    }
}
