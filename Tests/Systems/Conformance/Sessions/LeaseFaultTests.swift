import Foundation
import MartletEtcdProto
import NIOCore
import SwiftProtobuf
import TestSupport
import Testing

/// Leases while their leader is killed, or stopped for longer than they last: none ends before the time that its holder
/// was last promised, those without renewals end, and a leader that wakes up revokes nothing.
///
/// Only the long form judges how soon they end. `LeaseTests` of the member does so on a simulated clock.
@Suite(.serialized, .needsOwnProcess) struct LeaseFaultTests {
    enum Trouble: String, CaseIterable { case stopped, killed }

    private static let seconds: Int64 = 2
    private static let arguments = ["--heartbeat-interval", "40", "--election-timeout", "400"]

    @Test(arguments: Trouble.allCases) func leaderInTrouble(trouble: Trouble) async throws {
        guard let martlet = Programs.martlet(for: "leases of a leader that is \(trouble)") else { return }
        try await ClusterUnderTest.with([martlet, martlet, martlet], arguments: Self.arguments) { cluster in
            let observer = LeaseObserver(try cluster.members.map { try #require($0.server) })
            let first = try await UnaryClient.connect(to: try #require(cluster.members[0].server))
            // 1 is renewed all the time, 2 never, 3 once more by the old leader if it can.
            var failedPuts: Int64 = 0
            for lease in Int64(1)...3 { failedPuts += try await observer.grant(lease, seconds: Self.seconds, first) }
            await first.close()
            let (renewing, looking) = (
                Task { await observer.renew([1]) }, Task { await observer.look() }
            )
            defer {
                renewing.cancel()
                looking.cancel()
            }
            try await Task.sleep(for: .seconds(1))

            let leader = try await cluster.leader()
            let other = (leader + 1) % 3
            let client = try await UnaryClient.connect(to: try #require(cluster.members[other].server))
            let old = try await UnaryClient.connect(to: try #require(cluster.members[leader].server))
            try await observer.renew(3, old)
            if trouble == .killed { await cluster.crash(leader) } else { cluster.members[leader].server?.pause() }
            // It is in the socket of a leader that sleeps, which wakes up with it.
            async let late = observer.renew(3, old, timeout: TimeAmount(patience))
            let start = try await Self.awaitLeader(other, instead: leader, cluster)
            // Known to the new leader only.
            failedPuts += try await observer.grant(4, seconds: Self.seconds, client)
            try await cluster.wait("the new leader's answer to a renewal") {
                try await observer.renew(1, client, timeout: TimeAmount(patience))
            }
            try await Task.sleep(for: .seconds(Self.seconds + 1))
            cluster.members[leader].server?.resume()
            _ = try await late
            // Longer than a lease lasts: what was renewed has to outlive it.
            try await Task.sleep(for: .seconds(Self.seconds + 1))
            try await cluster.wait("the end of the leases that nobody renews") {
                observer.answers > 50 && observer.records.allSatisfy { $0.key == 1 || $0.value.gone != nil }
            }

            let records = observer.records
            for (lease, record) in records.sorted(by: { $0.key < $1.key }) {
                let promised = record.promised - start, seen = record.lastSeen.map { $0 - start } ?? .zero
                print("\(trouble), lease \(lease): promised until \(promised), last seen \(seen) after the new leader")
                if let gone = record.gone {
                    #expect(gone >= record.promised, "lease \(lease) ended \(record.promised - gone) too early")
                }
                if lease != 1, FaultTests.isSoak {
                    let limit = Duration.seconds(record.seconds + 1) + (lease == 4 ? .milliseconds(200) : .zero)
                    #expect(seen <= limit, "lease \(lease) was there after \(seen)")
                }
            }
            // A busy machine can delay a renewal beyond the promised time.
            if FaultTests.isSoak { #expect(records[1]?.gone == nil) }
            #expect(observer.absurd == [])
            var revision: Int64 = 0
            try await cluster.wait("the revocation of lease 1") {
                _ = try await client.call(.leaseRevoke(.with { $0.id = 1 }))
                guard case .range(let found) = try await client.call(.range(.with { $0.key = LeaseObserver.key(1) }))
                else { return false }
                revision = found.header.revision
                return found.count == 0
            }
            // Each of the four keys was put once and deleted once, and nothing else has changed.
            let changes: Int64 = revision - 1
            #expect(changes >= 8 && changes <= 2 * (4 + failedPuts))
            await client.close()
            await old.close()
        }
    }

    /// - Returns: when another member was first known to lead.
    private static func awaitLeader(
        _ i: Int, instead former: Int, _ cluster: ClusterUnderTest
    ) async throws -> ContinuousClock.Instant {
        let id = cluster.members[former].id
        try await cluster.wait("another leader") {
            let leader = try await cluster.status(of: i).leader
            return leader != 0 && leader != id
        }
        return .now
    }
}
