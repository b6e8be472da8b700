import InMemoryTracing
import MartletClient
import NIOCore
import NIOPosix
import TestSupport
import Testing

/// What a holder or a client has let go of ends.
@Suite(.needsOwnProcess) struct ReleaseTests {
    /// The member hangs before the renewal begins, and answers again after the body has returned.
    @Test func aLeaseThatIsReleasedDuringAPartitionIsNotRenewedAfterIt() async throws {
        try await withCluster(.martlet) { members, _ in
            let (member, tracer): (TestServer, InMemoryTracer) = (members[0], InMemoryTracer())
            var configuration = EtcdClient.Configuration(endpoints: [member.endpoint])
            (configuration.tracer, configuration.timeout) = (tracer, patience)
            @Sendable func spans(_ method: String) -> (open: Int, all: Int) {
                let open: Int = tracer.activeSpans.count { $0.operationName.hasSuffix(method) }
                return (open, open + tracer.finishedSpans.count { $0.operationName.hasSuffix(method) })
            }
            try await withClient(configuration) { client in
                let holder: Task<Int, any Error> = Task {
                    try await client.withLease(timeToLive: .seconds(12)) { _ in
                        try await freeze(member)
                        let earlier: Int = spans("LeaseKeepAlive").all
                        try await eventually { spans("LeaseKeepAlive").open > 0 }
                        return earlier
                    }
                }
                try await eventually { spans("LeaseRevoke").all > 0 }
                member.resume()
                let earlier: Int = try await holder.value
                try await eventually { spans("LeaseKeepAlive").open == 0 }
                #expect(try await calls("LeaseKeepAlive", at: member) <= earlier)
            }
        }
    }

    @Test func aLeaseThatIsLostWithItsMemberNamesThatMember() async throws {
        try await withCluster(.martlet) { members, _ in
            let member = members[0]
            var configuration = EtcdClient.Configuration(endpoints: [member.endpoint])
            configuration.timeout = patience
            try await withClient(configuration) { client in
                let error = await #expect(throws: ClientError.self) {
                    try await client.withLease(timeToLive: .seconds(6)) { _ in
                        await member.crash()
                        try await Task.sleep(for: patience)
                    }
                }
                #expect(error?.code == .lost && error?.message.contains(member.endpoint) == true)
            }
        }
    }

    @Test(arguments: [false, true]) func aClientThatHasEndedKeepsNoEventLoop(isRefused: Bool) async throws {
        try await withCluster(.martlet) { members, _ in
            weak var loop: (any EventLoop)?
            func use() async throws {
                let group: MultiThreadedEventLoopGroup = MultiThreadedEventLoopGroup(numberOfThreads: 1)
                loop = group.next()
                let refusing = isRefused ? ["127.0.0.1:\(LoopbackPorts.next())"] : []
                var configuration = EtcdClient.Configuration(endpoints: refusing + [members[0].endpoint])
                (configuration.eventLoopGroup, configuration.timeout) = (group, patience)
                try await withClient(configuration) { client in
                    try await client.withLease(timeToLive: patience) { _ in }
                }
                #expect(loop != nil)
                try await group.shutdownGracefully()
            }
            try await use()
            try await eventually { loop == nil }
        }
    }
}
