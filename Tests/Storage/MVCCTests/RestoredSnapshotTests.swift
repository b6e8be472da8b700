import Base
import Foundation
import MartletBackend
import MartletBolt
import MartletEtcdProto
import MartletMVCC
import PlatformSim
import StoreTestSupport
import TestSupport
import Testing

/// What `etcdutl snapshot restore --bump-revision 1000 --mark-compacted` (since 3.6) leaves: a row without a value that
/// raises the revision, and a compaction there that is still to be carried out. The figures are those of 3.7.1.
@Suite struct RestoredSnapshotTests {
    /// The rows of docs/formats/backend.md: put a=1, put b=1, put a=2, delete b, put c=1.
    private static let rows = [
        ("00000000000000025f0000000000000000", "0a01611002180220012a0131"),
        ("00000000000000035f0000000000000000", "0a01621003180320012a0131"),
        ("00000000000000045f0000000000000000", "0a01611002180420022a0132"),
        ("00000000000000055f000000000000000074", "0a0162"),
        ("00000000000000065f0000000000000000", "0a01631006180620012a0131"),
        ("00000000000003ee5f0000000000000000", ""),
    ]

    private func restored() throws -> TestStore {
        let disk = SimDisk()
        try TestStore(on: disk).file.close()
        let database = try Database.open(TestStore.path, on: disk)
        let transaction = try database.beginWrite()
        for (key, value) in Self.rows {
            try transaction.put(Hex.bytes(key), Hex.bytes(value), in: Array("key".utf8))
        }
        try transaction.put(
            Array("scheduledCompactRev".utf8), Hex.bytes("00000000000003ee5f0000000000000000"), in: Array("meta".utf8))
        try transaction.commit()
        try database.close()
        return try TestStore(on: disk)
    }

    private func hash(_ test: TestStore, at revision: Int64 = 0) throws -> UInt32 {
        try test.store.hashKV(revision).hash
    }

    @Test func theRevisionIsRaisedAndCompacted() throws {
        let test = try restored()
        #expect(test.store.currentRevision == 1006)
        #expect(test.store.compactRevision == 1006)
        #expect(refusal { _ = try test.get("a", revision: 1005) } == .compacted)
        #expect(try test.get("a", revision: 1006) == "2")
        #expect(try test.all().map { String(decoding: $0.key, as: UTF8.self) } == ["a", "c"])
        #expect(test.store.isCompacting)
        // The removal changes no hash, and is gone through again after a restart in the middle of it.
        #expect(try hash(test) == 990_568_773)
        try test.reopen()
        try test.finishCompaction()
        #expect(try hash(test) == 990_568_773)
        #expect(test.store.compactionHashes.isEmpty)
        try test.commit()
        try test.reopen()
        #expect(!test.store.isCompacting && test.store.currentRevision == 1006)
        #expect(test.store.counters.compactions == 0)
    }

    @Test func whatFollowsHashesAsInEtcd() throws {
        let test = try restored()
        try test.finishCompaction()
        #expect(try test.put("d", "1") == 1007)
        #expect(try hash(test) == 955_458_371)
        #expect(try hash(test, at: 1006) == 990_568_773)
        try test.compact(1007)
        try test.finishCompaction()
        #expect(try hash(test) == 955_458_371)
        #expect(try test.put("d", "2") == 1008)
        try test.compact(1008)
        try test.finishCompaction()
        // The row without a value stays for good.
        #expect(try hash(test) == 3_930_162_549)
        try test.commit()
        try test.reopen()
        #expect(try hash(test) == 3_930_162_549)
        #expect(test.store.currentRevision == 1008)
    }

    /// A cluster that was restored so may be restored so once more.
    @Test func aSecondTime() throws {
        let test = try restored()
        try test.finishCompaction()
        try test.put("d", "1")
        try test.commit()
        try test.file.close()
        let database = try Database.open(TestStore.path, on: test.disk)
        let transaction = try database.beginWrite()
        let mark = Hex.bytes("00000000000007d75f0000000000000000")
        try transaction.put(mark, [], in: Array("key".utf8))
        try transaction.put(Array("scheduledCompactRev".utf8), mark, in: Array("meta".utf8))
        try transaction.commit()
        try database.close()
        let again = try TestStore(on: test.disk)
        #expect(again.store.currentRevision == 2007 && again.store.compactRevision == 2007)
        try again.finishCompaction()
        #expect(again.store.counters.compactedRows == 1)
        #expect(try again.all().count == 3)
    }
}
