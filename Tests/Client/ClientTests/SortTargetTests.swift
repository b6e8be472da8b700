import Foundation
import MartletClient
import MartletEtcdProto
import SwiftProtobuf
import TestSupport
import Testing

/// A range with a sort target and a limit, but no order, returns the first keys of the ascending range.
@Suite(.needsOwnProcess) struct SortTargetTests {
    /// Writes five keys, of which the last in key order is the first by every other target.
    private func fill(_ client: EtcdClient) async throws {
        try await client.put("jobs/e", "0")
        for _ in 0..<2 {
            for key: ByteString in ["jobs/d", "jobs/c", "jobs/b", "jobs/a"] { try await client.put(key, "1") }
        }
    }

    private func expectFirstKeys(_ client: EtcdClient) async throws {
        for target: Etcdserverpb_RangeRequest.SortTarget in [.version, .create, .mod, .value] {
            let range: Etcdserverpb_RangeRequest = .with {
                $0.key = Data("jobs/".utf8)
                $0.rangeEnd = Data("jobs0".utf8)
                $0.sortTarget = target
                $0.limit = 1
            }
            let read: Etcdserverpb_RequestOp = .with { $0.requestRange = range }
            let nested: Etcdserverpb_RequestOp = .with { $0.requestTxn.success = [read] }
            let write: Etcdserverpb_RequestOp = .with { $0.requestPut.key = Data("other".utf8) }
            let plain: Etcdserverpb_RangeResponse = try await client.call("KV/Range", range, as: .retryable)
            var responses: [Etcdserverpb_RangeResponse] = [plain]
            for operations in [[read, nested], [read, nested, write]] {
                let txn: Etcdserverpb_TxnResponse = try await client.call(
                    "KV/Txn", Etcdserverpb_TxnRequest.with { $0.success = operations }, as: .change)
                responses.append(txn.responses[0].responseRange)
                responses += txn.responses[1].responseTxn.responses.map(\.responseRange)
            }
            let parts = Locked<[Etcdserverpb_RangeResponse]>([])
            try await client.call("KV/RangeStream", range, as: .retryable) { (part: Etcdserverpb_RangeStreamResponse) in
                parts.change { $0.append(part.rangeResponse) }
            }
            responses += parts.value
            let keys: [String] = responses.flatMap(\.kvs).map { String(decoding: $0.key, as: UTF8.self) }
            #expect(keys == Array(repeating: "jobs/e", count: 6), "\(target)")
            #expect(responses.allSatisfy { $0.more && $0.count == 5 }, "\(target)")
        }
    }

    @Test func atAMember() async throws {
        try await withCluster(.martlet) { _, client in
            try await fill(client)
            try await expectFirstKeys(client)
        }
    }

    @Test(arguments: Server.recent) func throughTheProxy(server: Server) async throws {
        try await withCluster(server) { members, _ in
            try await Front.run("grpc-proxy", before: members, ["--namespace=team/"]) { _, client in
                try await fill(client)
                try await expectFirstKeys(client)
            }
        }
    }
}
