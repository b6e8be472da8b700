import Base
import Foundation
import MartletAdministration
import MartletClient
import MartletEtcdProto
import SwiftProtobuf
import TestSupport
import Testing

/// `history` and `undo`, on Martlet and etcd.
@Suite(.needsOwnProcess) struct UndoTests {
    private static let rounds = ProcessInfo.processInfo.environment["MARTLET_SOAK"] == nil ? 8 : 300

    private func plan(_ revision: Int64, _ member: RunningMember, dropsLeases: Bool = false) async throws -> Undo {
        try await Undo(of: revision, in: .all, dropsLeases: dropsLeases, at: member.client)
    }

    @Test(arguments: RunningMember.kinds) func undoesRandomRevisionsAndTellsTheirHistory(kind: String) async throws {
        try await RunningMember.with(kind) { member in
            var random = SeededGenerator(seed: 34)
            let lease = try await member.client.grantLease(timeToLive: .seconds(3000)).id
            let keys: [ByteString] = ["a", "a/b", "é", ByteString(bytes: [0]), ByteString(bytes: [0xFF, 0xFF])]
            func change() async throws -> Int64 {
                let operations: [Transaction.Operation] = keys.dropFirst().compactMap { key in
                    [nil, .delete(.key(key)), .put(key, ""), .put(key, "\(random.next())", lease: lease)][
                        random.next(below: 4)]
                }
                return try await member.client.commit(Transaction().then(operations + [.put("a", "\(random.next())")]))
                    .revision
            }
            var last: Int64 = 0
            for _ in 0..<Self.rounds {
                _ = try await change()
                let before = try await member.state()
                var undo = try await plan(try await change(), member)
                try await undo.apply()
                #expect(try await member.state() == before && undo.revisions.count == 1)
                last = try #require(undo.revisions.first)
            }
            // Each difference between the states of two revisions is an event.
            for key in keys.suffix(2) {
                var (expected, previous): ([String], KeyValue?) = ([], nil)
                for revision in 2...last {
                    let entry = try await member.client.get(key, at: revision)
                    if entry != previous { expected.insert("\(revision) \(entry?.value ?? "deleted")", at: 0) }
                    previous = entry
                }
                func history(_ limit: Int) async throws -> ([String], KeyHistory.End) {
                    let history = try await KeyHistory(of: key.data, limit: limit, at: member.client)
                    let lines = history.events.map {
                        "\($0.kv.modRevision) \($0.type == .delete ? "deleted" : ByteString(bytes: $0.kv.value))"
                    }
                    return (lines, history.end)
                }
                #expect(expected.contains { $0.hasSuffix("deleted") })
                #expect(try await history(.max) == (expected, .complete))
                #expect(try await history(expected.count - 1) == (expected.dropLast(), .limit))
            }
        }
    }

    @Test(arguments: RunningMember.kinds) func namesWhatItLeavesAndLosesNothing(kind: String) async throws {
        try await RunningMember.with(kind) { member in
            let client = member.client
            let lease = try await client.grantLease(timeToLive: .seconds(600)).id
            for key: ByteString in ["plain\n", "changed", "deleted-again"] { try await client.put(key, "old") }
            try await client.put("leased", "old", lease: lease)
            try await client.delete(.all)
            try await client.revoke(lease)
            for key: ByteString in ["changed", "deleted-again"] { try await client.put(key, "new") }
            try await client.delete("deleted-again")
            let refused = try await member.ctl("undo 6", input: "no\n")
            #expect(refused.status == 1 && refused.text.contains(#"restore  "plain\n""#))
            #expect(try await member.state() == ["changed": "new 0"])
            let done = try await member.ctl("undo 6", input: "yes\n")
            #expect(done.status == 1 && done.errorText.contains("2 keys not put back"))
            #expect(done.text.contains("deleted-again (it was deleted again") && !done.text.contains("--without-lease"))
            #expect(done.text.contains("leased (its lease has ended") && done.text.contains("changed (it has changed"))
            let again = try await member.json("undo 6 --yes --without-lease")["keys"]?.array ?? []
            #expect(again.map { $0["action"]?.string } == ["changed_since", "deleted_again", "restore", "unchanged"])
            #expect(try await member.state() == ["changed": "new 0", "plain\n": "old 0", "leased": "old 0"])

            try await client.compact(before: 6)
            #expect(try await member.ctl("undo 6 --yes").errorText.contains("compacted"))
            #expect(try await member.ctl("undo 99 --yes").errorText.contains("the cluster is at revision 11"))
            let history = try await member.json("history deleted-again")
            #expect(history["events"]?.array?.map { $0["kv"]?["mod_revision"]?.unsigned } == [9, 8])
            #expect(history["end"]?.string == "compacted")
        }
    }

    @Test(arguments: RunningMember.kinds) func goesBackStepByStep(kind: String) async throws {
        try await RunningMember.with(kind) { member in
            for value: ByteString in ["good", "bad", "worse"] { try await member.client.put("k", value) }
            #expect(try await member.ctl("undo 3 --yes").status == 1)
            for revision in [4, 3] { #expect(try await member.ctl("undo \(revision) --yes").status == 0) }
            #expect(try await member.state() == ["k": "good 0"])
            // A controller makes a deleted key again.
            try await member.client.delete("k")
            let created = try await member.client.put("k", "default")
            for revision in [created, created - 1] { try await member.ctl("undo \(revision) --yes").succeeded() }
            #expect(try await member.state() == ["k": "good 0"])
        }
    }

    @Test func anUndoThatLeadsBackToADeletionOnPurposeKeepsItInForce() async throws {
        try await RunningMember.with { member in
            for value: ByteString in ["old", "new"] {
                try await member.client.put("k", value)
                try await member.client.delete("k")
            }
            // Revision 6 puts the key back, and revision 7 deletes it once more.
            for revision in [5, 6] { try await member.ctl("undo \(revision) --yes").succeeded() }
            #expect(try await member.ctl("undo 3 --yes").text.contains("add --deleted-again"))
            #expect(try await member.state().isEmpty)
            try await member.ctl("undo 3 --yes --deleted-again").succeeded()
            #expect(try await member.state() == ["k": "old 0"])
        }
    }

    /// That release answers a request for progress while it still searches, which takes it a second here.
    @Test func findsItsRevisionInALongHistoryOfAnOldEtcd() async throws {
        try await RunningMember.with("etcd 3.5") { member in
            try await member.client.put("a", "old")
            try await member.client.delete("a")
            let value = ByteString(String(repeating: "v", count: 200))
            let request = Transaction().then((0..<128).map { .put("m/\($0)", value) })
            for _ in 0..<2500 { try await member.client.commit(request) }
            #expect(try await member.ctl("undo 3 --prefix a --dry-run").succeeded().contains("restore  a"))
            #expect(try await member.json("history a")["events"]?.array?.count == 2)
        }
    }

    @Test(arguments: RunningMember.kinds) func worksInStepsBesideOtherChanges(kind: String) async throws {
        try await RunningMember.with(kind, arguments: ["--max-txn-ops=50", "--max-request-bytes=100000"]) { member in
            let client = member.client
            for block in 0..<6 {
                try await client.commit(Transaction().then((0..<50).map { .put("k\(block)-\($0)", "\($0)") }))
            }
            let lease = try await client.grantLease(timeToLive: .seconds(600)).id
            let (long, value) = (ByteString(String(repeating: "l", count: 5000)), String(repeating: "v", count: 92_000))
            for key in [long, "large1", "large2"] { try await client.put(key, ByteString(value)) }
            let revision = try await client.put("leased", "old", lease: lease) + 1
            var expected = try await member.state()
            try await client.delete(.all)
            var undo = try await plan(revision, member)
            #expect(undo.steps.count == 304 && undo.steps.allSatisfy { $0.action == .restore })
            // After the plan.
            try await client.revoke(lease)
            try await client.compact(before: try await client.put("k3-7", "raced"))
            try await undo.apply()
            (expected["k3-7"], expected["leased"], expected[long]) = ("raced 0", nil, nil)
            #expect(try await member.state() == expected && undo.revisions.count > 6)
            #expect(undo.steps.map(\.action).filter { !$0.isChange } == [.changedSince, .leaseGone, .tooLarge])
        }
    }

    @Test func leavesAKeyThatIsDeletedAgainWhileThePlanIsRead() async throws {
        try await RunningMember.with { member in
            for key: ByteString in ["a", "b"] { try await member.client.put(key, "old") }
            try await member.client.delete(.all)
            var undo = try await plan(4, member)
            try await member.client.put("b", "new")
            try await member.client.delete("b")
            try await undo.apply()
            #expect(undo.steps.map(\.action) == [.restore, .deletedAgain])
            #expect(try await member.state() == ["a": "old 0"])
        }
    }

    @Test func aKeyWhoseLeaseHasEndedIsNoFailure() async throws {
        try await RunningMember.with { member in
            let lease = try await member.client.grantLease(timeToLive: .seconds(600)).id
            try await member.client.put("lock", "holder", lease: lease)
            try await member.client.revoke(lease)
            #expect(try await member.ctl("undo 3 --yes").succeeded().contains("leave    lock (its lease has ended)"))
            #expect(try await member.state().isEmpty)
        }
    }
}
