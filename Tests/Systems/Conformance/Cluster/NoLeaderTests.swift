import Foundation
import MartletEtcdProto
import SwiftProtobuf
import TestSupport
import Testing

/// A member that knows no leader, and a leader whose successor does not take over: what clients are told, and when,
/// beside a real etcd. `MemberTests.LeaderlessTests` has the exact times, on a simulated clock.
@Suite(.serialized, .needsOwnProcess) struct NoLeaderTests {
    private static let isSoak = ProcessInfo.processInfo.environment["MARTLET_SOAK"] != nil

    /// When both answer.
    enum Moment: Sendable {
        case atOnce
        /// When the member's own limit is over: 5 s and two election timeouts.
        case afterItsLimit
        /// When the client's time is over, even if that is later.
        case atTheDeadline
    }

    struct Call: Sendable {
        var name: String
        var method: String
        var request: any (Message & Sendable)
        var moment: Moment
    }

    /// - Parameter gone: the ID of a member that is down.
    private static func calls(gone: UInt64) -> [Call] {
        let key = Data("k".utf8)
        let put = Etcdserverpb_PutRequest.with { $0.key = key }
        func range(serializable: Bool) -> Etcdserverpb_RangeRequest {
            .with {
                $0.key = key
                $0.serializable = serializable
            }
        }
        func txn(_ operation: Etcdserverpb_RequestOp.OneOf_Request) -> Etcdserverpb_TxnRequest {
            .with { $0.success = [.with { $0.request = operation }] }
        }
        let calls = [
            Call(name: "put", method: "KV/Put", request: put, moment: .afterItsLimit),
            Call(
                name: "delete", method: "KV/DeleteRange",
                request: Etcdserverpb_DeleteRangeRequest.with { $0.key = key }, moment: .afterItsLimit),
            Call(name: "range", method: "KV/Range", request: range(serializable: false), moment: .afterItsLimit),
            Call(
                name: "serializable range", method: "KV/Range", request: range(serializable: true), moment: .atOnce),
            Call(name: "writing txn", method: "KV/Txn", request: txn(.requestPut(put)), moment: .afterItsLimit),
            Call(
                name: "serializable txn", method: "KV/Txn", request: txn(.requestRange(range(serializable: true))),
                moment: .atOnce),
            Call(
                name: "compaction", method: "KV/Compact",
                request: Etcdserverpb_CompactionRequest.with { $0.revision = 1 }, moment: .afterItsLimit),
            Call(
                name: "members", method: "Cluster/MemberList", request: Etcdserverpb_MemberListRequest(),
                moment: .atOnce),
            Call(
                name: "removal", method: "Cluster/MemberRemove",
                request: Etcdserverpb_MemberRemoveRequest.with { $0.id = gone }, moment: .atTheDeadline),
            Call(
                name: "update", method: "Cluster/MemberUpdate",
                request: Etcdserverpb_MemberUpdateRequest.with {
                    $0.id = gone
                    $0.peerUrls = ["http://127.0.0.1:1"]
                }, moment: .atTheDeadline),
            Call(
                name: "promotion", method: "Cluster/MemberPromote",
                request: Etcdserverpb_MemberPromoteRequest.with { $0.id = gone }, moment: .afterItsLimit),
            Call(
                name: "status", method: "Maintenance/Status", request: Etcdserverpb_StatusRequest(), moment: .atOnce),
            Call(
                name: "hash", method: "Maintenance/HashKV", request: Etcdserverpb_HashKVRequest(), moment: .atOnce),
            Call(
                name: "alarms", method: "Maintenance/Alarm", request: Etcdserverpb_AlarmRequest(),
                moment: .afterItsLimit),
            Call(
                name: "leadership", method: "Maintenance/MoveLeader",
                request: Etcdserverpb_MoveLeaderRequest.with { $0.targetID = gone }, moment: .atOnce),
        ]
        let further = [
            Call(
                name: "reading txn", method: "KV/Txn", request: txn(.requestRange(range(serializable: false))),
                moment: .afterItsLimit),
            Call(
                name: "linearizable members", method: "Cluster/MemberList",
                request: Etcdserverpb_MemberListRequest.with { $0.linearizable = true },
                moment: .afterItsLimit),
        ]
        return isSoak ? calls + further : calls
    }

    /// What the client sees of an answer.
    private struct Seen: Sendable {
        var code: GRPCCode?
        var text: String
        var after: Duration

        init(_ outcome: (answer: Answer, after: Duration)) {
            after = outcome.after
            switch outcome.answer {
            case .message: (code, text) = (nil, "")
            case .failure(let failed, let message): (code, text) = (failed, message)
            }
        }
    }

    private struct Report: Sendable {
        /// Each call by itself, with a deadline beyond the member's limit.
        var patient: [String: Seen] = [:]
        /// With `hasleader`.
        var demanding: [String: Seen] = [:]
        /// What etcdctl prints for a put.
        var tool = ""
    }

    /// Founds three, ends all but one, and asks that one everything at once.
    private func report(of program: ServerProgram, etcdctl: String) async throws -> Report {
        nonisolated(unsafe) var report = Report()
        try await ClusterUnderTest.with([program, program, program]) { cluster in
            try await cluster.put("k", "v", at: 0)
            await cluster.crash(1)
            await cluster.crash(2)
            try await cluster.wait("the loss of the leader") { try await cluster.status(of: 0).leader == 0 }
            let server = try #require(cluster.members[0].server)
            let client = try await UnaryClient.connect(to: server)
            let calls = Self.calls(gone: cluster.members[1].id)
            @Sendable func ask(_ call: Call, _ metadata: [(name: String, value: String)]) async throws -> Seen {
                Seen(
                    try await client.outcome(
                        "/etcdserverpb.\(call.method)", try call.request.serializedBytes(), metadata: metadata,
                        told: call.moment == .atTheDeadline ? "9S" : "1H"))
            }
            async let printed = EtcdCtl(path: etcdctl, endpoint: server.endpoint).run(
                ["--command-timeout", "20s", "put", "k", "v"])
            for call in calls { report.demanding[call.name] = try await ask(call, [("hasleader", "true")]) }
            try await withThrowingTaskGroup(of: (String, Seen).self) { group in
                for call in calls {
                    group.addTask {
                        let seen = try await ask(call, [])
                        return (call.name, seen)
                    }
                }
                for try await (name, seen) in group { report.patient[name] = seen }
            }
            let result = try await printed
            report.tool = "\(result.status) \(result.errorText)"
            await client.close()
        }
        return report
    }

    @Test func oneOfThreeAnswersAsEtcdDoes() async throws {
        let purpose = "a member without a leader beside etcd"
        guard let martlet = Programs.martlet(for: purpose), let etcd = Programs.etcd35(for: purpose),
            let etcdctl = Programs.etcdctl("3.5", for: purpose)
        else { return }
        async let reference = report(of: etcd, etcdctl: etcdctl)
        async let subject = report(of: martlet, etcdctl: etcdctl)
        let (theirs, ours) = try await (reference, subject)
        for call in Self.calls(gone: 0) {
            let (expected, seen) = (
                try #require(theirs.patient[call.name]), try #require(ours.patient[call.name])
            )
            #expect(seen.text == expected.text, "\(call.name)")
            if expected.text == "context deadline exceeded" {
                // The gRPC library of 3.5.1 passes the end of a server's own time on as UNKNOWN, later ones do not.
                #expect(expected.code == .unknown && seen.code == .deadlineExceeded, "\(call.name): \(expected)")
            } else {
                #expect(seen.code == expected.code, "\(call.name)")
            }
            for report in [theirs, ours] {
                let after = try #require(report.patient[call.name]).after
                // The put marks the member's limit. A call that waits for a deadline of an hour outlasts `patience`.
                let limit = try #require(report.patient["put"]).after
                let times: Range<Duration> =
                    switch call.moment {
                    case .atOnce: Duration.zero..<limit * 0.6
                    case .afterItsLimit: Duration.seconds(6.9)..<patience
                    case .atTheDeadline: Duration.seconds(8.9)..<patience
                    }
                #expect(times.contains(after), "\(call.name): \(seen), etcd: \(expected)")
                let refusal = try #require(report.demanding[call.name])
                #expect(
                    refusal.code == .unavailable && refusal.text == "etcdserver: no leader"
                        && refusal.after < limit * 0.6, "\(call.name): \(refusal)")
            }
            if Self.isSoak {
                #expect(seen.after < .seconds(call.moment == .atTheDeadline ? 12 : 10), "\(call.name): \(seen)")
            }
        }
        for tool in [theirs.tool, ours.tool] {
            #expect(tool.hasPrefix("1 ") && tool.contains("context deadline exceeded"), "\(tool)")
        }
    }

    /// What a move of leadership to a member comes to that is there and does nothing.
    private func move(_ program: ServerProgram, told: String?) async throws -> [Seen] {
        nonisolated(unsafe) var seen: [Seen] = []
        try await ClusterUnderTest.with([program, program, program]) { cluster in
            let leader = try await cluster.leader()
            let target = (leader + 1) % 3
            let client = try await UnaryClient.connect(to: try #require(cluster.members[leader].server))
            let server = try #require(cluster.members[target].server)
            server.pause()
            let request = Etcdserverpb_MoveLeaderRequest.with { $0.targetID = cluster.members[target].id }
            let bytes: [UInt8] = try request.serializedBytes()
            for deadline in [told, "2S"] {
                seen.append(
                    Seen(try await client.outcome("/etcdserverpb.Maintenance/MoveLeader", bytes, told: deadline)))
                // It leads on, and takes writes again once raft has given up.
                try await cluster.wait("a put") { (try? await cluster.put("k", "v", at: leader)) != nil }
                #expect(try await cluster.status(of: leader).leader == cluster.members[leader].id)
            }
            server.resume()
            // The target may campaign yet, as it was told to; in the end there is one leader, whoever that is.
            try await cluster.wait("the target to follow or to lead") {
                try await cluster.status(of: target).leader == cluster.members[cluster.leader()].id
            }
            await client.close()
        }
        return seen
    }

    @Test func leadershipThatNobodyTakes() async throws {
        let purpose = "leadership that nobody takes, beside etcd"
        guard let martlet = Programs.martlet(for: purpose), let etcd = Programs.etcd35(for: purpose) else { return }
        // etcd would wait for ever for a client without a deadline.
        async let reference = move(etcd, told: "4S")
        async let subject = move(martlet, told: nil)
        let (theirs, ours) = try await (reference, subject)
        for seen in [theirs[0], theirs[1], ours[0]] {
            #expect(seen.code == .unknown, "\(seen)")
            #expect(seen.text == "etcdserver: request timed out, leader transfer took too long", "\(seen)")
        }
        // The end of the client's own time is told as such.
        #expect(ours[1].code == .deadlineExceeded && ours[1].text == "context deadline exceeded", "\(ours[1])")
        for (seen, seconds) in [(theirs[0], 4.0), (theirs[1], 2), (ours[0], 7), (ours[1], 2)] {
            #expect(seen.after >= .seconds(seconds - 0.1), "\(seen)")
            if Self.isSoak { #expect(seen.after <= .seconds(seconds + 3), "\(seen)") }
        }
    }
}
