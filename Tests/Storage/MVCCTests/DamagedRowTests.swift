import Foundation
import MartletBackend
import MartletEtcdProto
import MartletMVCC
import Platform
import PlatformSim
import StoreTestSupport
import SwiftProtobuf
import Testing

/// No write takes over a damaged row or depends on one, even if a read has verified the row's page a moment ago.
@Suite struct DamagedRowTests {
    enum Write: CaseIterable {
        case keepingValue, keepingLease, keepingValueAfterAnotherPut, keepingValueInNestedTxn
        case comparingValue, comparingRange
    }

    private func perform(_ write: Write, in real: TestStore) throws {
        var put = Etcdserverpb_PutRequest.with { $0.key = Data("target".utf8) }
        put.ignoreLease = write == .keepingLease
        put.ignoreValue = write != .keepingLease
        let keeping = Etcdserverpb_RequestOp.with { $0.requestPut = put }
        var txn = Etcdserverpb_TxnRequest()
        txn.success = [.with { $0.requestPut.key = Data("other".utf8) }]
        switch write {
        case .keepingValue, .keepingLease:
            try real.put(put)
            return
        case .keepingValueAfterAnotherPut: txn.success.append(keeping)
        case .keepingValueInNestedTxn: txn.success.append(.with { $0.requestTxn.success = [keeping] })
        case .comparingValue, .comparingRange:
            var compare = Etcdserverpb_Compare.with { $0.key = put.key }
            compare.target = .value
            compare.value = Data("precious".utf8)
            if write == .comparingRange { compare.rangeEnd = Data("targets".utf8) }
            txn.compare = [compare]
        }
        try real.txn(txn)
    }

    /// Returns a store in which the key `target` has just been read. Without further keys, its bucket is inline.
    private func filled(on disk: SimDisk, furtherKeys: Int) throws -> TestStore {
        let real = try TestStore(on: disk)
        try real.put("target", "precious")
        for number in 0..<furtherKeys { try real.put("k\(number)", String(repeating: "v", count: 400)) }
        try real.commit()
        #expect(try real.get("target") == "precious")
        return real
    }

    private func expectDamage(_ write: Write, in real: TestStore) {
        let revision = real.store.currentRevision
        let error = #expect(throws: StoreError.self) { try perform(write, in: real) }
        #expect(error?.isDamage == true, "\(String(describing: error))")
        #expect(real.store.currentRevision == revision && !real.store.isInsideTransaction)
    }

    @Test(arguments: Write.allCases, [0, 30]) func aDamagedValueChangesNothing(write: Write, furtherKeys: Int) throws {
        let healthy = try filled(on: SimDisk(), furtherKeys: furtherKeys)
        try perform(write, in: healthy)
        #expect(healthy.store.currentRevision == 3 + Int64(furtherKeys), "the control")

        let disk = SimDisk()
        let real = try filled(on: disk, furtherKeys: furtherKeys)
        for place in try disk.contents(of: real.path).ranges(of: Array("precious".utf8)) {
            try disk.flipBit(0, at: Int64(place.lowerBound), of: real.path)
        }
        expectDamage(write, in: real)
    }

    @Test func aRowThatDamageHidesIsReportedAsDamage() throws {
        let disk = SimDisk()
        let real = try filled(on: disk, furtherKeys: 30)
        // The row's key precedes its value, and ends with the sub revision.
        for place in try disk.contents(of: real.path).ranges(of: Array("\n\u{6}target".utf8)) {
            try disk.flipBit(0, at: Int64(place.lowerBound - 1), of: real.path)
        }
        expectDamage(.keepingValue, in: real)
    }
}
