import Foundation
import MartletEtcdProto
import MartletHTTP2
import NIOCore
import NIOPosix
import SwiftProtobuf
import Synchronization
import TestSupport

/// The lease holders of a row: one for each TTL at each member, on the clients' host. A watch at each member sees when
/// their leases end. A slow reader works beside them, at the victim.
final class DrillHolders: Sendable {
    private typealias Instant = ContinuousClock.Instant

    static let timesToLive: [Duration] = [.seconds(5), .seconds(10), .seconds(60)]

    private let holders: [DrillHolder]
    private let reader: DrillReader = DrillReader()
    private let members: [TestServer.Options]
    private let start: Instant = .now
    /// The members at which a watch has been created, and by lease ID when a watch first showed the end of its key.
    private let watched: Mutex<(members: Set<Int>, ends: [Int64: Instant])> = Mutex(([], [:]))

    private init(_ members: [TestServer.Options]) {
        self.members = members
        holders = members.indices.flatMap { member in Self.timesToLive.map { DrillHolder(at: member, timeToLive: $0) } }
    }

    /// Runs `body` while the holders work. They have a thread of their own, so that no other client delays a renewal.
    static func with<Figures>(
        _ cluster: ClusterUnderTest, in network: TestNetwork, _ body: (DrillHolders) async throws -> Figures
    ) async throws -> Figures {
        let holders = DrillHolders(cluster.members.map(\.options))
        let thread = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        let loop = thread.any()
        let work = Task {
            try await loop.submit { try network.enter() }.get()
            await holders.run(on: loop)
        }
        let result: Result<Figures, any Error>
        do { result = .success(try await body(holders)) } catch { result = .failure(error) }
        work.cancel()
        let ending = await work.result
        try await thread.shutdownGracefully()
        try ending.get()
        let figures = try result.get()
        try holders.reader.judge()
        return figures
    }

    var verdict: LeaseVerdict { LeaseVerdict(holders: holders.map(\.record), ends: watched.withLock { $0.ends }) }

    /// Until all watches run, and each holder has renewed. The longest lease may have been renewed before `time`.
    /// - Parameter time: nil for the holders' start.
    func awaitRenewals(since time: ContinuousClock.Instant? = nil) async throws {
        func hasRenewed(_ record: DrillHolder.Record) -> Bool {
            guard let last = record.answers.last else { return false }
            return last >= time ?? start || record.timeToLive == Self.timesToLive.last
        }
        let areAtWork = await becomesTrue(within: .seconds(60)) {
            watched.withLock { $0.members.count } == members.count && holders.map(\.record).allSatisfy(hasRenewed)
                && reader.hasRead
        }
        guard areAtWork else { throw Drill.Failed(description: "the holders do not begin; \(verdict.figures)") }
    }

    /// For losses that have been judged by another measure than those to come.
    func forgetLosses() { for holder in holders { holder.forgetLosses() } }

    private func run(on loop: any EventLoop) async {
        let timer = loop.scheduleRepeatedTask(initialDelay: .zero, delay: TimeAmount(DrillHolder.interval)) {
            [holders] _ in for holder in holders { holder.tick() }
        }
        defer { timer.cancel() }
        await withDiscardingTaskGroup { group in
            for holder in holders {
                group.addTask { await self.repeating(at: holder.record.member, on: loop, holder.hold(at:)) }
            }
            group.addTask { await self.repeating(at: Drill.victim, on: loop, self.reader.read(at:)) }
            for member in members.indices {
                group.addTask { await self.repeating(at: member, on: loop) { await self.watch(member, at: $0) } }
            }
        }
    }

    /// Until it is cancelled. Like gRPC, it keeps its connection unless that has closed.
    /// - Parameter session: returns the error that has ended it.
    private func repeating(at member: Int, on loop: any EventLoop, _ session: (UnaryClient) async -> String) async {
        var client: UnaryClient?
        repeat {
            if client == nil { client = try? await UnaryClient.connect(to: members[member], on: loop) }
            if let known = client, await session(known).hasPrefix("transport is closing") {
                await known.close()
                client = nil
            }
        } while (try? await Task.sleep(for: DrillHolder.interval)) != nil
        await client?.close()
    }

    private func watch(_ member: Int, at client: UnaryClient) async -> String {
        let prefix = DrillHolder.keyPrefix
        let request = Etcdserverpb_WatchRequest.with {
            $0.createRequest.key = Data(prefix.utf8)
            // The byte after the slash.
            $0.createRequest.rangeEnd = Data((prefix.dropLast() + "0").utf8)
        }
        return await client.follow("/etcdserverpb.Watch/Watch") { stream in
            if let bytes: [UInt8] = try? request.serializedBytes() { stream.send(bytes) }
        } receive: { [self] bytes in
            guard let response = try? Etcdserverpb_WatchResponse(serializedBytes: bytes) else { return }
            let ended = response.events.filter { $0.type == .delete }
                .compactMap { Int64(String(decoding: $0.kv.key.dropFirst(prefix.count), as: UTF8.self)) }
            watched.withLock { watched in
                if response.created, !response.canceled { watched.members.insert(member) }
                for id in ended where watched.ends[id] == nil { watched.ends[id] = .now }
            }
        }
    }
}
