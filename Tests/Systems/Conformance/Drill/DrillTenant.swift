import Foundation
import MartletEtcdProto
import NIOCore
import SwiftProtobuf
import TestSupport

/// A tenant that stays at its limit of space while members are killed. Call ``fill()`` once, ``expectRefusals()`` after
/// each restart, and ``cleanUp()`` at the end. It calls only Martlet's members, since etcd enforces no limit.
struct DrillTenant {
    private typealias Failed = ClusterUnderTest.Failed

    private static let name: String = "tenant"
    private static let prefix: String = "tenant/"
    private static let limit: Int = 256 << 10
    private static let valueBytes: Int = 8 << 10
    /// This key is never stored while the tenant is at its limit.
    private static let extraKey: String = prefix + "extra"

    private let drill: Drill
    /// How the tenant's user reaches each of Martlet's members.
    private let members: [TestServer.Options]

    init(_ drill: Drill) async throws {
        let certificate = try await drill.authority.issue(Self.name, commonName: Self.name)
        self.drill = drill
        members = drill.row.martlets.map { member in
            var options = drill.cluster.members[member].options
            options.security?.client = certificate
            return options
        }
    }

    /// Defines the tenant, and writes at all members at once until each refuses.
    func fill() async throws {
        let root = AuthClient(connection: try await UnaryClient.connect(to: drill.cluster.members[0].options))
        try await root.addRole(Self.name, prefix: Self.prefix)
        try await root.addUser(Self.name, Self.name, roles: [Self.name])
        await root.close()
        let definition = #"{"prefix":"\#(Self.prefix)","max_bytes":\#(Self.limit)}"#
        try await drill.cluster.put("__martlet/tenants/" + Self.name, definition, at: Drill.victim)
        try await drill.faulty.waitUntilWhole()
        try await withThrowingDiscardingTaskGroup { group in
            for member in members { group.addTask { try await Self.fill(at: member) } }
        }
        try await expectRefusals()
    }

    private static func fill(at member: TestServer.Options) async throws {
        for number in 0..<2 * limit / valueBytes {
            let answer = try await call(put("\(prefix)\(member.name)/\(number)", bytes: valueBytes), at: member)
            if answer == .failure(.noSpace) { return }
            try expectSuccess(answer, of: "a put below the limit")
        }
        throw Failed(description: "\(member.name) lets the tenant store twice its limit")
    }

    /// Asks each member until it answers, so that one that has just been launched is asked from its first moment.
    func expectRefusals() async throws {
        for member in members {
            try await drill.cluster.wait("\(member.name) to refuse the tenant", atMost: .seconds(60)) {
                let put = Self.put(Self.extraKey, bytes: 2 * Self.valueBytes)
                let answer = try? await Self.call(put, at: member, timeout: .seconds(2))
                if case .message? = answer { throw Failed(description: "\(member.name) lets the full tenant grow") }
                return answer == .failure(.noSpace)
            }
        }
        try await expectSizeAtLimit()
        try await expectNoAlarm()
    }

    /// Marks a key as Kubernetes does before a deletion, deletes all keys, and writes again at each member.
    func cleanUp() async throws {
        let key = String(decoding: try await entries()[0].key, as: UTF8.self)
        let mark = Self.put(key, bytes: Self.valueBytes + 100)
        try Self.expectSuccess(try await Self.call(mark, at: members[0]), of: "a small update at the limit")
        let delete = Etcdserverpb_DeleteRangeRequest.with {
            $0.key = Self.allKeys.key
            $0.rangeEnd = Self.allKeys.rangeEnd
        }
        try Self.expectSuccess(try await Self.call(.deleteRange(delete), at: members[0]), of: "a delete at the limit")
        try await drill.faulty.waitUntilWhole()
        for member in members {
            let put = Self.put(Self.extraKey + member.name, bytes: 2 * Self.valueBytes)
            try Self.expectSuccess(try await Self.call(put, at: member), of: "a put after the delete")
        }
        try await expectNoAlarm()
    }

    /// Each member has had one put in flight, of which the others knew nothing, so each may overshoot by one.
    private func expectSizeAtLimit() async throws {
        let entries = try await entries()
        guard !entries.contains(where: { $0.key == Data(Self.extraKey.utf8) }) else {
            throw Failed(description: "a put of the full tenant has failed, but is stored")
        }
        let sizes = entries.map { $0.key.count + $0.value.count }
        let size = sizes.reduce(0, +)
        let onePut = sizes.max() ?? 0
        guard (Self.limit - onePut...Self.limit + members.count * onePut).contains(size) else {
            throw Failed(description: "the tenant has \(size) bytes at its limit of \(Self.limit)")
        }
    }

    private func expectNoAlarm() async throws {
        let response: Etcdserverpb_AlarmResponse = try await drill.cluster.ask(
            Drill.victim + 1, "Maintenance/Alarm", Etcdserverpb_AlarmRequest())
        guard response.alarms.isEmpty else { throw Failed(description: "the tenant has raised \(response.alarms)") }
    }

    private func entries() async throws -> [Mvccpb_KeyValue] {
        let response: Etcdserverpb_RangeResponse = try await drill.cluster.ask(
            Drill.victim + 1, "KV/Range", Self.allKeys)
        return response.kvs
    }

    private static var allKeys: Etcdserverpb_RangeRequest {
        .with {
            $0.key = Data(prefix.utf8)
            // "0" is the byte after the slash.
            $0.rangeEnd = Data((prefix.dropLast() + "0").utf8)
        }
    }

    private static func put(_ key: String, bytes: Int) -> KVRequest {
        .put(
            .with {
                $0.key = Data(key.utf8)
                $0.value = Data(repeating: 1, count: bytes)
            })
    }

    private static func call(
        _ request: KVRequest, at member: TestServer.Options, timeout: TimeAmount = TimeAmount(patience)
    ) async throws -> Answer {
        let client = try await UnaryClient.connect(to: member)
        let answer = try await client.call(request.path, request.bytes(), timeout: timeout)
        await client.close()
        return answer
    }

    private static func expectSuccess(_ answer: Answer, of what: String) throws {
        if case .failure(let code, let text) = answer { throw Failed(description: "\(what): \(code) \(text)") }
    }
}
