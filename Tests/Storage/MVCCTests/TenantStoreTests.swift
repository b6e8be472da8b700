import Base
import Foundation
import MartletEtcdProto
import MartletMVCC
import MartletTenancy
import StoreTestSupport
import SwiftProtobuf
import Testing

@Suite("What a store knows about its tenants") struct TenantStoreTests {
    private func define(_ name: String, prefix: String, in real: TestStore, lease: Int64 = 0) throws {
        try real.put("__martlet/tenants/\(name)", "{\"prefix\":\"\(prefix)\"}", lease: lease)
    }

    /// The index has several levels, and tenants are defined over keys that exist.
    @Test(arguments: 1...6 as ClosedRange<UInt64>) func sizesAndLeasesFollowTheKeys(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        let real = try TestStore()
        for id in Int64(1)...9 { real.store.grantLease(LeaseRecord(id: LeaseID(id), timeToLive: 60)) }
        func key() -> String { "\(random.next(below: 4))/\(random.next(below: 3000))" }
        for step in 1...12_000 {
            switch random.next(below: 1000) {
            case 0:
                let start = key()
                _ = try real.delete(start, to: start + "~")
            case 1: try real.compact(try real.put(key(), ""))
            case 2:
                let id = LeaseID(Int64(1 + random.next(below: 9)))
                try real.store.revokeLease(id)
                real.store.grantLease(LeaseRecord(id: id, timeToLive: 60))
            case 3, 4, 5:
                let number = random.next(below: 4)
                try define("t\(number)", prefix: "\(number)/", in: real)
            case 6: _ = try real.delete("__martlet/tenants/t\(random.next(below: 4))")
            case 7..<200: _ = try real.delete(key())
            default:
                let lease = random.chance(1, in: 200) ? Int64(1 + random.next(below: 9)) : 0
                try real.put(key(), String(repeating: "v", count: random.next(below: 50)), lease: lease)
            }
            guard step % 2000 == 0 else { continue }
            if step == 8000 {
                try real.commit()
                try real.reopen()
            }
            let all = try real.range(.with { ($0.key, $0.rangeEnd) = (Data([0]), Data([0])) }).kvs
            #expect(real.store.tenants.tenants.count == all.count { Tenant.isDefinition($0.key) }, "seed \(seed)")
            for tenant in real.store.tenants.tenants {
                let own = all.filter { $0.key.starts(with: tenant.prefix) }
                let size = real.store.size(of: tenant)
                #expect(size.keys == own.count, "seed \(seed)")
                #expect(size.bytes == own.reduce(0) { $0 + $1.key.count + $1.value.count }, "seed \(seed)")
                #expect(
                    real.store.leaseCount(of: tenant) == Set(own.map(\.lease)).subtracting([0]).count, "seed \(seed)")
            }
        }
    }

    @Test func theOlderOfTwoOverlappingDefinitionsCountsUntilItIsDeleted() throws {
        let real = try TestStore()
        try define("z", prefix: "/a/b/", in: real)
        try define("a", prefix: "/a/", in: real)
        real.store.grantLease(LeaseRecord(id: LeaseID(1), timeToLive: 60))
        try define("leased", prefix: "/l/", in: real, lease: 1)
        #expect(real.store.tenants.tenants.map(\.name) == ["z"] && real.store.tenants.ignored.count == 2)
        _ = try real.delete("__martlet/tenants/z")
        #expect(real.store.tenants.tenants.map(\.name) == ["a"])
    }

    @Test func aFloodOfDefinitionsIsReadOnlyUpToALimit() throws {
        let real = try TestStore()
        let flood = Etcdserverpb_TxnRequest.with {
            $0.success = (0..<TenantTable.definitionLimit + 100).map { number in
                .with { $0.requestPut.key = Data(Tenant.key(of: "junk\(number)")) }
            }
        }
        _ = try real.txn(flood)
        try define("a", prefix: "/a/", in: real)
        #expect(
            real.store.tenants.tenants.count == 1 && real.store.tenants.ignored.count == TenantTable.definitionLimit)
    }

    @Test(arguments: ["/ci/job-%d/log", "/job-%d/log"], [false, true])
    func anIdlePrefixIsNotNamedAsWhatFillsTheStore(layout: String, growsAfterTheScan: Bool) throws {
        let real = try TestStore()
        for number in 0..<20 { try real.put("/shop/settings/\(number)", String(repeating: "v", count: 1000)) }
        real.store.ledger = SpaceLedger(stepBytes: 0)
        while growsAfterTheScan, real.store.hasRowsToScan { try real.store.scanRows(limit: 100) }
        for number in 0..<300 { try real.put(String(format: layout, number), String(repeating: "v", count: 1000)) }
        while real.store.hasRowsToScan { try real.store.scanRows(limit: 100) }
        let named = try #require(real.store.ledger).fastestGrowingPrefix.prefix
        #expect(named == (layout.hasPrefix("/ci/") ? Array("/ci/".utf8) : nil))
    }
}
