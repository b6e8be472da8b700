import Foundation
import MartletClientAPI
import MartletEtcdProto
import SwiftProtobuf
import Testing

@Suite struct RequestSummaryTests {
    @Test func namesRangesAndCounts() throws {
        let request = try Etcdserverpb_RangeRequest(textFormatString: #"key: "a: \n" range_end: "b" limit: 2"#)
        let response: [UInt8] = try Etcdserverpb_RangeResponse.with { $0.count = 7 }.serializedBytes()
        let summary = RequestSummary(.range, request: try request.serializedBytes(), response: response[...])
        #expect(summary.content == #"key:"a: \n" range_end:"b" limit:2"# && summary.responseCount == 7)
    }

    @Test func neverShowsAValue() throws {
        let request = try Etcdserverpb_TxnRequest(
            textFormatString: #"compare { target: VALUE key: "k" value: "secret" } "#
                + #"failure { request_txn { success { request_put { key: "k" value: "secret" } } } }"#)
        let summary = RequestSummary(.txn, request: try request.serializedBytes(), response: [])
        #expect(
            summary.content
                == #"compare:<target:VALUE key:"k" value_size:6> success:<> failure:<request_txn:<compare:<> "#
                + #"success:<request_put:<key:"k" value_size:6>> failure:<>>>"#)
        #expect(summary.requestCount == 1)
    }
}
