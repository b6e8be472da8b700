import NIOCore
import NIOPosix
import Synchronization
import TestSupport

/// Event loops whose threads live in a test's network, so that the sockets they open are there.
enum NetworkLoops {
    /// By the network's name, and then by the member; the clients' loop has no member.
    private static let groups = Mutex<[String: [Int?: MultiThreadedEventLoopGroup]]>([:])

    /// - Parameter member: the one on whose host the loop runs; nil for the clients' host.
    static func loop(in network: TestNetwork, beside member: Int? = nil) async throws -> any EventLoop {
        if let group = groups.withLock({ $0[network.name]?[member] }) { return group.any() }
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        try await group.any().submit { try network.enter(member: member) }.get()
        let other = groups.withLock { groups -> MultiThreadedEventLoopGroup? in
            if groups[network.name]?[member] == nil { groups[network.name, default: [:]][member] = group }
            return groups[network.name]?[member]
        }
        if other !== group { try await group.shutdownGracefully() }
        return (other ?? group).any()
    }

    static func end(_ network: TestNetwork) async {
        let ended = groups.withLock { $0.removeValue(forKey: network.name) } ?? [:]
        for group in ended.values { try? await group.shutdownGracefully() }
    }
}
