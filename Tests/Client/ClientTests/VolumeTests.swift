import Foundation
import MartletClient
import TestSupport
import Testing

/// NIO ends a connection after 200 pings or resets of a server, and at a late frame of an old call.
@Suite(.needsOwnProcess) struct VolumeTests {
    private static let calls = ProcessInfo.processInfo.environment["MARTLET_SOAK"] == nil ? 1_400 : 100_000

    @Test(arguments: Server.direct) func mixedCallsKeepTheirConnection(server: Server) async throws {
        try await withCluster(server) { members, _ in
            let relay = try await Relay(to: members[0])
            try await withClient(.init(endpoints: [relay.endpoint])) { client in
                let lease = try await client.grantLease(timeToLive: .seconds(3_600))
                let watch = Reading(try await client.watch("watched"))
                // One at a time, each has a ping for its answer.
                for _ in 0..<300 { try await client.put("watched", "") }
                try await withThrowingDiscardingTaskGroup { group in
                    for task in 0..<20 {
                        group.addTask {
                            for number in 0..<Self.calls / 20 {
                                try await Self.call(number, on: "\(task)/\(number / 7 % 10)", lease, client)
                            }
                        }
                    }
                }
                #expect(watch.all.count == 300 && relay.connections == 1)
            }
        }
    }

    private static func call(_ number: Int, on key: ByteString, _ lease: Lease, _ client: EtcdClient) async throws {
        switch number % 7 {
        case 0: try await client.put(key, "\(number)", lease: lease.id)
        case 1: #expect(try await client.get(key)?.value == "\(number - 1)")
        case 2: #expect(try await client.commit(Transaction().when(.exists(key)).then(.put(key, ""))).succeeded)
        case 3: try await client.renew(lease.id)
        case 4: #expect(await code { _ = try await client.get("") } == .refused)
        case 5: #expect(try await client.get(key, consistency: .serializable)?.value == "")
        default: #expect(try await client.delete(.key(key)) == 1)
        }
    }

    @Test(arguments: Server.recent) func cancelledCallsKeepTheirConnection(server: Server) async throws {
        try await withCluster(server) { members, direct in
            try await direct.put("k", ByteString(bytes: Data(count: 40_000)))
            let relay = try await Relay(to: members[0])
            try await withClient(.init(endpoints: [relay.endpoint])) { client in
                for _ in 0..<10 {
                    // The first answer cancels the others, many of which are on their way.
                    await withTaskGroup { group in
                        for _ in 0..<200 { group.addTask { _ = try? await client.get("k") } }
                        await group.next()
                        group.cancelAll()
                    }
                }
                let entry = try await client.get("k")
                #expect(entry?.value.data.count == 40_000 && relay.connections == 1)
            }
        }
    }
}
