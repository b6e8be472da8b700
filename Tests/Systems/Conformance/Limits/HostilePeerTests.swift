import Base
import Foundation
import MartletEtcdProto
import MartletRaftProto
import NIOCore
import RaftCore
import TestSupport
import Testing

/// Whoever reaches a plain peer port can speak in a member's name. No single message of it ends a member, now or at its
/// next start.
@Suite(.serialized, .needsOwnProcess) struct HostilePeerTests {
    /// A member as somebody sees it who forges messages to it in another one's name.
    private struct Target {
        var port: Int
        var cluster: String
        var id: MemberID
        var other: MemberID
        var term: Term
        var last: LogIndex

        init(_ i: Int, in cluster: ClusterUnderTest) async throws {
            port = cluster.members[i].options.peerPort
            let members = try #require(try await RawHTTP.ask("GET", "/members", port: port))
            self.cluster = try #require(members.headers["x-etcd-cluster-id"])
            id = MemberID(cluster.members[i].id)
            other = MemberID(cluster.members[(i + 1) % cluster.members.count].id)
            let status = try await cluster.status(of: i)
            term = Term(status.raftTerm)
            last = LogIndex(status.raftIndex)
        }

        func post(_ path: String, _ body: [UInt8]) async throws -> Int {
            let headers = [
                ("X-Etcd-Cluster-Id", cluster), ("X-Server-From", "\(other)"), ("X-Server-Version", "3.5.1"),
                ("X-Min-Cluster-Version", "3.0.0"),
            ]
            return try await RawHTTP.ask("POST", path, port: port, headers: headers, body: body)?.status ?? 0
        }

        func send(_ message: Message) async throws {
            var bytes: [UInt8] = []
            // Local messages cannot be encoded: the type, which comes first, is put in afterwards.
            var encodable = message
            encodable.type = .heartbeat
            encodable.encode(to: &bytes)
            bytes[1] = message.type.rawValue
            _ = try await post("/raft", bytes)
        }
    }

    private static let largest = UInt64(Int64.max)

    /// Entries by which a member would end.
    private static func unreadable(_ term: Term = .zero, _ index: LogIndex = .zero) -> [Entry] {
        [
            Entry(term: term, index: index, data: [255, 255, 255]),
            Entry(term: term, index: index, data: [0xba, 0x01, 0x00]),
            Entry(type: .confChange, term: term, index: index, data: [255]),
            Entry(type: .confChangeV2, term: term, index: index),
        ]
    }

    /// Entries by which an etcd would end, too.
    private static var garbage: [Entry] {
        let context = Array(#"{"id":9,"peerURLs":["http://a b:1"]}"#.utf8)
        return unreadable() + [
            Entry(term: .zero, index: .zero, data: [0x22, 0x02, 0x08, 0x01]),
            Entry(term: .zero, index: .zero, data: Hex.bytes("22 08 0a 02 6b30 12 02 7630")),
            ConfChange(type: .addNode, nodeID: MemberID(9), context: context).entry,
        ]
    }

    private func messages(_ target: Target) -> [Message] {
        let (to, from, term, last) = (target.id, target.other, target.term, target.last)
        var messages = Self.garbage.map { Message(type: .propose, to: to, from: from, entries: [$0]) }
        for type in MessageType.allCases where type != .snapshot {
            for number in [0, 1, Self.largest, .max] {
                for term in [Term(0), term, Term(Self.largest), Term(.max)] {
                    var message = Message(type: type, to: to, from: from, term: term)
                    message.index = LogIndex(number)
                    message.logTerm = Term(number)
                    message.commit = LogIndex(number)
                    message.entries = [Entry(term: Term(number), index: LogIndex(number), data: [255])]
                    messages.append(message)
                    message.entries = []
                    messages.append(message)
                }
            }
        }
        // As if a new leader had committed it, right behind the log's end.
        for entry in Self.unreadable(Term(term.rawValue + 1), LogIndex(last.rawValue + 1)) {
            var message = Message(type: .append, to: to, from: from, term: entry.term)
            message.index = last
            message.logTerm = term
            message.commit = entry.index
            message.entries = [entry]
            messages.append(message)
        }
        return messages
    }

    private func snapshot(_ target: Target, _ database: [UInt8]) -> [UInt8] {
        let metadata = SnapshotMetadata(
            confState: ConfState(voters: [target.id, target.other]), index: LogIndex(target.last.rawValue + 100),
            term: Term(target.term.rawValue + 1))
        var envelope: [UInt8] = []
        Message(
            type: .snapshot, to: target.id, from: target.other, term: metadata.term,
            snapshot: Snapshot(data: [1], metadata: metadata)
        ).encode(to: &envelope)
        return (0..<8).map { UInt8(truncatingIfNeeded: envelope.count >> (56 - 8 * $0)) } + envelope + database
    }

    private func expectToGoOn(_ cluster: ClusterUnderTest, _ key: String) async throws {
        try await cluster.wait("writes") { (try? await cluster.put(key, "v", at: 0, timeout: .seconds(2))) != nil }
        for i in cluster.running {
            #expect(cluster.members[i].server?.isRunning == true, "\(cluster.members[i])")
            try await cluster.wait("\(key) at \(i)") { (try? await cluster.get(key, at: i)) == "v" }
        }
    }

    @Test func noMessageEndsTheCluster() async throws {
        guard let martlet = Programs.martlet(for: "forged messages") else { return }
        try await ClusterUnderTest.with([martlet, martlet, martlet]) { cluster in
            try await expectToGoOn(cluster, "before")
            var count = 0
            for i in cluster.running {
                let target = try await Target(i, in: cluster)
                for message in messages(target) {
                    try await target.send(message)
                    count += 1
                }
                for database in [[], [1, 2, 3], [UInt8](repeating: 0, count: 65_536)] {
                    #expect(try await target.post("/raft/snapshot", snapshot(target, database)) == 500)
                }
                try await expectToGoOn(cluster, "after \(i)")
                #expect(try await cluster.status(of: i).raftTerm < 1 << 33)
            }
            for i in cluster.running {
                await cluster.crash(i)
                try await cluster.restart(i)
            }
            try await expectToGoOn(cluster, "after the restart")
            try await cluster.wait("the first key") { (try? await cluster.get("before", at: 1)) == "v" }
            try await cluster.expectEqualHashes()
            print("ran: \(count) forged messages")
        }
    }

    /// What the leader takes from a member goes to all: an etcd could not apply it, and would end at each start.
    @Test func aLeaderKeepsGarbageFromEtcds() async throws {
        guard let martlet = Programs.martlet(for: "forged proposals"), let etcd = Programs.etcd35(for: "its followers")
        else { return }
        // The Martlet must stay the leader.
        try await ClusterUnderTest.with([martlet, etcd, etcd], arguments: ["--election-timeout=5000"]) { cluster in
            try await cluster.moveLeadership(to: 0)
            let target = try await Target(0, in: cluster)
            for entry in Self.garbage {
                try await target.send(Message(type: .propose, to: target.id, from: target.other, entries: [entry]))
            }
            // The control: a proposal that can be applied gets through.
            let put = Hex.bytes("22 08 0a 02 6b30 12 02 7630 a2 06 02 08 09")
            try await target.send(
                Message(
                    type: .propose, to: target.id, from: target.other,
                    entries: [Entry(term: .zero, index: .zero, data: put)]))
            try await expectToGoOn(cluster, "after")
            #expect(try await cluster.get("k0", at: 1) == "v0")
        }
    }
}
