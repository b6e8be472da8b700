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
        var batch = EventBatch(from: 1)
        #expect(try !test.store.readEvents(into: &batch, limit: limit))
        #expect(try test.store.readEvents(into: &batch, limit: limit))
        #expect(batch.events.count == limit + 1)
    }

    @Test func aKeyThatItsRevisionHasCreatedHasNoPreviousValue() throws {
        let test = try TestStore()
        for key in ["a", "k"] { _ = try test.put(key, "old") }
        let puts: [Etcdserverpb_RequestOp] = ["a", "k"].map { key in .with { $0.requestPut.key = Data(key.utf8) } }
        let deletion = Etcdserverpb_RequestOp.with {
            ($0.requestDeleteRange.key, $0.requestDeleteRange.rangeEnd) = (Data("k".utf8), Data([0]))
        }
        _ = try test.txn(.with { $0.success = [deletion] + puts })
        var batch = EventBatch(from: 4, withPrevious: .all)
        _ = try test.store.readEvents(into: &batch)
        #expect(batch.events.map { $0.previousEnd > $0.fields.upperBound } == [true, true, false])
    }
}
