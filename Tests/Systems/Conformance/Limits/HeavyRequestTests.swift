import Foundation
import MartletEtcdProto
import NIOCore
import SwiftProtobuf
import TestSupport
import Testing

/// Requests of at most 1.5 MiB that mean much work, at the leader of three members that are written to all the time:
/// none may keep the cluster from taking other writes for an election timeout. See
/// docs/internals/member.md.
@Suite(.serialized, .needsOwnProcess) struct HeavyRequestTests {
    private static let isSoak = ProcessInfo.processInfo.environment["MARTLET_SOAK"] != nil
    /// The short form runs on a build without optimisation.
    private static let keys = isSoak ? 100_000 : 4_000
    private static let electionTimeout = Duration.seconds(1)
    /// In the short form a busy machine must cause no election, and a busy disk no gap.
    private static let arguments: [String] = isSoak ? [] : ["--election-timeout=5000", "--unsafe-no-fsync"]

    private struct Heavy: Sendable {
        var name: String
        var method: String
        var request: any (Message & Sendable)
        /// In the short form, too.
        var isShort = false
        /// Keys go with it: they are put anew.
        var deletesKeys = false
    }

    private static let first = Data("key/".utf8)
    private static let end = Data("key0".utf8)

    private static func range(
        _ change: (inout Etcdserverpb_RangeRequest) -> Void = { _ in }
    ) -> Etcdserverpb_RangeRequest {
        var request = Etcdserverpb_RangeRequest()
        (request.key, request.rangeEnd) = (first, end)
        change(&request)
        return request
    }

    private static func operation(_ request: Etcdserverpb_RequestOp.OneOf_Request) -> Etcdserverpb_RequestOp {
        .with { $0.request = request }
    }

    private static let put = operation(
        .requestPut(
            .with {
                $0.key = Data("heavy".utf8)
                $0.value = Data("v".utf8)
            }))

    /// `count` times the same operation, behind a put if it is to go through the log.
    private static func txn(
        _ count: Int, of repeated: Etcdserverpb_RequestOp, writes: Bool = true
    ) -> Etcdserverpb_TxnRequest {
        .with { $0.success = (writes ? [put] : []) + Array(repeating: repeated, count: count) }
    }

    /// Transactions in transactions, as many as 1.4 MiB hold: with 40 to 43 on each of three levels the operations of
    /// no branch are more than 128.
    private static func nested(_ leaf: Etcdserverpb_TxnRequest) -> Etcdserverpb_TxnRequest {
        let inner = operation(.requestTxn(leaf))
        let middle = operation(.requestTxn(.with { $0.success = Array(repeating: inner, count: 40) }))
        return .with { $0.success = [put] + Array(repeating: middle, count: 42) }
    }

    private static func compare(
        _ target: Etcdserverpb_Compare.CompareTarget, _ change: (inout Etcdserverpb_Compare) -> Void = { _ in }
    ) -> Etcdserverpb_Compare {
        .with {
            $0.target = target
            $0.result = .notEqual
            ($0.key, $0.rangeEnd) = (first, end)
            change(&$0)
        }
    }

    private static let heavy: [Heavy] = {
        let byValue = range {
            $0.sortTarget = .value
            $0.sortOrder = .descend
            $0.limit = 1
        }
        let values = compare(.value) { $0.value = Data("none".utf8) }
        let versions = compare(.version) { $0.version = 1_000_000 }
        var delete = Etcdserverpb_DeleteRangeRequest()
        (delete.key, delete.rangeEnd, delete.prevKv) = (first, end, true)
        return [
            Heavy(
                name: "txn: put, 127 ranges by value", method: "KV/Txn",
                request: txn(127, of: operation(.requestRange(byValue))), isShort: true),
            Heavy(
                name: "txn: 128 ranges by value", method: "KV/Txn",
                request: txn(128, of: operation(.requestRange(byValue)), writes: false)),
            Heavy(
                name: "txn: put, 127 counts", method: "KV/Txn",
                request: txn(127, of: operation(.requestRange(range { $0.countOnly = true })))),
            Heavy(
                name: "txn: put, 1,680 nested with 20 counts each", method: "KV/Txn",
                request: nested(txn(20, of: operation(.requestRange(range { $0.countOnly = true })), writes: false))),
            Heavy(
                name: "txn: 128 compares of all values", method: "KV/Txn",
                request: Etcdserverpb_TxnRequest.with {
                    $0.compare = Array(repeating: values, count: 128)
                    $0.success = [put]
                }, isShort: true),
            Heavy(
                name: "txn: 1,680 nested with 20 compares of all versions each", method: "KV/Txn",
                request: nested(.with { $0.compare = Array(repeating: versions, count: 20) })),
            Heavy(name: "all keys", method: "KV/Range", request: range()),
            Heavy(
                name: "all keys by value, descending, keys only", method: "KV/Range",
                request: range {
                    $0.sortTarget = .value
                    $0.sortOrder = .descend
                    $0.keysOnly = true
                }, isShort: true),
            Heavy(
                name: "all keys by version, with bounds of revisions", method: "KV/Range",
                request: range {
                    $0.sortTarget = .version
                    $0.sortOrder = .ascend
                    $0.minModRevision = 2
                    $0.maxCreateRevision = 1 << 40
                }),
            Heavy(name: "count", method: "KV/Range", request: range { $0.countOnly = true }),
            Heavy(name: "hash", method: "Maintenance/HashKV", request: Etcdserverpb_HashKVRequest()),
            Heavy(name: "members", method: "Cluster/MemberList", request: Etcdserverpb_MemberListRequest()),
            Heavy(name: "alarms", method: "Maintenance/Alarm", request: Etcdserverpb_AlarmRequest()),
            Heavy(name: "snapshot", method: "Maintenance/Snapshot", request: Etcdserverpb_SnapshotRequest()),
            Heavy(name: "defragmentation", method: "Maintenance/Defragment", request: Etcdserverpb_DefragmentRequest()),
            Heavy(
                name: "delete of all keys with what they had", method: "KV/DeleteRange", request: delete,
                isShort: true, deletesKeys: true),
            Heavy(
                name: "txn: 128 deletes of all keys with what they had", method: "KV/Txn",
                request: txn(127, of: operation(.requestDeleteRange(delete))), deletesKeys: true),
            Heavy(
                name: "revocation of a lease on all keys", method: "Lease/LeaseRevoke",
                request: Etcdserverpb_LeaseRevokeRequest.with { $0.id = 7 }, isShort: true, deletesKeys: true),
            Heavy(
                name: "compaction of all that was", method: "KV/Compact",
                request: Etcdserverpb_CompactionRequest.with { $0.physical = true }),
        ]
    }()

    /// Puts all keys, attached to lease 7, 100 of them in a transaction.
    private func fill(_ cluster: ClusterUnderTest, at i: Int) async throws {
        let client = try await UnaryClient.connect(to: try #require(cluster.members[i].server))
        let grant = Etcdserverpb_LeaseGrantRequest.with {
            $0.id = 7
            $0.ttl = 100_000
        }
        // It may be there yet.
        _ = try await client.call("/etcdserverpb.Lease/LeaseGrant", try grant.serializedBytes())
        try await withThrowingTaskGroup(of: Void.self) { group in
            for lane in 0..<8 {
                group.addTask {
                    for start in stride(from: lane * 100, to: Self.keys, by: 800) {
                        var request = Etcdserverpb_TxnRequest()
                        for number in start..<start + 100 {
                            let put = Etcdserverpb_PutRequest.with {
                                $0.key = Self.first + Data("\(number)".utf8)
                                $0.value = Data(String(repeating: "value \(number * 7919 % 99_991) ", count: 8).utf8)
                                $0.lease = 7
                            }
                            request.success.append(Self.operation(.requestPut(put)))
                        }
                        let answer = try await client.call(.txn(request))
                        if case .failure(_, let text) = answer { throw ClusterUnderTest.Failed(description: text) }
                    }
                }
            }
            try await group.waitForAll()
        }
        await client.close()
    }

    private struct Seen {
        var gap: Duration
        var took: Duration
        var answer: String
        var changesOfLeader: Bool
    }

    /// Samples until the task is cancelled.
    /// - Returns: the longest time that the leader has worked without an acknowledged put.
    private static func longestWork(of leader: TestServer, between load: ClusterLoad) async -> Duration {
        var (longest, current, puts): (Duration, Duration, Int) = (.zero, .zero, 0)
        var before: Duration = leader.processorTime ?? .zero
        while (try? await Task.sleep(for: .milliseconds(20))) != nil, let used = leader.processorTime {
            let count: Int = load.acknowledged.count
            // A sample is late if this process has stalled, and then so have the writers.
            current = count > puts ? .zero : current + min(used - before, .milliseconds(100))
            (longest, before, puts) = (max(longest, current), used, count)
        }
        return longest
    }

    /// - Returns: the longest time without a put from when the request is sent until it is answered. The short form
    ///   counts only the leader's processor time.
    private func measure(_ heavy: Heavy, _ cluster: ClusterUnderTest, _ load: ClusterLoad) async throws -> Seen {
        let leader = try await cluster.leader()
        let term = try await cluster.status(of: leader).raftTerm
        var message: [UInt8] = try heavy.request.serializedBytes()
        if heavy.method == "KV/Compact" {
            let revision = try await cluster.status(of: leader).header.revision
            message = try Etcdserverpb_CompactionRequest.with {
                $0.revision = revision
                $0.physical = true
            }.serializedBytes()
        }
        #expect(message.count < 3 << 19)
        let server = try #require(cluster.members[leader].server)
        let client = try await UnaryClient.connect(to: server)
        let work = Task { await Self.longestWork(of: server, between: load) }
        defer { work.cancel() }
        load.forgetGap()
        let start = ContinuousClock.now
        let answer = try await client.call("/etcdserverpb.\(heavy.method)", message, timeout: .seconds(30))
        let took = ContinuousClock.now - start
        // What it has held up counts, too.
        let acknowledged = load.acknowledged.count
        try await cluster.wait("a put behind \(heavy.name)") {
            load.acknowledged.count > acknowledged
        }
        work.cancel()
        let worked: Duration = await work.value
        let gap = Self.isSoak ? load.longestGap : min(load.longestGap, worked)
        await client.close()
        let text =
            switch answer {
            case .message(let bytes): "\(bytes.count) bytes"
            case .failure(_, let text): text
            }
        let status = try await cluster.status(of: cluster.leader())
        return Seen(gap: gap, took: took, answer: text, changesOfLeader: status.raftTerm != term)
    }

    private func measure(_ program: ServerProgram, _ requests: [Heavy]) async throws -> [(Heavy, Seen)] {
        nonisolated(unsafe) var seen: [(Heavy, Seen)] = []
        try await ClusterUnderTest.with([program, program, program], arguments: Self.arguments) { cluster in
            try await fill(cluster, at: cluster.leader())
            let load = ClusterLoad(cluster.members.compactMap(\.server))
            let running = Task { await load.run() }
            for heavy in requests {
                let result = try await measure(heavy, cluster, load)
                print(
                    "heavy: \(program): \(heavy.name): gap \(result.gap), answered after \(result.took): "
                        + "\(result.answer.prefix(100))\(result.changesOfLeader ? "; ANOTHER LEADER" : "")")
                seen.append((heavy, result))
                if heavy.deletesKeys { try await fill(cluster, at: cluster.leader()) }
            }
            load.stop()
            await running.value
            try await cluster.expectEqualHashes()
        }
        return seen
    }

    @Test func noneHoldsUpTheCluster() async throws {
        let purpose = "heavy requests in a cluster"
        guard let martlet = Programs.martlet(for: purpose) else { return }
        let requests = Self.heavy.filter { Self.isSoak || $0.isShort }
        for (heavy, seen) in try await measure(martlet, requests) {
            #expect(seen.gap < Self.electionTimeout, "\(heavy.name): no put for \(seen.gap)")
            #expect(!seen.changesOfLeader, "\(heavy.name)")
        }
    }
}
