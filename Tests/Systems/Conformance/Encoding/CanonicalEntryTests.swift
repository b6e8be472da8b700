import Foundation
import MartletEtcdProto
import SwiftProtobuf
import TestSupport
import Testing

/// What a Martlet is asked for has the same effect on etcds beside it, in whatever form the client writes it.
@Suite(.serialized, .needsOwnProcess) struct CanonicalEntryTests {
    /// A stall of a second causes no election.
    private static let arguments = ["--election-timeout", "3000"]

    private struct Step {
        var name: String
        var path: String
        var request: [UInt8]
        /// The keys that are left; nil when the request is refused and changes nothing.
        var keys: String?

        init(_ name: String, _ path: String, _ request: String, keys: String?) {
            self.init(name, path, Hex.bytes(request), keys: keys)
        }

        init(_ name: String, _ path: String, _ request: [UInt8], keys: String?) {
            self.name = name
            self.path = path
            self.request = request
            self.keys = keys
        }
    }

    /// A put of the key x below `levels` transactions.
    private static func nested(_ levels: Int) -> [UInt8] {
        var txn = Hex.bytes("1205 1203 0a0178")
        for _ in 1..<levels {
            var operation: [UInt8] = []
            Wire.appendBytesField(4, txn, to: &operation)
            txn = []
            Wire.appendBytesField(2, operation, to: &txn)
        }
        return txn
    }

    private static let steps = [
        Step("delete a, range_end there but empty", "DeleteRange", "0a0161 1200", keys: "bcdef"),
        Step("the same in a transaction", "Txn", "1207 1a05 0a0162 1200", keys: "cdef"),
        Step("compare c, range_end there but empty", "Txn", "0a08 1a0163 2001 820400 1205 1a03 0a0163", keys: "def"),
        Step(
            "compare result and target of more than 32 bits", "Txn",
            "0a11 088080808010 108080808010 1a0164 2001 1205 1a03 0a0164", keys: "ef"),
        Step("unknown group", "Put", "0a0167 3b 0801 3c", keys: "efg"),
        Step("key twice, value first", "Put", "120176 0a0161 0a0168", keys: "efgh"),
        Step("field number 2^29", "Put", "0a0169 808080801001", keys: nil),
        Step("key of another type", "Put", "0801", keys: nil),
        Step("127 transactions inside each other", "Txn", nested(127), keys: "efghx"),
        // Put i and read e at revision 1000.
        Step("a put and a range at a future revision", "Txn", "1205 1203 0a0169 1208 0a06 0a0165 20e807", keys: nil),
        // Put i and read e at revision 2.
        Step("a put and a range at a compacted revision", "Txn", "1205 1203 0a0169 1207 0a05 0a0165 2002", keys: nil),
        Step("a put and a range at revision 6", "Txn", "1205 1203 0a0169 1207 0a05 0a0165 2006", keys: "efghix"),
    ]

    @Test func etcdsDoTheSame() async throws {
        guard let martlet = Programs.martlet(for: "odd requests"), let etcd = Programs.etcd35(for: "odd requests")
        else { return }
        try await ClusterUnderTest.with([martlet, etcd, etcd], arguments: Self.arguments) { cluster in
            for key in ["a", "b", "c", "d", "e", "f"] { try await cluster.put(key, "v", at: 0) }
            // Now revision 2 is compacted, and 6 is an earlier one that is not.
            let _: Etcdserverpb_CompactionResponse = try await cluster.ask(
                0, "KV/Compact", Etcdserverpb_CompactionRequest.with { $0.revision = 6 })
            let client = try await UnaryClient.connect(to: try #require(cluster.members[0].server))
            var expected = "abcdef"
            for step in Self.steps {
                let answer = try await client.call("/etcdserverpb.KV/\(step.path)", step.request)
                if let keys = step.keys {
                    expected = keys
                    guard case .message = answer else {
                        Issue.record("\(step.name): \(answer)")
                        continue
                    }
                } else if case .message = answer {
                    Issue.record("\(step.name): carried out")
                }
                for i in cluster.running {
                    // Linearizable, so the member has applied the step.
                    let response: Etcdserverpb_RangeResponse = try await cluster.ask(
                        i, "KV/Range",
                        Etcdserverpb_RangeRequest.with {
                            $0.key = Data([0])
                            $0.rangeEnd = Data([0])
                        })
                    let found = response.kvs.map { String(decoding: $0.key, as: UTF8.self) }.joined()
                    #expect(found == expected, "\(step.name): \(cluster.members[i])")
                }
            }
            await client.close()
            try await cluster.expectEqualHashes()
        }
    }

    /// The inner response of a transaction that was proposed inside another one is what an etcd answers.
    @Test func answersOfTransactionsWithRevisions() async throws {
        guard let martlet = Programs.martlet(for: "reads in writes"), let etcd = Programs.etcd35(for: "reads in writes")
        else { return }
        try await ClusterUnderTest.with([martlet, etcd], arguments: Self.arguments) { cluster in
            var answers: [Etcdserverpb_TxnResponse] = []
            for i in 0..<2 {
                try await cluster.put("old", "1", at: i)
                let revision = try await cluster.status(of: i).header.revision
                try await cluster.put("old", "2", at: i)
                var response: Etcdserverpb_TxnResponse = try await cluster.ask(
                    i, "KV/Txn",
                    Etcdserverpb_TxnRequest.with {
                        $0.success = [
                            .with { $0.requestPut.key = Data("new".utf8) },
                            .with {
                                $0.requestRange.key = Data("old".utf8)
                                $0.requestRange.revision = revision
                            },
                        ]
                    })
                #expect(response.succeeded && response.responses.count == 2)
                #expect(response.responses.last?.responseRange.kvs.first?.value == Data("1".utf8))
                #expect(response.header.revision == revision + 2)
                // What differs from one round to the next.
                response.header = .init()
                response.responses[0].responsePut.header = .init()
                response.responses[1].responseRange = .with { $0.count = response.responses[1].responseRange.count }
                answers.append(response)
            }
            #expect(answers[0] == answers[1])
        }
    }
}
