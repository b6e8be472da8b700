import Foundation
import MartletClient
import MartletEtcdProto
import MartletHTTP2
import NIOCore
import NIOPosix
import SwiftProtobuf
import TestSupport
import Testing

/// One client or member of a gateway or proxy does not hurt the others.
@Suite(.serialized, .needsOwnProcess) struct ProxyLoadTests {
    /// These clients do not dial again, and half of them shut their side before the member is dialled.
    @Test func aGatewayPassesEveryConnection() async throws {
        try await withCluster(.martlet) { members, _ in
            try await Front.run("gateway", before: members, hasAllLoops: true) { front, _ in
                let address = try SocketAddress(ipAddress: "127.0.0.1", port: front.port)
                for number in 0..<300 {
                    let connection = try await ClientBootstrap(group: .singletonMultiThreadedEventLoopGroup)
                        .connect(to: address) { channel in
                            channel.eventLoop.makeCompletedFuture {
                                try NIOAsyncChannel<ByteBuffer, ByteBuffer>(
                                    wrappingChannelSynchronously: channel,
                                    configuration: .init(isOutboundHalfClosureEnabled: true))
                            }
                        }
                    let answer = try await connection.executeThenClose { inbound, outbound in
                        try await outbound.write(ByteBuffer(string: "GET /version HTTP/1.0\r\n\r\n"))
                        if number % 2 == 1 { outbound.finish() }
                        return try await inbound.reduce("") { $0 + String(buffer: $1) }
                    }
                    try #require(answer.contains("etcdserver"), "connection \(number)")
                }
            }
        }
    }

    @Test func thereMayBeMoreWatchesThanAConnectionHasStreams() async throws {
        try await withCluster(.martlet, arguments: ["--max-concurrent-streams=10"]) { members, _ in
            try await Front.run("grpc-proxy", before: members) { front, client in
                let seen = Locked(0)
                try await withThrowingTaskGroup(of: Void.self) { group in
                    for number in 0..<50 {
                        let changes = try await client.watch(.prefix("k\(number)."), from: 2)
                        group.addTask { for try await _ in changes { seen.change { $0 += 1 } } }
                    }
                    defer { group.cancelAll() }
                    try await eventually { try await front.watches == [50, 0] }
                    for number in 0..<50 { try await client.put("k\(number).", "") }
                    try await eventually { seen.value == 50 }
                }
            }
        }
    }

    /// The proxy resets more calls than a member allows one connection.
    @Test func aClientThatLeavesEndsNoCallsOfOthers() async throws {
        try await withCluster(.martlet) { members, direct in
            let member = Front(pid: members[0].pid, endpoint: members[0].endpoint)
            try await Front.run("grpc-proxy", before: members) { front, _ in
                func observe(_ count: Int, _ events: Locked<[String]>) async throws -> GRPCClientConnection {
                    let connection = try await GRPCClientConnection.connect(
                        host: "127.0.0.1", port: front.port, group: .singletonMultiThreadedEventLoopGroup
                    ).get()
                    let before = try await calls("started")
                    for number in 1...count {
                        let call = connection.open(path: "/v3electionpb.Election/Observe") { event in
                            events.change { if case .ended = event { $0.append("end") } else { $0.append("leader") } }
                        }
                        call.send([0x0A, 1, UInt8(ascii: "e")])
                        call.halfClose()
                        // In portions, so that no backlog at the proxy or the member outlasts the proxy's time limits.
                        guard number % 1_000 == 0 || number == count else { continue }
                        try await eventually {
                            try await calls("started") >= before + number || events.value.contains("end")
                        }
                        try #require(!events.value.contains("end"), "\(front.log)")
                    }
                    return connection
                }
                func calls(_ state: String) async throws -> Int {
                    try await member.page("/metrics").split(separator: "\n")
                        .filter { $0.hasPrefix("grpc_server_\(state)_total") && $0.contains("\"Observe\"") }
                        .compactMap { $0.split(separator: " ").last.flatMap { Int($0) } }.reduce(0, +)
                }
                let events = Locked<[String]>([])
                let staying = try await observe(1, events)
                let leaving = try await observe(11_000, Locked([]))
                try await leaving.close().get()
                try await eventually { try await calls("handled") >= 11_000 }
                try await direct.put("e/1", "")
                try await eventually { !events.value.isEmpty }
                #expect(events.value == ["leader"])
                try await staying.close().get()
            }
        }
    }

    @Test func aQuietWatchResumesBehindItsProgress() async throws {
        try await withCluster(.martlet) { members, direct in
            let old = members[0]
            try await Front.run("grpc-proxy", before: members) { front, _ in
                let connection = try await GRPCClientConnection.connect(
                    host: "127.0.0.1", port: front.port, group: .singletonMultiThreadedEventLoopGroup
                ).get()
                let seen = Locked<[Etcdserverpb_WatchResponse]>([])
                let call = connection.open(path: "/etcdserverpb.Watch/Watch") { event in
                    guard case .message(let bytes) = event else { return }
                    seen.change { $0.append((try? .init(serializedBytes: bytes)) ?? .init()) }
                }
                call.send(try Etcdserverpb_WatchRequest.with { $0.createRequest.key = Data([1]) }.serializedBytes())
                try await eventually { seen.value.count == 1 }
                for _ in 0..<3 { try await direct.put("other", "") }
                try await eventually {
                    call.send(try Etcdserverpb_WatchRequest.with { $0.progressRequest = .init() }.serializedBytes())
                    return seen.value.last?.header.revision == 4
                }
                try await direct.compact(before: 4)
                await old.stop()
                members[0] = try await TestServer.start(old.program, old.options)
                try await direct.put(ByteString(bytes: [1]), "")
                try await eventually { seen.value.contains { $0.canceled || !$0.events.isEmpty } }
                #expect(!seen.value.contains { $0.canceled })
                try await connection.close().get()
            }
        }
    }

    /// Two probes in a row would have to time out otherwise.
    @Test func aSilentMemberIsLeftForItsSilence() async throws {
        try await withCluster(.martlet, size: 3, arguments: keepsLeader) { members, direct in
            let members = members
            try await Front.run("grpc-proxy", before: members) { front, client in
                let used = try await client.status().id
                var ids: [UInt64] = []
                for (_, each) in direct.eachEndpoint { ids.append(try await each.status().id) }
                // The other member must have a leader when it is asked.
                for (_, each) in direct.eachEndpoint where try await each.status().id == each.status().leader {
                    try await each.moveLeader(to: #require(ids.first { $0 != used }))
                }
                try await freeze(members[try #require(ids.firstIndex(of: used))])
                #expect(try await client.status().id != used)
                try await eventually { front.log.contains("leaving an endpoint") }
                #expect(front.log.contains("it does not answer"))
            }
        }
    }
}
