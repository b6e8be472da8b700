import Base
import Foundation
import MartletEtcdProto
import MartletMVCC
import StoreTestSupport
import SwiftProtobuf
import Testing

/// Any response keeps to its window, and its pieces are together what the store gives at once.
@Suite struct PartSizeTests {
    private func filled() throws -> TestStore {
        let real = try TestStore()
        for i in 0..<120 {
            try real.put("key/\(i * 7 % 50)", String(repeating: "v", count: i % 20 == 0 || i == 110 ? 3000 : i % 30))
            if i % 17 == 3 { try real.delete("key/\(i % 50)") }
            if i == 100 { try real.commit() }
        }
        return real
    }

    private func range(_ random: inout SeededGenerator) -> Etcdserverpb_RangeRequest {
        .with {
            $0.key = Data("key/\(random.next(below: 3) * 10)".utf8)
            if random.chance(4, in: 5) { $0.rangeEnd = Data([0]) }
            if random.chance(1, in: 3) { $0.limit = Int64(random.next(below: 40)) }
            if random.chance(1, in: 4) { $0.revision = 90 }
            if random.chance(1, in: 6) { $0.minModRevision = 80 }
            ($0.keysOnly, $0.countOnly) = (random.chance(1, in: 6), random.chance(1, in: 12))
            if random.chance(1, in: 3) {
                ($0.sortTarget, $0.sortOrder) = (random.chance(1, in: 2) ? .mod : .value, .descend)
            }
        }
    }

    private func transaction(_ random: inout SeededGenerator) -> Etcdserverpb_TxnRequest {
        let changes: [Etcdserverpb_RequestOp] = [
            .with { ($0.requestPut.key, $0.requestPut.prevKv) = (Data("key/0".utf8), true) },
            .with {
                $0.requestDeleteRange = .with {
                    ($0.key, $0.rangeEnd, $0.prevKv) = (Data("key/2".utf8), Data([0]), true)
                }
            },
            .with { $0.requestTxn.success = [.with { $0.requestRange = range(&random) }, .init()] },
        ]
        var txn = Etcdserverpb_TxnRequest()
        for change in changes {
            if random.chance(2, in: 3) { txn.success.append(.with { $0.requestRange = range(&random) }) }
            if random.chance(1, in: 3) { txn.success.append(change) }
        }
        return txn
    }

    /// As a member reads them, by plans where there are some, while the store changes.
    private func rest(from cursor: RangeCursor?, in real: TestStore, partSize: Int) throws -> [[UInt8]] {
        var (pieces, next) = ([[UInt8]](), cursor)
        while var cursor = next {
            try real.put("key/\(pieces.count % 60)", "later")
            var (budget, piece) = (ReadBudget(units: 30, partSize: partSize), [UInt8]())
            let limit = 2 * max(partSize, cursor.partBytes) + 1
            let plan = real.store.planPart(from: cursor, isHeld: true, header: TestStore.header, &budget)
            if let read = plan?.read(limit: limit) {
                (piece, next) = read
            } else {
                (cursor, budget) = (plan?.beginning ?? cursor, ReadBudget(units: 30, partSize: partSize))
                next = try real.store.appendPart(
                    from: cursor, isHeld: true, header: TestStore.header, &budget, into: &piece)
            }
            #expect(piece.count <= limit && cursor.left == piece.count + (next?.left ?? 0))
            pieces.append(piece)
        }
        return pieces
    }

    @Test(arguments: UInt64(0)..<4) func aPlannedTransactionShowsItsRevision(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        var (planned, divided) = (0, 0)
        for _ in 0..<60 {
            let real = try filled()
            var txn = Etcdserverpb_TxnRequest()
            txn.compare = [.with { ($0.key, $0.version) = (Data("key/1".utf8), Int64(random.next(below: 4))) }]
            for branch in [\Etcdserverpb_TxnRequest.success, \.failure] {
                for _ in 0...random.next(below: 3) {
                    var range = range(&random)
                    (range.sortTarget, range.sortOrder, range.minModRevision) = (.key, .none, 0)
                    txn[keyPath: branch].append(.with { $0.requestRange = range })
                }
            }
            let (request, header): ([UInt8], _) = (try txn.serializedBytes(), TestStore.header)
            var expected: [UInt8] = []
            try real.store.txn(TxnCommand(request), in: request, header: header, into: &expected)
            let partSize = [30, 2500, 1 << 20][random.next(below: 3)]
            var budget = ReadBudget(units: 1000, partSize: partSize)
            guard let plan = try real.store.planTxn(TxnCommand(request), in: request, header: header, rows: 1, &budget)
            else { continue }
            for number in 0..<50 { try real.put("key/\(number)5", "between") }
            try real.delete("key/20")
            try real.commit()
            let (first, next) = try #require(plan.read(limit: partSize))
            (planned, divided) = (planned + 1, divided + (next == nil ? 0 : 1))
            #expect(first.count <= partSize + 100, "seed \(seed)")
            #expect(try first + rest(from: next, in: real, partSize: partSize).joined() == expected, "seed \(seed)")

            let again = try real.store.beginRange(at: plan.beginning, isHeld: true)
            repeat { budget = ReadBudget(units: 20) } while try !again.step(in: real.store, &budget)
            #expect(again.takeResponse() == expected, "seed \(seed)")
        }
        #expect(planned > 20 && divided > 5 && divided < planned)
    }

    @Test(arguments: UInt64(0)..<4) func piecesMakeTheWhole(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        var divided = 0
        for _ in 0..<50 {
            let (real, twin) = (try filled(), try filled())
            let partSize = [0, 30, 200, 2500][random.next(below: 4)]
            var budget = ReadBudget(units: [2, 20, 1000][random.next(below: 3)], partSize: partSize)
            var (expected, first) = ([UInt8](), [UInt8]())
            var (run, next): (ReadRun?, RangeCursor?) = (nil, nil)
            let header = TestStore.header
            if random.chance(1, in: 2) {
                let request: [UInt8] = try transaction(&random).serializedBytes()
                try twin.store.txn(TxnCommand(request), in: request, header: header, into: &expected)
                run = try real.store.beginTxn(TxnCommand(request), in: request, header: header, &budget, into: &first)
            } else {
                let request: [UInt8] = try range(&random).serializedBytes()
                try twin.store.range(request, header: header, into: &expected)
                var slice = budget
                if let plan = try real.store.planRange(
                    RangeCommand(request), in: request, header: header, rows: 1, &slice)
                {
                    (first, next) = try #require(plan.read(limit: partSize))
                } else {
                    run = try real.store.beginRange(
                        RangeCommand(request), in: request, header: header, &budget, into: &first)
                }
            }
            if let run {
                repeat {
                    budget = ReadBudget(units: 20)
                } while try !run.step(in: real.store, &budget, keeping: partSize)
                (first, next) = (run.takeResponse(), run.takeRest())
            }
            // The headers of a transaction and of its operations do not count.
            #expect(first.count <= 2 * partSize + 100, "seed \(seed)")
            if next != nil { divided += 1 }
            #expect(try first + rest(from: next, in: real, partSize: partSize).joined() == expected, "seed \(seed)")
        }
        #expect(divided > 20)
    }
}
