import Base
import Foundation
import MartletEtcdProto
import SwiftProtobuf
import TestSupport
import Testing

/// Sends odd requests to the members of a mixed cluster and demands that all of them hold the same data. Driven by one
/// task.
final class OddRequestRun {
    /// One request, who was asked, and the answer.
    struct Call: Sendable {
        var member: Int
        var request: OddRequest
        var answer: Answer

        /// The store's revision in the answer's header.
        var revision: Int64? { (try? KVAnswer(answer, to: request.request))?.revision }
    }

    /// What a member says of its data.
    struct Contents: Equatable, Sendable {
        var revision: Int64
        var hash: UInt32
        var keys: [Mvccpb_KeyValue]
        var alarms: Set<Etcdserverpb_AlarmMember>
    }

    /// How many requests are under way at a time.
    private static let lanes = 48

    private let cluster: ClusterUnderTest
    private let name: String
    private var generator: OddRequestGenerator
    private var random: SeededGenerator
    private var clients: [UnaryClient] = []
    private(set) var sent = 0
    /// How many of them were carried out, not refused.
    private(set) var accepted = 0
    private(set) var oddities: Set<Oddity> = []

    init(_ cluster: ClusterUnderTest, seed: UInt64, peers: OddRequestGenerator.EtcdVersion) async throws {
        self.cluster = cluster
        name = "seed \(seed), \(cluster.members.map(\.program.name).joined(separator: " + "))"
        generator = OddRequestGenerator(seed: seed, peers: peers)
        random = SeededGenerator(seed: seed ^ 0x0DD)
        try await connect()
    }

    private func connect() async throws {
        clients = []
        for member in cluster.members { clients.append(try await UnaryClient.connect(to: try #require(member.server))) }
    }

    private func isMartlet(_ member: Int) -> Bool { cluster.members[member].program.name == "martlet" }

    private func note(_ call: Call) {
        sent += 1
        oddities.formUnion(call.request.oddities)
        guard case .message = call.answer else { return }
        accepted += 1
        if case .compact(let compaction) = call.request.request {
            generator.requests.compacted = max(generator.requests.compacted, compaction.revision)
        }
    }

    // MARK: One after the other

    /// Compares each answer with the one of an etcd that stands alone and is asked the same: a Martlet's with the
    /// answer to the plain form of the request.
    /// - Returns: false after a difference, which is recorded.
    func askOneByOne(_ count: Int, beside reference: TestServer) async throws -> Bool {
        let single = try await UnaryClient.connect(to: reference)
        var member = 0
        for number in 1...count {
            if number % 16 == 1 {
                member = random.next(below: clients.count)
                // From now on its serializable reads know what the others were asked.
                _ = try await revision(of: member)
            }
            if number == count * 3 / 4 { generator.alarm = .nospace }
            let isMartlet = isMartlet(member)
            let request = try generator.next(for: isMartlet)
            let answer = try await clients[member].call(request.request.path, request.bytes)
            let call = Call(member: member, request: request, answer: answer)
            note(call)
            if isMartlet, request.isDisputed, answer.isMalformedRequest { continue }
            let bytes = isMartlet ? try request.request.bytes() : request.bytes
            let expected = try KVAnswer(await single.call(request.request.path, bytes), to: request.request)
            if let revision = expected.revision { generator.requests.revision = revision }
            let got = try KVAnswer(answer, to: request.request)
            let wanted = isMartlet ? KnownDifference.expectation(for: request.request, reference: expected) : expected
            guard got == wanted else {
                Issue.record(
                    """
                    \(name), request \(number) to \(cluster.members[member]): \(request.text)
                    expected (\(reference.program)): \(wanted.text.prefix(2000))
                    got: \(got.text.prefix(2000))
                    """)
                return false
            }
        }
        await single.close()
        try await disarm()
        return try await expectEqualData([])
    }

    /// - Returns: whether the members hold the same data after it; a difference is recorded.
    func ask(_ example: OddRequestExample) async throws -> Bool {
        for request in example.before { _ = try await clients[0].call(request.path, request.bytes()) }
        let member = try #require(clients.indices.first { isMartlet($0) != example.asksEtcd })
        let request = OddRequest(
            request: example.request, bytes: try example.hex.map(Hex.bytes) ?? example.request.bytes(), oddities: [])
        let answer = try await clients[member].call(request.request.path, request.bytes)
        switch (example.outcome, answer) {
        case (.any, _), (.accepted, .message): break
        case (.refused(let error), _) where answer == .failure(error): break
        default: Issue.record("\(name): \(example.name): \(answer)")
        }
        guard try await expectEqualData([Call(member: member, request: request, answer: answer)]) else { return false }
        try await disarm()
        return true
    }

    // MARK: At once

    /// Sends a batch of requests, each to a random member, and compares the members' data after it.
    /// - Returns: false after a difference, which is recorded.
    func askAtOnce(_ count: Int, alarm: Etcdserverpb_AlarmType?) async throws -> Bool {
        generator.alarm = alarm
        var batch: [(member: Int, request: OddRequest)] = []
        for _ in 0..<count {
            let member = random.next(below: clients.count)
            batch.append((member, try generator.next(for: isMartlet(member))))
        }
        let calls = try await send(batch)
        for call in calls { note(call) }
        if alarm != nil { try await disarm() }
        return try await expectEqualData(calls)
    }

    private func send(_ batch: [(member: Int, request: OddRequest)]) async throws -> [Call] {
        let clients = clients
        return try await withThrowingTaskGroup(of: [Call].self) { group in
            for lane in 0..<Self.lanes {
                group.addTask {
                    var calls: [Call] = []
                    for (member, request) in stride(from: lane, to: batch.count, by: Self.lanes).map({ batch[$0] }) {
                        let answer = try await clients[member].call(request.request.path, request.bytes)
                        calls.append(Call(member: member, request: request, answer: answer))
                    }
                    return calls
                }
            }
            return try await group.reduce(into: []) { $0 += $1 }
        }
    }

    /// Takes back every alarm that may have been raised.
    private func disarm() async throws {
        generator.alarm = nil
        for member in OddRequestGenerator.alarmed {
            for alarm in [Etcdserverpb_AlarmType.nospace, .corrupt] {
                let _: Etcdserverpb_AlarmResponse = try await ask(
                    0,
                    .alarm(
                        .with {
                            $0.action = .deactivate
                            $0.memberID = member
                            $0.alarm = alarm
                        }))
            }
        }
    }

    // MARK: The members' data

    private func ask<Response: Message>(_ member: Int, _ request: KVRequest) async throws -> Response {
        switch try await clients[member].call(request.path, request.bytes()) {
        case .message(let bytes): return try Response(serializedBytes: bytes)
        case .failure(let code, let text):
            throw ClusterUnderTest.Failed(
                description: "\(name): \(request.text) at \(cluster.members[member]): \(code) \(text)")
        }
    }

    /// The member's revision once it has applied everything that was answered before.
    private func revision(of member: Int) async throws -> Int64 {
        let response: Etcdserverpb_RangeResponse = try await ask(member, .range(.with { $0.key = Data([0]) }))
        return response.header.revision
    }

    private func hash(of member: Int, at revision: Int64) async throws -> UInt32 {
        let response: Etcdserverpb_HashKVResponse = try await ask(member, .hashKV(.with { $0.revision = revision }))
        return response.hash
    }

    /// Whether all members have the same hash at a revision, or none has one because it is compacted.
    private func agrees(at revision: Int64) async throws -> Bool {
        let request = KVRequest.hashKV(.with { $0.revision = revision })
        var hashes: Set<UInt32?> = []
        for client in clients {
            if case .hashKV(let response) = try await client.call(request) {
                hashes.insert(response.hash)
            } else {
                hashes.insert(nil)
            }
        }
        return hashes.count == 1
    }

    private func data(of member: Int) async throws -> Contents {
        let revision = try await revision(of: member)
        let keys: Etcdserverpb_RangeResponse = try await ask(
            member,
            .range(
                .with {
                    $0.key = Data([0])
                    $0.rangeEnd = Data([0])
                    $0.serializable = true
                }))
        let alarms: Etcdserverpb_AlarmResponse = try await ask(member, .alarm(.init()))
        return Contents(
            revision: revision, hash: try await hash(of: member, at: revision), keys: keys.kvs,
            alarms: Set(alarms.alarms))
    }

    /// - Parameter calls: what may have made the difference.
    private func expectEqualData(_ calls: [Call]) async throws -> Bool {
        for member in cluster.members where member.server?.isRunning != true {
            let calls = calls.filter { !$0.answer.isMalformedRequest }.suffix(8)
            Issue.record(
                """
                \(name): \(member) has ended: \(member.server?.lastLines(5).prefix(3000) ?? "")
                \(list(calls))
                """)
            return false
        }
        // A lease is only as good as the keys that can be given to it.
        for id in OddRequestGenerator.leases {
            let request = KVRequest.put(
                .with {
                    $0.key = Data("lease/\(id)".utf8)
                    $0.lease = id
                })
            _ = try await clients[random.next(below: clients.count)].call(request.path, request.bytes())
        }
        var data: [Contents] = []
        for member in clients.indices { data.append(try await self.data(of: member)) }
        generator.requests.revision = data[0].revision
        if data.allSatisfy({ $0 == data[0] }) { return true }
        let lines = zip(cluster.members, data).map { member, data in
            """
            \(member): revision \(data.revision), hash \(data.hash), \(data.keys.count) keys, \
            alarms \(data.alarms.map { "\($0.memberID) \($0.alarm)" }.sorted())
            """
        }
        let first = try await firstDifference(through: data.map(\.revision).min() ?? 0)
        let written = try await writes(at: first)
        var suspects = calls.filter { isSuspect($0, of: first, written) }
        // A lease that only some members have shows by the key that was attached to it.
        if suspects.isEmpty { suspects = calls.filter(\.request.request.isAboutLeases).suffix(12) }
        Issue.record(
            """
            \(name): members differ after \(sent) requests, first at revision \(first)
            \(lines.joined(separator: "\n"))
            written there: \(written.map { "\($0)" })
            \(list(suspects.prefix(12)))
            """)
        return false
    }

    /// What each member has written at a revision, as far as it is still there: keys and values.
    private func writes(at revision: Int64) async throws -> [[String: [UInt8]]] {
        var writes: [[String: [UInt8]]] = []
        let request = KVRequest.range(
            .with {
                $0.key = Data([0])
                $0.rangeEnd = Data([0])
                $0.revision = revision
                $0.minModRevision = revision
                $0.serializable = true
            })
        for client in clients {
            guard case .range(let response) = try await client.call(request) else {
                writes.append([:])
                continue
            }
            writes.append(
                Dictionary(uniqueKeysWithValues: response.kvs.map { (Hex.text($0.key), Array($0.value.prefix(20))) }))
        }
        return writes
    }

    /// Whether a call may have made a revision that the members do not share: it says so, or it was refused and would
    /// have written what one of them has there.
    private func isSuspect(_ call: Call, of revision: Int64, _ written: [[String: [UInt8]]]) -> Bool {
        if call.request.request.isRead || call.answer.isMalformedRequest { return false }
        if let answered = call.revision { return answered == revision }
        guard let message = try? call.request.request.bytes() else { return false }
        return written.contains { keys in
            keys.contains { key, value in
                message.contains(Hex.bytes(key) + [0x12, UInt8(truncatingIfNeeded: value.count)] + value)
            }
        }
    }

    private func list(_ calls: some Sequence<Call>) -> String {
        calls.map { call in
            let answer = (try? KVAnswer(call.answer, to: call.request.request))?.text ?? "what cannot be decoded"
            return "\(cluster.members[call.member]) was asked \(call.request.text)\nand said \(answer.prefix(500))"
        }.joined(separator: "\n")
    }

    /// The lowest revision that is not the same everywhere, found by halves; one more than `last` if all are.
    private func firstDifference(through last: Int64) async throws -> Int64 {
        var low: Int64 = 1
        var high = last + 1
        while low < high {
            let middle = low + (high - low) / 2
            if try await agrees(at: middle) { low = middle + 1 } else { high = middle }
        }
        return low
    }

    // MARK: The end

    /// Ends every member, one of them without warning, and starts them on what they have written.
    /// - Returns: whether they hold the same data as before; a difference is recorded.
    func restart() async throws -> Bool {
        // At its start etcd 3.5.1 reads the leases from 0 up to, but without, the largest ID: it forgets the others.
        for id in OddRequestGenerator.leases where id < 0 || id == .max {
            let request = KVRequest.leaseRevoke(.with { $0.id = id })
            _ = try await clients[0].call(request.path, request.bytes())
        }
        let before = try await data(of: 0)
        for client in clients { await client.close() }
        // Up to 3.5.2 an etcd that is killed can skip its last entries when it starts again: its file may name them
        // before it has their changes.
        let mayDie = clients.indices.filter { generator.peers == .v37 || isMartlet($0) }
        let killed = mayDie.isEmpty ? nil : mayDie[random.next(below: mayDie.count)]
        for member in cluster.running {
            if member == killed { await cluster.crash(member) } else { await cluster.stop(member) }
        }
        try await cluster.startAll()
        try await connect()
        guard try await expectEqualData([]) else { return false }
        // The probes of leases in between have put keys.
        let isProbe: (Mvccpb_KeyValue) -> Bool = { $0.key.starts(with: Data("lease/".utf8)) }
        let after = try await data(of: 0)
        #expect(after.keys.filter { !isProbe($0) } == before.keys.filter { !isProbe($0) }, "\(name): after the restart")
        #expect(after.alarms == before.alarms, "\(name): after the restart")
        return true
    }
}

extension KVRequest {
    /// Whether it changes nothing whatever the data are.
    fileprivate var isRead: Bool {
        switch self {
        case .range, .hashKV: true
        case .put, .deleteRange, .txn, .compact, .leaseGrant, .leaseRevoke, .alarm: false
        }
    }

    fileprivate var isAboutLeases: Bool {
        switch self {
        case .leaseGrant, .leaseRevoke: true
        default: false
        }
    }
}
