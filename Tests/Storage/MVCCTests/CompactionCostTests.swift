import Base
import Foundation
import MartletBackend
import MartletEtcdProto
import MartletMVCC
import StoreTestSupport
import SwiftProtobuf
import Testing

/// A store above the size up to which every compaction records a hash.
@Suite struct CompactionCostTests {
    private let real: TestStore

    init() throws {
        real = try TestStore()
        for first in stride(from: 0, to: 4000, by: 100) {
            let puts = (first..<first + 100).map { key in
                Etcdserverpb_RequestOp.with {
                    ($0.requestPut.key, $0.requestPut.value) = (Data("k\(key)".utf8), Data(count: 9000))
                }
            }
            _ = try real.txn(.with { $0.success = puts })
        }
        try real.commit()
    }

    /// - Returns: the slices that it took.
    private func compact(at revision: Int64) throws -> Int {
        try real.compact(revision)
        var slices = 0
        while try real.store.compactStep() != .idle { slices += 1 }
        return slices
    }

    @Test func aCompactionVisitsWhatItRemoves() throws {
        for key in ["k7", "k2000"] { try real.put(key, "new") }
        try real.delete("k3999")
        #expect(try compact(at: real.put("last", "")) == 2)
        #expect(real.store.counters.compactedRows == 4 && real.store.compactionHashes.isEmpty)
        try real.commit()
        try real.reopen()
        #expect(real.store.keyCount == 4000)
        #expect(try real.store.backend.items(in: .key).count == 4000)
    }

    @Test(arguments: [0, 1] as [Int64]) func aLeadersCheckGetsTheHashOfTheNextCompaction(laterWrites: Int64) throws {
        let first = real.store.currentRevision - laterWrites
        _ = try compact(at: first)
        // The leader skips an answer with another compaction revision than its own record has.
        #expect(try real.store.hashKV(first).compactRevision == first)
        real.store.noteCheck(try Etcdserverpb_HashKVRequest.with { $0.revision = first }.serializedBytes())
        let second = try real.put("k7", "new")
        let expected = try real.store.hashKV(second)
        _ = try compact(at: second)
        #expect(real.store.compactionHashes == [expected])
    }

    @Test func aCrashBringsNoDeletedKeyBack() throws {
        for value in 0..<1100 { try real.put("busy", "\(value)") }
        try real.delete("busy")
        try real.put("a", "old")
        try real.delete("a")
        try real.compact(real.put("last", ""))
        try real.commit()
        while real.store.isCompacting {
            let removed = real.store.counters.compactedRows
            while real.store.isCompacting, real.store.counters.compactedRows < removed + 500 {
                _ = try real.store.compactStep(limit: 50)
            }
            try real.commit()
            try real.reopen()
            #expect(real.store.liveKeyCount == 4001)
        }
        #expect(real.store.keyCount == 4001)
    }
}
