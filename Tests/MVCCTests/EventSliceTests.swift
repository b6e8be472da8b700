import Foundation
import MartletEtcdProto
import MartletMVCC
import StoreTestSupport
import SwiftProtobuf
import Testing

@Suite struct EventSliceTests {
    /// No slice of an even number of rows ends with a revision here, so the history would come as one message.
    @Test(arguments: [2, 10, 1000]) func aBatchIsCompleteAfterTwoSlices(limit: Int) throws {
        let test = try TestStore()
        _ = try test.put("first", "v")
        let pair = Etcdserverpb_TxnRequest.with {
            $0.success = ["a", "b"].map { key in .with { $0.requestPut.key = Data(key.utf8) } }
        }
        for _ in 0..<1200 { _ = try test.txn(pair) }
        var batch = EventBatch(from: 1, hasPrevious: false)
        #expect(try !test.store.readEvents(into: &batch, limit: limit))
        #expect(try test.store.readEvents(into: &batch, limit: limit))
        #expect(batch.events.count == limit + 1)
    }
}
