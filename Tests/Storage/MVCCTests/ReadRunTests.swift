import Base
import Foundation
import MartletEtcdProto
import MartletMVCC
import StoreTestSupport
import SwiftProtobuf
import Testing

/// Reads that are answered in slices say the same as those that are answered at once, whatever changes in between.
@Suite struct ReadRunTests {
    private func filled() throws -> TestStore {
        let real = try TestStore()
        for i in 0..<200 {
            let large = i % 20 == 0 ? String(repeating: "v", count: 1000 + i) : ""
            try real.put("key/\(i * 7 % 90)", large + String(repeating: "w", count: i % 10))
            if i % 17 == 3 { try real.delete("key/\(i % 50)") }
            if i % 50 == 0 { try real.commit() }
        }
        return real
    }

    /// Ends a run in slices, with changes between them.
    private func finish(
        _ run: ReadRun?, _ out: [UInt8], in real: TestStore, slice: Int, between: (Int) throws -> Void
    ) throws -> (response: [UInt8], slices: Int) {
        guard let run else { return (out, 1) }
        #expect(out.isEmpty)
        var slices = 1
        var isComplete = false
        while !isComplete {
            try between(slices)
            var budget = ReadBudget(units: slice)
            isComplete = try run.step(in: real.store, &budget)
            slices += 1
        }
        return (run.takeResponse(), slices)
    }

    private func sliced(
        _ real: TestStore, _ request: Etcdserverpb_RangeRequest, slice: Int, between: (Int) throws -> Void = { _ in }
    ) throws -> (Etcdserverpb_RangeResponse, slices: Int) {
        let bytes: [UInt8] = try request.serializedBytes()
        var out: [UInt8] = []
        var budget = ReadBudget(units: slice)
        let run = try real.store.beginRange(
            try RangeCommand(bytes), in: bytes, header: TestStore.header, &budget, into: &out)
        let (response, slices) = try finish(run, out, in: real, slice: slice, between: between)
        return (try Etcdserverpb_RangeResponse(serializedBytes: response), slices)
    }

    private func sliced(
        _ real: TestStore, _ request: Etcdserverpb_TxnRequest, slice: Int, between: (Int) throws -> Void = { _ in }
    ) throws -> (Etcdserverpb_TxnResponse, slices: Int) {
        let bytes: [UInt8] = try request.serializedBytes()
        var out: [UInt8] = []
        var budget = ReadBudget(units: slice)
        let command = try TxnCommand(bytes)
        let run =
            command.isReadOnly
            ? try real.store.beginReadOnlyTxn(bytes, header: TestStore.header, &budget, into: &out)
            : try real.store.beginTxn(command, in: bytes, header: TestStore.header, &budget, into: &out)
        let (response, slices) = try finish(run, out, in: real, slice: slice, between: between)
        return (try Etcdserverpb_TxnResponse(serializedBytes: response), slices)
    }

    private static func keys(
        through end: String, _ change: (inout Etcdserverpb_RangeRequest) -> Void = { _ in }
    ) -> Etcdserverpb_RangeRequest {
        var request = Etcdserverpb_RangeRequest()
        request.key = Data("key".utf8)
        request.rangeEnd = Data(end.utf8)
        change(&request)
        return request
    }

    private static let ranges: [Etcdserverpb_RangeRequest] = {
        var all = [
            keys(through: "kez"),
            keys(through: "\0"),
            keys(through: "\0") { $0.limit = 20 },
            keys(through: "kez") {
                $0.keysOnly = true
                $0.revision = 120
            },
            keys(through: "kez") {
                $0.minModRevision = 60
                $0.maxCreateRevision = 150
                $0.limit = 7
            },
            keys(through: "\0") { $0.countOnly = true },
        ]
        for target in [Etcdserverpb_RangeRequest.SortTarget.key, .version, .create, .mod, .value] {
            for (limit, revision) in [(0, 0), (3, 0), (0, 130), (50, 0)] as [(Int64, Int64)] {
                all.append(
                    keys(through: "kez") {
                        $0.sortOrder = limit == 3 ? .ascend : .descend
                        $0.sortTarget = target
                        $0.limit = limit
                        $0.revision = revision
                        $0.keysOnly = limit == 3
                    })
            }
        }
        return all
    }()

    private func change(_ real: TestStore, _ slice: Int) throws {
        try real.put("key/\(slice * 13 % 95)", "later")
        try real.put("key/\(slice)/new", "later")
        try real.delete("key/\(slice * 5 % 90)")
        if slice % 7 == 0 { try real.commit() }
    }

    @Test(arguments: [1, 5, 100_000]) func slicesGiveTheWholeAnswer(slice: Int) throws {
        let real = try filled()
        for request in Self.ranges {
            let expected = try real.range(request)
            let (found, slices) = try sliced(real, request, slice: slice)
            #expect(found == expected, "\(request)")
            // What is only counted takes next to nothing, also behind a limit.
            let isInKeyOrder = request.sortTarget == .key && request.sortOrder != .descend
            let isShort = isInKeyOrder && (1...Int64(slice)).contains(request.limit)
            let isCut = slice <= 5 && !request.countOnly && !isShort
            #expect((slices > 1) == isCut, "\(slices) slices of \(slice) for \(request)")
        }
        let (nothing, _) = try sliced(real, Self.keys(through: "a"), slice: slice)
        #expect(nothing.count == 0 && nothing.hasHeader)
    }

    @Test func allOfItIsOfOneRevision() throws {
        let real = try filled()
        for request in Self.ranges {
            let expected = try real.range(request)
            let (found, _) = try sliced(real, request, slice: 25) { try change(real, $0) }
            #expect(found == expected, "\(request)")
        }
    }

    // MARK: Transactions

    private typealias Operation = Etcdserverpb_RequestOp

    private static func txn(
        _ compares: [Etcdserverpb_Compare], _ success: [Operation.OneOf_Request],
        else failure: [Operation.OneOf_Request] = []
    ) -> Etcdserverpb_TxnRequest {
        .with {
            $0.compare = compares
            $0.success = success.map { request in .with { $0.request = request } }
            $0.failure = failure.map { request in .with { $0.request = request } }
        }
    }

    private static func put(_ key: String, previous: Bool = false) -> Operation.OneOf_Request {
        .requestPut(
            .with {
                $0.key = Data(key.utf8)
                $0.value = Data("put".utf8)
                $0.prevKv = previous
            })
    }

    private static func delete(_ key: String, to end: String) -> Operation.OneOf_Request {
        .requestDeleteRange(
            .with {
                $0.key = Data(key.utf8)
                $0.rangeEnd = Data(end.utf8)
                $0.prevKv = true
            })
    }

    private static let everything = Operation.OneOf_Request.requestRange(keys(through: "\0"))
    private static let byValue = Operation.OneOf_Request.requestRange(
        keys(through: "\0") {
            $0.sortTarget = .value
            $0.sortOrder = .descend
            $0.limit = 5
        })
    private static let exists = Etcdserverpb_Compare.with {
        $0.key = Data("key".utf8)
        $0.rangeEnd = Data("kez".utf8)
        $0.target = .create
        $0.result = .greater
        $0.createRevision = 0
    }

    /// Each sees what the operations before it did, and nothing of those behind it.
    private static let txns = [
        txn([everything, byValue]),
        txn([exists], [everything], else: []),
        txn([exists], [], else: [everything]),
        txn([everything, put("key/1"), everything, put("new"), byValue, everything, delete("key/3", to: "key/5")]),
        txn([delete("key/3", to: "key/5"), everything, put("key/99", previous: true), everything]),
        txn([
            put("key/1", previous: true),
            .requestTxn(
                txn(
                    [exists],
                    [
                        everything, put("key/2", previous: true), everything,
                        .requestTxn(txn([], [delete("key/5", to: "key/6"), everything])),
                    ])),
            everything, put("last"),
        ]),
    ]

    private static func txn(_ success: [Operation.OneOf_Request]) -> Etcdserverpb_TxnRequest { txn([], success) }

    @Test(arguments: [1, 9, 100_000]) func transactionsSeeTheirOwnMoment(slice: Int) throws {
        for request in Self.txns {
            let expected = try filled().txn(request)
            let real = try filled()
            let (found, slices) = try sliced(real, request, slice: slice) { try change(real, $0) }
            #expect(found == expected, "\(request)")
            #expect(slice < 100_000 || slices == 1, "\(slices) slices of \(slice)")
        }
    }

    /// A slice that ends with a single key is not followed by the key behind it.
    @Test func singleKeysStaySingle() throws {
        let real = try TestStore()
        try real.put("k", "1")
        try real.put("k\0", "2")
        let single = Operation.OneOf_Request.requestRange(.with { $0.key = Data("k".utf8) })
        let (found, slices) = try sliced(real, Self.txn([single, single]), slice: 1)
        #expect(found.responses.map(\.responseRange.kvs.count) == [1, 1])
        #expect(found.responses.map(\.responseRange.count) == [1, 1])
        #expect(slices > 1)
    }

    @Test func withoutAnswerOnlyTheChangesAreMade() throws {
        for request in Self.txns {
            let (real, other) = (try filled(), try filled())
            let bytes: [UInt8] = try request.serializedBytes()
            try other.txn(request)
            var out: [UInt8] = []
            var budget = ReadBudget(units: 100)
            let ranges = real.store.counters.ranges
            let run = try real.store.beginTxn(
                try TxnCommand(bytes), in: bytes, header: TestStore.header, isAwaited: false, &budget, into: &out)
            #expect(run == nil && out.isEmpty && !budget.isSpent)
            #expect(real.store.counters.ranges == ranges)
            #expect(try real.all() == other.all())
            #expect(real.store.currentRevision == other.store.currentRevision)
        }
        // Their revisions are checked all the same: what is refused is refused by all members.
        let real = try filled()
        let old = Self.txn([
            Self.put("k"), .requestRange(Self.keys(through: "\0") { $0.revision = 1_000_000 }),
        ])
        let bytes: [UInt8] = try old.serializedBytes()
        var out: [UInt8] = []
        var budget = ReadBudget(units: 100)
        #expect(
            refusal {
                _ = try real.store.beginTxn(
                    try TxnCommand(bytes), in: bytes, header: TestStore.header, isAwaited: false, &budget, into: &out)
            } == .futureRevision)
        #expect(try real.get("k") == nil)
    }

    @Test func deletesGiveBackWhatTheyFound() throws {
        for slice in [1, 20, 100_000] {
            let (real, other) = (try filled(), try filled())
            let request = Etcdserverpb_DeleteRangeRequest.with {
                $0.key = Data("key/2".utf8)
                $0.rangeEnd = Data("key/7".utf8)
                $0.prevKv = true
            }
            let expected = try other.deleteRange(request)
            let bytes: [UInt8] = try request.serializedBytes()
            var out: [UInt8] = []
            var budget = ReadBudget(units: slice)
            let run = try real.store.beginDeleteRange(
                try DeleteRangeCommand(bytes), in: bytes, header: TestStore.header, &budget, into: &out)
            #expect(try real.all() == other.all())
            let (response, _) = try finish(run, out, in: real, slice: slice) { try change(real, $0) }
            #expect(try Etcdserverpb_DeleteRangeResponse(serializedBytes: response) == expected)
        }
    }
}
