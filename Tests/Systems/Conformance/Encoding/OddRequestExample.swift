import Foundation
import MartletEtcdProto
import SwiftProtobuf
import TestSupport
import Testing

/// A request that has made the members of a mixed cluster differ, or would.
struct OddRequestExample: Sendable, CustomTestStringConvertible {
    enum Outcome: Sendable {
        case accepted
        case refused(EtcdError)
        /// Whatever the member says, as long as all hold the same data.
        case any
    }

    var name: String
    /// Sent before, in order; their answers do not count.
    var before: [KVRequest] = []
    var request: KVRequest
    /// How it is written; nil for the plain form.
    var hex: String?
    /// Whether an etcd is asked, or else the Martlet.
    var asksEtcd = false
    var outcome = Outcome.accepted
    var testDescription: String { name }

    private static let keys = ["a", "b", "c"].map { EdgeCase.put($0, value: "1") }
    private static let put = EdgeCase.put("a", value: "1")

    static let all: [OddRequestExample] = [
        OddRequestExample(
            name: "a delete with an empty range_end", before: keys, request: EdgeCase.delete("a"),
            hex: "0a0161 1200 1801"),
        OddRequestExample(
            name: "a compare with an empty range_end", before: keys + [EdgeCase.put("b")],
            request: EdgeCase.txn([EdgeCase.putOp("x")]), hex: "0a08 1a0161 2001 820400  1205 1203 0a0178"),
        OddRequestExample(
            name: "a compare result beyond 32 bits", before: keys, request: EdgeCase.txn([EdgeCase.putOp("x")]),
            hex: "0a0b 088380808010 1a0161 2001  1205 1203 0a0178"),
        OddRequestExample(
            name: "a compare target beyond 32 bits", before: keys, request: EdgeCase.txn([EdgeCase.putOp("x")]),
            hex: "0a0c 108380808010 1a0161 3a0132  1205 1203 0a0178"),
        OddRequestExample(
            name: "an alarm's action beyond 32 bits", request: raise(.nospace), hex: "088180808010 1001 1801"),
        OddRequestExample(name: "an unknown group", request: put, hex: "0a0161 120131 c30c c40c"),
        OddRequestExample(
            name: "an unknown group, told to an etcd", request: put, hex: "0a0161 120131 c30c c40c", asksEtcd: true),
        OddRequestExample(
            name: "an unknown field of number 2^29, told to an etcd", request: put, hex: "0a0161 120131 808080801001",
            asksEtcd: true, outcome: .any),
        OddRequestExample(name: "101 transactions inside each other", request: nested(101)),
        OddRequestExample(name: "128 transactions inside each other", request: nested(128)),
        OddRequestExample(name: "128 transactions, told to an etcd", request: nested(128), asksEtcd: true),
        OddRequestExample(
            name: "129 transactions inside each other", request: nested(129), outcome: .refused(.tooManyOps)),
        OddRequestExample(
            name: "a nested put without space", before: [raise(.nospace)],
            request: EdgeCase.txn([EdgeCase.nested([EdgeCase.putOp("a")])]), outcome: .refused(.noSpace)),
        OddRequestExample(
            name: "a put with a range of the future",
            request: EdgeCase.txn([EdgeCase.putOp("a"), EdgeCase.rangeOp("a", revision: 1 << 40)]),
            outcome: .refused(.futureRevision)),
        OddRequestExample(
            name: "a put with a range that is compacted", before: keys + [EdgeCase.compact(3)],
            request: EdgeCase.txn([EdgeCase.putOp("a"), EdgeCase.rangeOp("a", revision: 2)]),
            outcome: .refused(.compacted)),
        // Up to 3.5 every etcd that applies it ends, and again at each start.
        OddRequestExample(name: "an alarm of an unknown type", request: raise(.UNRECOGNIZED(7)), outcome: .any),
    ]

    private static func raise(_ alarm: Etcdserverpb_AlarmType) -> KVRequest {
        .alarm(
            .with {
                $0.action = .activate
                $0.memberID = 1
                $0.alarm = alarm
            })
    }

    /// A put inside of so many transactions.
    static func nested(_ depth: Int) -> KVRequest {
        var txn = Etcdserverpb_TxnRequest.with { $0.success = [EdgeCase.putOp("deep")] }
        for _ in 1..<depth {
            let inner = txn
            txn = .with { $0.success = [.with { $0.requestTxn = inner }] }
        }
        return .txn(txn)
    }
}
