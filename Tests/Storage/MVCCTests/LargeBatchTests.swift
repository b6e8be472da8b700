import Base
import Foundation
import MartletBackend
import MartletEtcdProto
import MartletMVCC
import StoreTestSupport
import SwiftProtobuf
import Testing

@Suite struct LargeBatchTests {
    /// Rows that wait for a commit are kept in blocks of 2 MiB.
    @Test func rowsAndChecksumDoNotDependOnCommits() throws {
        let sizes = [10, 900_000, 1_100_000, 97_000, 0, 2_200_000, 5, 700_000]
        let request = Etcdserverpb_TxnRequest.with { txn in
            txn.success = sizes.enumerated().map { number, size in
                .with {
                    $0.requestPut.key = Data([UInt8(number) + 1])
                    $0.requestPut.value = Data(repeating: UInt8(number), count: size)
                }
            }
        }
        let all = Etcdserverpb_RangeRequest.with { ($0.key, $0.rangeEnd) = (Data([1]), Data([9])) }
        let checksums = try [true, false].map { commitsFirst in
            let test = try TestStore()
            try test.put("before", String(repeating: "v", count: 1_500_000))
            if commitsFirst { try test.commit() }
            test.store.backend.beginEffects(of: LogIndex(2)) { [] }
            try test.txn(request)
            test.store.backend.endEffects()
            let effects = test.store.backend.effects
            #expect(try test.range(all).kvs.map(\.value) == request.success.map(\.requestPut.value))
            try test.commit()
            try test.reopen()
            #expect(try test.range(all).kvs.map(\.value) == request.success.map(\.requestPut.value))
            return effects
        }
        #expect(checksums[0] == checksums[1] && checksums[0] != ApplyChecksum())
    }
}
