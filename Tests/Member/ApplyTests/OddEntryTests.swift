import Base
import Foundation
import MartletApply
import MartletEtcdProto
import MartletMVCC
import TestSupport
import Testing

/// Entries as no encoder writes them, but as one of Go's protobuf libraries reads them: the effect is the one in etcd.
@Suite struct OddEntryTests {
    /// A store with the keys a, b, c.
    private func filled(clusterVersion: String = "3.7.0") throws -> TestApplier {
        let test = try TestApplier()
        try test.apply { $0.clusterVersionSet.ver = clusterVersion }
        for key in ["a", "b", "c"] { try test.apply { $0.put.key = Data(key.utf8) } }
        return test
    }

    private func entry(_ field: Int, _ request: String) -> [UInt8] {
        var out: [UInt8] = []
        Wire.appendBytesField(field, Hex.bytes(request), to: &out)
        Wire.appendBytesField(100, [0x08, 0x09], to: &out)
        return out
    }

    /// Only Martlets have ever logged such an entry. etcd up to 3.6 deletes everything from the key on.
    @Test(arguments: [("3.5.0", 0), ("3.6.0", 0), ("3.7.0", 2)])
    func emptyRangeEnds(clusterVersion: String, left: Int) throws {
        for request in ["0a0161 1200", "1200 0a0161"] {
            let test = try filled(clusterVersion: clusterVersion)
            try test.apply(entry(5, request))
            #expect(test.applier.store.liveKeyCount == left, "delete_range { \(request) }")
        }
        let test = try filled(clusterVersion: clusterVersion)
        try test.apply(entry(6, "1207 1a05 0a0161 1200"))
        #expect(test.applier.store.liveKeyCount == left, "inside a transaction")
        // Version of a = 1 holds for a alone, and not for all keys once b has version 2.
        let compared = try filled(clusterVersion: clusterVersion)
        try compared.apply { $0.put.key = Data("b".utf8) }
        try compared.apply(entry(6, "0a08 1a0161 2001 820400 1208 1a06 0a0161 120162"))
        #expect(compared.applier.store.liveKeyCount == (left == 0 ? 3 : 2), "in a compare")
        // The second compare, of c alone, holds, and says nothing about the first.
        let both = try filled(clusterVersion: clusterVersion)
        try both.apply { $0.put.key = Data("b".utf8) }
        try both.apply(entry(6, "0a08 1a0161 2001 820400 0a08 1a0163 2001 820400 1208 1a06 0a0161 120162"))
        #expect(both.applier.store.liveKeyCount == (left == 0 ? 3 : 2), "in the first of two compares")
    }

    @Test(arguments: [
        ("unknown group", "0a0164 3b 0801 3c"), ("field number 2^29", "0a0164 808080801001"),
        ("varint of more than 64 bits", "0a0164 20ffffffffffffffffff7f"),
        ("field 3 with another type", "0a0164 1a0101"), ("field number 2^32 + 1", "8a80808080010164"),
        ("key twice", "0a0163 0a0164"),
    ])
    func putsOfD(name: String, request: String) throws {
        let test = try filled()
        guard case .response = try test.apply(entry(4, request)).outcome else {
            Issue.record("\(name): refused")
            return
        }
        #expect(test.applier.store.liveKeyCount == 4, "\(name)")
    }

    /// etcd 3.7 takes a known field with another wire type for unknown, and logs it behind the known ones.
    @Test func leasesWithFieldsOfOtherTypes() throws {
        let test = try filled()
        try test.apply(entry(8, "083c 1007 0d01000000"))
        #expect(test.applier.store.lease(LeaseID(7)) != nil)
        guard case .response = try test.apply(entry(9, "0807 0d01000000")).outcome else {
            Issue.record("the revocation was refused")
            return
        }
        #expect(test.applier.store.lease(LeaseID(7)) == nil)
    }

    @Test func enumsHaveThirtyTwoBits() throws {
        let test = try filled()
        // Activate, member 1, NOSPACE, each number with a bit above the 32nd.
        try test.apply(entry(10, "088180808010 1001 188180808010"))
        #expect(test.applier.alarms.all == [Alarm(member: MemberID(1), kind: .noSpace)])
        // Result 2^32: equal; target 2^32 + 3: value.
        let other = try filled()
        try other.apply(entry(6, "0a12 088080808010 108380808010 1a0161 3a0178 1a08 1a06 0a0161 120164"))
        #expect(other.applier.store.liveKeyCount == 0)
    }

    /// More levels than an etcd takes by default, which its `--max-txn-ops` allows.
    @Test func deeplyNestedTransactions() throws {
        var txn: [UInt8] = Hex.bytes("1205 1203 0a0164")
        for _ in 1..<300 {
            var operation: [UInt8] = []
            Wire.appendBytesField(4, txn, to: &operation)
            txn = []
            Wire.appendBytesField(2, operation, to: &txn)
        }
        let test = try filled()
        try test.apply(entry(6, Hex.text(txn)))
        #expect(test.applier.store.liveKeyCount == 4)
    }

    /// No etcd survives such an entry; here it changes nothing.
    @Test func requestsThatNobodyCanRead() throws {
        let test = try filled()
        for request in ["0a05 64", "0c", "0a0164 00 00", "0a0164 3b"] {
            guard case .failure(let error) = try test.apply(entry(4, request)).outcome else {
                Issue.record("\(request) was carried out")
                continue
            }
            #expect(error.code == .internal)
        }
        #expect(test.applier.store.liveKeyCount == 3)
    }
}
